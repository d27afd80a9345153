// Test harness that runs the cluster state machine without a log. It applies each decision immediately and checks the
// invariants that all decisions share.

import { expect } from 'bun:test'
import { type TopicId, topicIdFromRandomBytes } from '../../../../src/core/foundation/base/index.ts'
import {
  type ClusterCommand,
  type ClusterImage,
  ClusterMachine,
  type ClusterMachineOptions,
  type ClusterRecord,
  clusterRecordCodec,
  type ClusterReply,
  NEWEST_FEATURE_LEVEL,
  ProducerIdPrefixAllocator,
} from '../../../../src/core/cluster/metadata/index.ts'
import { electLeader } from '../../../../src/core/cluster/metadata/placement/in-sync.ts'
import { targetReplicas } from '../../../../src/core/cluster/metadata/placement/placement.ts'
import type { TimerChange } from '../../../../src/core/foundation/machine/index.ts'

export class ClusterMachineRig {
  nowMs = 1_790_000_000_000
  readonly log: ClusterRecord[] = []
  /** Number of decisions that wrote at least one record since the initial brokers joined. */
  writes = 0
  readonly options: ClusterMachineOptions
  machine: ClusterMachine
  #ids = 0
  #prefixes = 0

  /** `racks` lists the rack of each initially live broker, starting with node 1. */
  constructor(
    defaults: Partial<ClusterMachineOptions['defaults']> = {},
    racks: readonly (string | null)[] = [null],
    work?: ClusterMachineOptions['work'],
    level = NEWEST_FEATURE_LEVEL,
  ) {
    this.options = {
      ...(work && { work }),
      nodeId: 1,
      defaults: { partitions: 1, replicationFactor: 3, config: {}, ...defaults },
      newTopicId: () => this.#newTopicId(),
      producerIdPrefix: new ProducerIdPrefixAllocator(() => this.#prefixes++),
    }
    this.machine = new ClusterMachine(this.options)
    if (level > 0) this.put({ kind: 'feature-level-raised', level, raisedAt: 0 })
    for (const [i, rack] of racks.entries()) this.join(i + 1, rack)
    this.writes = 0
  }

  /** Registers a caught-up broker, which can lead immediately. Returns its broker epoch. */
  join(nodeId: number, rack: string | null = null, incarnationId = `start-${this.nowMs++}`): number {
    const reply = this.submit({
      kind: 'register-broker',
      nodeId,
      incarnationId,
      directoryId: `folder-${nodeId}`,
      rack,
      address: `http://broker-${nodeId}`,
      isCaughtUp: true,
      epochAtLeast: 1,
      featureLevel: this.image.featureLevel,
    })
    if (reply.kind !== 'registered') throw new Error(reply.kind)
    return reply.brokerEpoch
  }

  /** Applies a record without a decision, as if another controller had written it. */
  put(record: ClusterRecord): void {
    this.log.push(record)
    this.machine.apply(record)
  }

  get image(): ClusterImage {
    return this.machine.view()
  }

  submit(command: ClusterCommand): ClusterReply {
    const before = serializeClusterImage(this.image)
    const { records, reply, timers = [] } = this.machine.decide(command, this.nowMs)
    expect(serializeClusterImage(this.machine.view())).toBe(before)
    if (records.length > 0) this.writes++
    for (const record of records) {
      const stored = clusterRecordCodec.decode(clusterRecordCodec.encode(record))
      expect(stored).toEqual(record)
      this.#change(this.machine.apply(stored))
      // Records are idempotent: applying one twice must give the same image.
      const once = serializeClusterImage(this.image)
      this.machine.apply(stored)
      expect(serializeClusterImage(this.image)).toBe(once)
      this.log.push(stored)
    }
    this.#change(timers)
    if (records.length > 0) checkReplicaIndex(this.image)
    return reply
  }

  /** The command that each pending timer submits when it fires, by timer name. */
  readonly timers = new Map<string, ClusterCommand>()

  #change(changes: readonly TimerChange<ClusterCommand>[]): void {
    for (const change of changes) {
      if (change.afterMs === null) this.timers.delete(change.timer)
      else this.timers.set(change.timer, change.command)
    }
  }

  /** Fires the named timer and submits its command. Throws if the timer is not set. */
  fire(timer: string): void {
    const command = this.timers.get(timer)
    if (command === undefined) throw new Error(`no timer ${timer}`)
    this.timers.delete(timer)
    this.submit(command)
  }

  /** Returns a new state machine with `records` applied. */
  replayed(records: Iterable<ClusterRecord> = this.log): ClusterMachine {
    const machine = new ClusterMachine(this.options)
    for (const record of records) machine.apply(record)
    return machine
  }

  #newTopicId(): TopicId {
    const id = this.#ids++
    return topicIdFromRandomBytes(new Uint8Array(20).map((_, i) => (i < 6 ? id >> (i * 5) : 0)))
  }
}

/** Compares the replica index with a scan, and checks that no election is left for a later scan to find. */
function checkReplicaIndex(image: ClusterImage): void {
  const all = [...image.topics()].flatMap(({ partitions }) => partitions)
  const isLive = (nodeId: number): boolean => image.broker(nodeId)?.isFenced === false
  const loads = image.replicaIndex.loads()
  for (const [nodeId, load] of loads) {
    const hosted = all.filter(({ replicas }) => replicas.includes(nodeId))
    const indexed = Array.from(image.partitionsOn(nodeId), ([, partition]) => partition)
    expect(indexed.length === hosted.length && indexed.every((one, i) => one === hosted[i])).toBe(true)
    const targets = hosted.map(targetReplicas).filter((target) => target.includes(nodeId))
    expect(load).toEqual({ replicas: targets.length, leaders: targets.filter(([first]) => first === nodeId).length })
  }
  expect(all.every(({ replicas }) => replicas.every((id) => loads.has(id)))).toBe(true)
  const election = { epoch: image.nextEpoch, minInSync: 1, isLive, avoidsLeading: () => false, isStopping: () => false }
  expect(all.filter((partition) => electLeader(partition, election) !== partition)).toEqual([])
}

/** Serializes a metadata image, so that tests can compare two images. */
export function serializeClusterImage(image: ClusterImage): string {
  return JSON.stringify({
    topics: [...image.topics()],
    names: image.names,
    deletions: [...image.deletions()],
    producerIdEnds: [...image.producerIdEnds],
    brokers: [...image.brokers()],
    nextEpoch: image.nextEpoch,
    access: { ...image.access, keys: [...image.access.keys.values()] },
  })
}
