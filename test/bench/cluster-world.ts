// Runs a three-broker cluster and a standalone broker on this host, so that the cost of replication can be compared.
// Broker 1 leads all measured partitions and uses core 0 alternately with the standalone broker. The followers share
// core 1 with the load generator.

import { join } from 'node:path'
import { type BrokerProcess, pollUntilTrue } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { type BenchBrokers, createBenchTopic } from './bench-world.ts'
import type { BenchTiming } from './comparison.ts'
import { pinToCore, SERVER_CORE, startBroker } from './servers.ts'

const LEADER = 1
const FOLLOWERS = [2, 3]
const WAIT_TIMEOUT_MS = 60_000

export interface PartitionReplicaStatus {
  readonly leader: number | null
  readonly replicas: readonly number[]
  readonly isr: readonly number[]
}

export class ClusterBenchContext {
  readonly pace: BenchTiming
  readonly alone: BrokerProcess
  readonly leader: BrokerProcess
  readonly followers: readonly BrokerProcess[]
  readonly #cluster: ClusterProcesses

  private constructor(cluster: ClusterProcesses, alone: BrokerProcess, pace: BenchTiming) {
    this.pace = pace
    this.alone = alone
    this.#cluster = cluster
    this.leader = cluster.broker(LEADER)
    this.followers = FOLLOWERS.map((id) => cluster.broker(id))
    pinToCore(this.leader, SERVER_CORE)
  }

  static async run<Result>(pace: BenchTiming, use: (world: ClusterBenchContext) => Promise<Result>): Promise<Result> {
    const cluster = await ClusterProcesses.start(1 + FOLLOWERS.length)
    let alone: BrokerProcess | null = null
    try {
      alone = await startBroker(join(cluster.folder, 'alone'))
      return await use(new ClusterBenchContext(cluster, alone, pace))
    } catch (error) {
      for (const id of cluster.up) console.error(cluster.broker(id).output)
      throw error
    } finally {
      await alone?.kill()
      await cluster.end()
    }
  }

  /** A directory on the disk being measured. */
  get folder(): string {
    return this.#cluster.folder
  }

  get brokers(): readonly BrokerProcess[] {
    return [this.leader, ...this.followers]
  }

  /**
   * Creates a single-partition topic with the same name on the standalone broker and on the cluster, and makes broker 1
   * its leader.
   */
  async makeTopic(): Promise<string> {
    const topic = await createBenchTopic(this.sides)
    const { partitions } = await this.leader.call<{ partitions: PartitionReplicaStatus[] }>(
      'GET',
      `/v1/topics/${topic}`,
    )
    if (partitions[0].leader !== LEADER)
      await this.leader.call('POST', `/v1/topics/${topic}/partitions/0/leader`, { broker: LEADER })
    // The broker reports itself as leader only after it has opened the partition and taken leadership.
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () => (await this.#describePartition(topic)).leader === LEADER,
    )
    return topic
  }

  /** The brokers that receive requests for a topic that exists on both the standalone broker and the cluster. */
  get sides(): BenchBrokers {
    return { broker: this.alone, beside: this.leader }
  }

  /** Reassigns the partition. Resolves when exactly these brokers are its replicas and all of them are in sync. */
  async reassign(topic: string, replicas: readonly number[]): Promise<void> {
    await this.leader.call('PUT', `/v1/topics/${topic}/partitions/0/replicas`, { replicas })
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const seen = await this.#describePartition(topic)
      return seen.replicas.length === replicas.length && replicas.every((id) => seen.isr.includes(id))
    })
  }

  #describePartition(topic: string): Promise<PartitionReplicaStatus> {
    return this.leader.call<PartitionReplicaStatus>('GET', `/v1/topics/${topic}/partitions/0`)
  }
}
