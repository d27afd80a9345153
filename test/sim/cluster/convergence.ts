// Checks the cluster after all faults are healed: it must converge, and the replicas of each partition must be
// byte-identical and have the same producer state and idempotency keys.

import type { PartitionImage, TopicImage } from '../../../src/core/cluster/metadata/index.ts'
import type { Partition } from '../../../src/core/storage/partition/index.ts'
import { decodeBatchRecords } from '../../support/broker-rig.ts'
import type { ClusterSimulation } from './cluster.ts'
import { TOPIC as DELETE_DONE_TOPIC } from './delete-done-clients.ts'
import { ClusterInvariantError, formatPartitionImage } from './replication-checker.ts'

const REPLICATION_TIMEOUT_MS = 5_000

export class ConvergenceChecker {
  readonly #cluster: ClusterSimulation

  constructor(cluster: ClusterSimulation) {
    this.#cluster = cluster
  }

  /**
   * True if the cluster has converged: every broker is ready and has a lease and current metadata, every partition has
   * all its replicas in sync at the same end offset, and no transaction is open or holds back the last stable offset.
   */
  get isReached(): boolean {
    const image = this.#cluster.image
    const { brokers } = this.#cluster
    if (image === null || !brokers.every(({ isReady }) => isReady)) return false
    if (!brokers.every(({ life }) => life!.broker!.member.hasLease)) return false
    const metadata = brokers.map(({ life }) => life!.parts!.metadata)
    const end = 1 + Math.max(...metadata.map(({ quorum }) => quorum.raft?.commitIndex ?? Infinity))
    if (!metadata.every((one) => one.includesRecordsBelow(end))) return false
    if ([...image.brokers()].some(({ isFenced }) => isFenced)) return false
    for (const topic of image.topics()) for (const one of topic.partitions) if (!this.#isWell(topic, one)) return false
    return this.#openTransactions().length === 0 && this.#misplacedVoters().length === 0
  }

  /** Returns a violation if the cluster has at least three racks and its voters are not spread over three of them. */
  #misplacedVoters(): string[] {
    const { brokers } = this.#cluster
    if (new Set(brokers.map(({ rack }) => rack)).size < 3) return []
    const voters = brokers[0].life?.broker?.member.voters ?? []
    const racks = voters.map((nodeId) => this.#cluster.brokerOf(nodeId)?.rack)
    return voters.length === 3 && new Set(racks).size === 3
      ? []
      : [`voters ${voters.join()} are in racks ${racks.join()}`]
  }

  #openTransactions(): string[] {
    return this.#cluster.brokers.flatMap(({ nodeId, life }) =>
      [...(life?.parts?.transactions.all() ?? [])]
        .filter(({ state }) => state !== 'committed' && state !== 'aborted')
        .map(
          (one) =>
            `${nodeId} has ${one.producerId}@${one.producerEpoch} ${one.state} ${JSON.stringify(one.partitions)}`,
        ),
    )
  }

  #isWell(topic: TopicImage, one: PartitionImage): boolean {
    const { replicas, isr, leader, removing } = one
    const isGiven = this.#cluster.hasSeen('reassign')
    const wanted = isGiven ? 1 : Math.min(one.replicasWanted ?? topic.replicationFactor, this.#cluster.brokers.length)
    if (leader === null || isr.length !== replicas.length || removing.length > 0 || replicas.length < wanted)
      return false
    const lives = this.#livesOf(topic, one)
    const end = lives[0]?.endOffset
    return lives.every(
      (live) =>
        live !== undefined &&
        !live.isLoading &&
        live.damage === null &&
        live.endOffset === end &&
        live.highWatermark === end &&
        live.lastStableOffset === end,
    )
  }

  #livesOf({ id }: TopicImage, { replicas, partition }: PartitionImage): (Partition | undefined)[] {
    return replicas.map((nodeId) => {
      const parts = this.#cluster.brokerOf(nodeId)?.life?.parts
      return parts?.replicas.localPartition(id, partition)?.live
    })
  }

  /** Describes the conditions that prevent convergence. */
  get why(): string {
    const { brokers, image } = this.#cluster
    const down = brokers.filter(({ isReady }) => !isReady).map(({ nodeId }) => `broker ${nodeId} is not ready`)
    const lines: string[] = [...(image?.topics() ?? [])].flatMap((topic) =>
      topic.partitions
        .filter((one) => !this.#isWell(topic, one))
        .map((one) => {
          const ends = this.#livesOf(topic, one).map((live) =>
            live === undefined
              ? 'not open'
              : `${live.startOffset}…${live.lastStableOffset}…${live.highWatermark}…${live.endOffset}@${live.leaderEpoch} ${live.following?.stopped ?? ''}`,
          )
          return `${topic.name}/${formatPartitionImage(one)} (${ends.join(', ')})`
        }),
    )
    const mute = brokers.filter(({ life }) => life?.broker?.member.hasLease === false)
    down.push(...mute.map(({ nodeId }) => `broker ${nodeId} has no lease`))
    return [...down, ...lines, ...this.#openTransactions(), ...this.#misplacedVoters()].join('; ')
  }

  /** Verifies every replica on disk, which starts the repair of corruption that no read has found. */
  findsDamage(): boolean {
    let isFound = false
    for (const topic of this.#cluster.image!.topics()) {
      for (const one of topic.partitions) {
        for (const live of this.#livesOf(topic, one)) {
          // A dead-letter topic can be created during the check. The caller then waits for convergence again.
          if (live === undefined) continue
          for (let offset: number | null = 0; offset !== null;) {
            offset = this.#cluster.finish(live.verify(offset)).nextOffset
          }
          isFound ||= live.damage !== null
        }
      }
    }
    return isFound
  }

  /** Yields the full contents of each partition of the named topics, read from its first replica. */
  *logsOf(names: readonly string[]): Iterable<{ topic: TopicImage; partition: number; content: Uint8Array[] }> {
    for (const topic of this.#cluster.image!.topics()) {
      if (!names.includes(topic.name)) continue
      for (const one of topic.partitions) {
        const [live] = this.#livesOf(topic, one) as Partition[]
        yield { topic, partition: one.partition, content: readReplicaBatches(this.#cluster, live, live.startOffset) }
      }
    }
  }

  /** Time passes during the reads, so a leader can append a record that it had buffered, such as a job's attempt. */
  #readAtSameEnd(lives: readonly Partition[], start: number): Uint8Array[][] {
    const endAt = (end: number): boolean => lives.every(({ endOffset }) => endOffset === end)
    for (;;) {
      this.#cluster.until(
        'the replicas have the same end',
        REPLICATION_TIMEOUT_MS,
        () => endAt(lives[0].endOffset),
        () => this.why,
      )
      const end = lives[0].endOffset
      const contents = lives.map((live) => readReplicaBatches(this.#cluster, live, start))
      if (endAt(end)) return contents
    }
  }

  check(): void {
    for (const topic of this.#cluster.image!.topics()) {
      for (const one of topic.partitions) {
        const lives = this.#livesOf(topic, one) as Partition[]
        // Compare from the highest start offset, because a trim may not have reached all replicas yet.
        const start = Math.max(...lives.map(({ startOffset }) => startOffset))
        // The producer state of deleted records exists only in a snapshot, for which a full disk may have no room.
        const mayForget = start > 0 && this.#cluster.unsavedProducerStates.has(`${topic.id}/${one.partition}`)
        const batches = this.#readAtSameEnd(lives, start)
        const contents = topic.name === DELETE_DONE_TOPIC ? formatUnremoved(batches) : batches.map(formatterOf(topic))
        for (const [i, live] of lives.entries()) {
          const place = `${topic.name}/${one.partition}: replicas ${one.replicas[0]} and ${one.replicas[i]}`
          if (contents[i] !== contents[0]) throw new ClusterInvariantError(`P3: ${place} differ`)
          if (!mayForget && live.stateChecksum() !== lives[0].stateChecksum())
            throw new ClusterInvariantError(`T4: the producer state differs between ${place}`)
        }
      }
    }
  }
}

/** Returns a function that describes the records that all replicas of a partition must share. */
function formatterOf({ config }: TopicImage): (content: readonly Uint8Array[]) => string {
  // Replicas remove finished jobs and compact independently. `KeptJobClients` compares their jobs.
  if (config.keep !== undefined) return () => ''
  return config.cleanup === 'compact' ? formatLatestByKey : hexOf
}

/** With `deleteDone`, replicas also remove finished jobs independently. Once one has, only the other jobs are compared. */
function formatUnremoved(contents: readonly (readonly Uint8Array[])[]): string[] {
  const lists = contents.map((content) => content.flatMap((bytes) => decodeBatchRecords(bytes)))
  const common = lists
    .map((records) => new Set(records.map(({ offset }) => offset)))
    .reduce((a, b) => a.intersection(b))
  if (lists.every(({ length }) => length === common.size)) return contents.map(hexOf)
  return lists.map((records) => JSON.stringify(records.filter(({ offset }) => common.has(offset))))
}

function hexOf(content: readonly Uint8Array[]): string {
  return content.map((bytes) => Buffer.from(bytes).toString('hex')).join('')
}

function formatLatestByKey(content: readonly Uint8Array[]): string {
  const latest = new Map<string | null, string>()
  for (const { key, offset, value } of content.flatMap((bytes) => decodeBatchRecords(bytes))) {
    if (value === '') latest.delete(key)
    else latest.set(key, `${offset} ${value}`)
  }
  return [...latest]
    .map(([key, told]) => `${key} ${told}`)
    .sort()
    .join('\n')
}

/** Reads the batches of a replica from `start` to the log end or the first corrupt batch. */
function readReplicaBatches(cluster: ClusterSimulation, live: Partition, start: number): Uint8Array[] {
  const content: Uint8Array[] = []
  for (let offset = start; offset < live.endOffset;) {
    const read = cluster.finish(Promise.resolve(live.readForFollower(offset, 1 << 20)))
    if (read.kind === 'damaged') return content
    if (read.kind !== 'batches') throw new ClusterInvariantError(`a replica cannot be read at ${offset}: ${read.kind}`)
    content.push(read.bytes)
    offset = read.nextOffset
  }
  return content
}
