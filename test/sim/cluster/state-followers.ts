// Clients that read indexed topics with `from=state` and then follow their changes. They resume from their cursors on
// random brokers, and start again after a reset. Failure messages use these labels:
//
//   K4  The state and the changes up to a cursor give the newest committed record of each key below that cursor.
//   K5  The changes skip no record that is still in the log.

import type { PartitionLoss } from '../../../src/core/foundation/base/index.ts'
import type { FetchPosition, FetchStart } from '../../../src/core/data/contracts/index.ts'
import { FetchSession, openFetchOrState, StateSession } from '../../../src/core/data/fetch/index.ts'
import { batchBytesOf, leaderEpochOf } from '../../../src/core/storage/record/index.ts'
import { changesCursor, fetchSessionCursor, parseFromOrState, readStartCursor } from '../../../src/edge/wire/index.ts'
import { buildFetchRequest, decodeBatchRecords } from '../../support/broker-rig.ts'
import type { SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'
import type { ClusterSimulation } from './cluster.ts'
import type { KeyState } from './key-history.ts'

export interface CommittedRecord {
  readonly partition: number
  readonly offset: number
  readonly epoch: number
  readonly key: string
  readonly value: KeyState
}

/** The records of one topic that any client has seen committed. */
export class CommittedRecords {
  /** The deletions that may have been appended without a response, with their keys. */
  readonly doubtfulDeletions = new Map<object, string>()
  /** True from a disaster until the end of its recovery, during which the lost records are not known. */
  isLosing = false
  readonly #cluster: ClusterSimulation
  readonly #records = new Map<string, CommittedRecord>()

  constructor(
    cluster: ClusterSimulation,
    readonly topic: string,
  ) {
    this.#cluster = cluster
  }

  add(record: CommittedRecord): void {
    const place = `${record.partition}/${record.offset}@${record.epoch}`
    const { key, value } = this.#records.get(place) ?? record
    assertGuarantee(key === record.key && value === record.value, `K4: ${this.topic}/${place} holds two records`)
    this.#records.set(place, record)
  }

  lossesOf(partition: number): readonly PartitionLoss[] {
    return this.#cluster.image!.topicNamed(this.topic)!.partitions[partition].losses ?? []
  }

  /** Whether a recovery has certainly removed the record. */
  isLost({ partition, epoch, offset }: CommittedRecord): boolean {
    return this.lossesOf(partition).some((loss) => loss.epoch > epoch && offset >= (loss.offset ?? Infinity))
  }

  /** Returns the records below `end` that neither a recovery nor retention can have removed, in offset order. */
  below(partition: number, end: number): CommittedRecord[] {
    const { id } = this.#cluster.image!.topicNamed(this.topic)!
    const replicas = this.#cluster.brokers.map(({ life }) => life?.parts?.replicas.localPartition(id, partition))
    const start = Math.max(...replicas.map((replica) => replica?.live.startOffset ?? 0))
    const losses = this.lossesOf(partition)
    return [...this.#records.values()]
      .filter((record) => record.partition === partition && record.offset >= start && record.offset < end)
      .filter(({ epoch, offset }) => losses.every((loss) => loss.epoch <= epoch || offset < loss.lostFrom!))
      .sort((a, b) => a.offset - b.offset)
  }
}

export class StateFollower {
  /** Number of times that the view of a partition was checked. */
  checks = 0
  readonly #cluster: ClusterSimulation
  readonly #random: SimRandom
  readonly #committed: CommittedRecords
  /** The newest record that the client has received for each key, including tombstones. */
  readonly #view = new Map<string, CommittedRecord>()
  #cursor: string | null = null
  #keys: ReadonlySet<string> | null = null
  /** Set if the client stays in the middle of a state until a recovery has ended. */
  #awaitsRecovery = false

  constructor(cluster: ClusterSimulation, random: SimRandom, committed: CommittedRecords) {
    this.#cluster = cluster
    this.#random = random
    this.#committed = committed
  }

  get #isPaused(): boolean {
    return (this.#awaitsRecovery &&= this.#committed.isLosing)
  }

  /** Reads a few records on one broker. `keys` are the candidates for a key filter. */
  async step(site: SimClientContext, keys: readonly string[]): Promise<void> {
    const random = this.#random
    const { topic } = this.#committed
    if (this.#isPaused) return
    if (this.#cursor === null || (!this.#cursor.includes('_s.') && random.chance(0.15))) {
      this.#cursor = null
      this.#view.clear()
      this.#keys = random.chance(0.2) ? new Set(keys.filter(() => random.chance(0.5))) : null
    }
    const start = (
      this.#cursor === null ? parseFromOrState('state', 0, false) : readStartCursor(this.#cursor, undefined, 'state')
    ) as FetchStart
    const session = await openFetchOrState(site.broker, buildFetchRequest(topic, { start }), {
      keys: this.#keys,
      tags: null,
    })
    if (site.isDead) return
    if (!(session instanceof FetchSession)) return this.#refused(site, session.kind)
    const isState = session instanceof StateSession
    for (let reads = isState ? random.int(1, 3) : 20; reads > 0; reads--) {
      const losses = session.positions.map(({ reader }) => this.#committed.lossesOf(reader.partition).length)
      const slice = await session.next(random.pick([1, 1, 10_000, 100_000]))
      if (site.isDead) return
      if (slice === null) {
        if (!session.isPending && !(isState && session.ready() !== null)) break
        if (!isState && !(await session.waitForInFlight(site.broker.monotonicMs() + 200))) break
        continue
      }
      const { position } = slice
      const { partition } = position.reader
      const records = this.#decode(slice.bytes, position)
      // A response can end in the middle of a page.
      const isCut = isState && records.length > 1 && random.chance(0.3)
      if (isCut) records.pop()
      const nextOffset = isCut ? records.at(-1)!.offset + 1 : slice.nextOffset
      const isCheckable = !this.#committed.isLosing && losses[partition] === this.#committed.lossesOf(partition).length
      if (!isState && isCheckable) this.#checkChanges(position, records, nextOffset)
      for (const record of records) this.#view.set(record.key, record)
      session.advance(position, { nextOffset, corruptUntilOffset: -1 })
      this.#saveCursor(session)
      const isExact = isState
        ? session.progress.partition > partition
        : nextOffset >= this.#cluster.watch.committedEnd(position.topic.id, partition)
      if (isExact && isCheckable) this.#checkView(position)
      if (isCut) break
      if (!isState) continue
      // A slow client keeps its session open.
      await site.sleep(random.exponential(100))
      this.#awaitsRecovery = session.progress.since !== null && random.chance(0.1)
      while (this.#isPaused) await site.sleep(500)
    }
    const problem = (isState ? session.refusal : null) ?? session.positions.find((one) => one.problem)?.problem
    this.#saveCursor(session)
    site.note(`state of ${topic} at ${this.#cursor}`)
    session.close()
    if (problem) this.#refused(site, problem.kind)
  }

  #saveCursor(session: FetchSession): void {
    const isMarker = session instanceof StateSession && session.isComplete
    this.#cursor = isMarker ? changesCursor(session) : fetchSessionCursor(session)
  }

  #refused(site: SimClientContext, kind: string): void {
    const { topic, isLosing } = this.#committed
    site.note(`state of ${topic} ${kind}`)
    if (kind === 'below-start' || kind === 'topic-recreated') this.#cursor = null
    if (kind !== 'diverged' && kind !== 'beyond-end') return
    const hasLost = isLosing || this.#cluster.image!.topicNamed(topic)!.partitions.some(({ losses }) => losses?.length)
    const mayMissTombstone =
      kind === 'diverged' && this.#cluster.image!.topicNamed(topic)!.config.deleteRetentionMs === 0
    assertGuarantee(
      hasLost || mayMissTombstone,
      `K4: the cursor ${this.#cursor} of ${topic} was rejected without a loss: ${kind}`,
    )
    this.#cursor = null
  }

  #decode(bytes: Uint8Array, { reader: { partition }, offset: from }: FetchPosition): CommittedRecord[] {
    const records: CommittedRecord[] = []
    for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
      const epoch = leaderEpochOf(bytes, at)
      for (const { offset, key, value } of decodeBatchRecords(bytes.subarray(at, at + batchBytesOf(bytes, at)), from))
        records.push({ partition, offset, epoch, key: key!, value: value.trimEnd() || null })
    }
    for (const record of records) this.#committed.add(record)
    return records
  }

  #checkChanges({ topic, reader, offset }: FetchPosition, records: readonly CommittedRecord[], end: number): void {
    if (topic.config.cleanup === 'compact') return
    const skipped = this.#committed
      .below(reader.partition, end)
      .find((known) => known.offset >= offset && !records.some((record) => record.offset === known.offset))
    assertGuarantee(skipped === undefined, `K5: the changes of ${topic.name} skipped ${JSON.stringify(skipped)}`)
  }

  #checkView({ topic, reader: { partition }, offset: end }: FetchPosition): void {
    const committed = this.#committed
    const at = `K4: at offset ${end} of ${topic.name}/${partition}, the client has`
    for (const held of this.#view.values())
      assertGuarantee(held.partition !== partition || !committed.isLost(held), `${at} the lost ${JSON.stringify(held)}`)
    const doubtful = new Set(committed.doubtfulDeletions.values())
    const newest = new Map(committed.below(partition, end).map((record) => [record.key, record]))
    for (const [key, known] of newest) {
      if (this.#keys?.has(key) === false) continue
      const held = this.#view.get(key)
      if (held !== undefined && held.offset >= known.offset) continue
      const isDeleted = known.value === null || doubtful.has(key) || committed.lossesOf(partition).some(isUncertain)
      // Compaction removes a tombstone after `deleteRetentionMs`, whether or not the client has read it.
      if (isDeleted && ((held?.value ?? null) === null || topic.config.deleteRetentionMs === 0)) continue
      assertGuarantee(false, `${at} ${JSON.stringify(held)} instead of ${JSON.stringify(known)}`)
    }
    this.checks++
  }
}

/** Whether some records below the resumed offset may or may not have survived. */
function isUncertain({ lostFrom, offset }: PartitionLoss): boolean {
  return lostFrom !== offset
}
