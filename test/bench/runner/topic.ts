// Creates a topic, or the equivalent stream, in any of the compared systems and runs workloads on it.

import type { Deployment } from './deployment.ts'
import type { ToolPaths } from './install.ts'
import { type LoadResult, type LoadSpec, runLoad, timingOf, type Workload } from './load.ts'
import { runCommand, waitFor } from './processes.ts'
import { type Durability, HOST, type ServerNode } from './systems.ts'

export interface TopicOptions {
  readonly durability: Durability
  /** NATS has a stream for each, and Redis supports only one. Default: 1. */
  readonly partitions?: number
  /** Default: one replica on each server. */
  readonly replicas?: number
  /** Creates a topic with a key index, or a NATS key-value bucket. */
  readonly hasKeys?: boolean
  /** Naru's `keep` setting. */
  readonly keep?: 'recent' | 'both'
}

/** The parts of a run's context that a workload needs. */
export interface LoadContext {
  readonly tools: ToolPaths
  readonly seconds: number
}

const FLUSH_MODES: Record<Durability, string> = { synced: 'group', unsynced: 'os' }

/** Only a client that retries uses more partitions than this. */
const FIRST_WRITES_MAX = 64

let topicCount = 0

export class BenchTopic {
  readonly name = `topic-${++topicCount}`
  readonly deployment: Deployment
  /** The leader of each partition when the topic was created. */
  leaders: readonly ServerNode[]
  readonly #context: LoadContext
  readonly #options: Required<TopicOptions>
  #queue = 'jobs'

  private constructor(context: LoadContext, deployment: Deployment, options: TopicOptions) {
    this.deployment = deployment
    this.leaders = [deployment.nodes[0]]
    this.#context = context
    this.#options = { partitions: 1, hasKeys: false, keep: 'recent', replicas: deployment.nodes.length, ...options }
  }

  /** Creates a topic, and waits until all of its replicas are in sync. */
  static async create(context: LoadContext, deployment: Deployment, options: TopicOptions): Promise<BenchTopic> {
    const topic = new BenchTopic(context, deployment, options)
    const leaderIds =
      deployment.system.protocol === 'naru'
        ? await waitFor(`the leaders of ${topic.name}`, () => topic.#createInNaru())
        : (await topic.run('create-topic')).leaders
    topic.leaders = leaderIds.map((id) => deployment.nodes[id - 1])
    // A Kafka broker lists a new topic in its metadata before it accepts writes. Readers skip the empty record.
    if (deployment.system.protocol === 'kafka' && topic.leaders.length <= FIRST_WRITES_MAX) {
      for (const [partition, { port }] of topic.leaders.entries())
        await topic.run('first-write', { recordBytes: 0, targets: [{ port, partition }] })
    }
    return topic
  }

  run(workload: Workload, spec: Partial<LoadSpec> = {}, onMeasuring?: () => Promise<void> | void): Promise<LoadResult> {
    const { durability, partitions, replicas, hasKeys } = this.#options
    const { tools, seconds } = this.#context
    const defaults: LoadSpec = {
      system: this.deployment.system.protocol,
      workload,
      topic: this.name,
      queue: this.#queue,
      targets: this.leaders.map(({ port }, partition) => ({ port, partition })),
      partitions,
      replicas,
      isSynced: durability === 'synced',
      hasKeys,
      usesWebSocket: false,
      returnsBytes: false,
      isCompressed: false,
      batchBytes: 1_000_000,
      client: this.deployment.system.client,
      ...timingOf(seconds),
      recordBytes: 100,
      records: 0,
      concurrency: 1,
      ratePerS: 0,
    }
    return runLoad(tools, this.deployment, { ...defaults, ...spec }, onMeasuring)
  }

  /** Creates Naru's queue. Its name decides whether the leader of the first partition is also its coordinator. */
  async placeQueue(isOnLeader: boolean): Promise<void> {
    let attempt = 0
    this.#queue = await waitFor(`a queue of ${this.name}`, async () => {
      const name = `jobs-${attempt}`
      const url = `http://${HOST}:${this.leaders[0].port}/v1/topics/${this.name}/queues/${name}`
      await fetch(url, { method: 'PUT', headers: { 'content-type': 'application/json' }, body: '{}' })
      const { ok, headers } = await fetch(url)
      if (!ok) return null
      // A broker names the coordinator only if that is another broker.
      if (headers.has('naru-leader') !== isOnLeader) return name
      if ((await fetch(url, { method: 'DELETE' })).ok) attempt++
      return null
    })
  }

  /** Deletes the topic. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (this.deployment.system.protocol === 'naru') await fetch(this.#url, { method: 'DELETE' })
    else await this.run('delete-topic')
    // Kafka and Naru remove the files after they respond.
    await Bun.sleep(150)
    await this.flushPageCache()
  }

  /** Writes all dirty pages to the disk, so that their writeback does not slow down the next measurement. */
  async flushPageCache(): Promise<void> {
    await runCommand(['sync', '--file-system', this.deployment.nodes[0].folder])
  }

  get #url(): string {
    return `${this.deployment.url}/v1/topics/${this.name}`
  }

  /** Returns the node id of each partition's leader, or null if the topic is not ready yet. */
  async #createInNaru(): Promise<number[] | null> {
    const { durability, partitions, replicas, hasKeys, keep } = this.#options
    const config = {
      flush: FLUSH_MODES[durability],
      ...(hasKeys && { keyIndex: 'on' }),
      ...(keep !== 'recent' && { keep }),
    }
    const settings = { partitions, replicationFactor: replicas, config }
    const headers = { 'content-type': 'application/json' }
    const created = await fetch(this.#url, { method: 'PUT', headers, body: JSON.stringify(settings) })
    // A cluster rejects the replication factor until all its brokers have joined.
    if (!created.ok && created.status < 500 && this.deployment.nodes.length === 1) throw new Error(await created.text())
    if (!created.ok) return null
    const response = await fetch(this.#url)
    if (!response.ok) return null
    const topic = (await response.json()) as { partitions: { leader: number | null; isr: number[] }[] }
    const leaders = topic.partitions.flatMap(({ leader, isr }) => (isr.length === replicas ? (leader ?? []) : []))
    return leaders.length === partitions ? leaders : null
  }
}
