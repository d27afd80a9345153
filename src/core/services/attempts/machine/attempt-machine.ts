// The state machine for the attempt history in one partition of `__attempts`. It keeps all its entries in memory. When
// a pool is full, its largest stream loses its oldest batch, so a flood evicts only its own entries until it is
// no larger than the other streams.

import { limits, type TopicId } from '../../../foundation/base/index.ts'
import {
  NO_TIMERS,
  type StateMachine,
  type StateMachineDecision,
  type TimerChange,
} from '../../../foundation/machine/index.ts'
import type { AddAttemptsCommand, AttemptCommand, AttemptReply, EraseTextsCommand } from './commands.ts'
import { entryBatchBytes, withoutQuotingTexts } from './entry-batch.ts'
import { listEntries } from './listing.ts'
import type { AttemptRecord, StoredBatch } from './records.ts'
import { kindOfStream, poolOfStream, STREAM_KINDS, STREAM_POOLS, type StreamPool, topicIdOfStream } from './stream.ts'

export interface AttemptMachineOptions {
  /** The maximum total size of the failures. Defaults to `ATTEMPT_HISTORY_BYTES_MAX`. */
  readonly bytesMax?: number
  readonly isTopicDeleted: (topicId: TopicId) => boolean
  /** Returns the size of the partition's log. */
  readonly logBytes: () => number
  readonly isDiskLow?: () => boolean
}

type AttemptDecision = StateMachineDecision<AttemptRecord, AttemptReply, AttemptCommand>

interface KeptBatch extends StoredBatch {
  readonly slot: number
  readonly bytes: number
}

interface Stream {
  /** Oldest first. */
  readonly batches: KeptBatch[]
  bytes: number
}

/** A stream as it will be after a decision. */
interface StreamDraft extends Stream {
  readonly pool: StreamPool
  evictedCount: number
}

/** If compaction falls this far behind, only small streams may still grow. */
const LONG_LOG_BYTES = (limits.ATTEMPT_LOG_BYTES_MAX * 2) / 3
const SMALL_STREAM_BYTES = 64 << 10
const EXPIRY_TIMER: TimerChange<AttemptCommand> = { timer: 'expire', afterMs: 10 * 60_000, command: { kind: 'expire' } }
const TOMBSTONES_PER_EXPIRY_MAX = 2_000
const REWRITTEN_BYTES_PER_COMMAND = 256 << 10

export class AttemptMachine implements StateMachine<AttemptCommand, AttemptRecord, AttemptReply, null> {
  readonly #options: AttemptMachineOptions
  readonly #streams = new Map<string, Stream>()
  readonly #slots = new Map<number, KeptBatch>()
  readonly #poolBytes: Record<StreamPool, number> = { failures: 0, completions: 0, changes: 0 }

  constructor(options: AttemptMachineOptions) {
    this.#options = options
  }

  /** The total size of the stored batches. */
  get bytes(): number {
    return Object.values(this.#poolBytes).reduce((sum, bytes) => sum + bytes)
  }

  decide(command: AttemptCommand, now: number, nextOffset: number): AttemptDecision {
    if (command.kind === 'add-attempts') return this.#decideAdd(command, nextOffset)
    if (command.kind === 'erase-attempt-texts') return this.#decideErase(command)
    if (command.kind === 'expire') return this.#decideExpire(now)
    return { records: [], reply: listEntries(command, (stream) => this.#streams.get(stream)?.batches ?? [], now) }
  }

  #decideAdd({ batches }: AddAttemptsCommand, nextOffset: number): AttemptDecision {
    const logBytes = this.#options.logBytes()
    const drafts = new Map<string, StreamDraft>()
    const draftOf = (name: string): StreamDraft =>
      drafts.get(name) ??
      drafts
        .set(name, { batches: [], bytes: 0, ...this.#streams.get(name), pool: poolOfStream(name), evictedCount: 0 })
        .get(name)!
    const freedSlots: number[] = []
    const poolBytes = { ...this.#poolBytes }
    const evictOldest = (draft: StreamDraft): void => {
      const { slot, bytes } = draft.batches[draft.evictedCount++]
      freedSlots.push(slot)
      draft.bytes -= bytes
      poolBytes[draft.pool] -= bytes
    }

    const dropped: number[] = []
    const added = batches.filter((batch, i) => {
      const draft = draftOf(batch.stream)
      const isLargeFlood = draft.pool === 'failures' && draft.bytes >= SMALL_STREAM_BYTES
      const logBytesMax = isLargeFlood
        ? LONG_LOG_BYTES
        : STREAM_POOLS[draft.pool].logShare * limits.ATTEMPT_LOG_BYTES_MAX
      // A low disk is when operators delete things.
      const lacksSpace = draft.pool !== 'changes' && this.#options.isDiskLow?.() === true
      if (logBytes >= logBytesMax || lacksSpace) return void dropped.push(i)
      const bytes = entryBatchBytes(batch)
      draft.bytes += bytes
      poolBytes[draft.pool] += bytes
      const { bytesMax } = STREAM_KINDS[kindOfStream(batch.stream)]
      while (draft.bytes > bytesMax && canEvict(draft)) evictOldest(draft)
      return true
    })
    for (const pool of new Set(added.map(({ stream }) => poolOfStream(stream)))) {
      const bytesMax = STREAM_POOLS[pool].share * (this.#options.bytesMax ?? limits.ATTEMPT_HISTORY_BYTES_MAX)
      const all =
        poolBytes[pool] > bytesMax ? Array.from(this.#streams.keys(), draftOf).filter((one) => one.pool === pool) : []
      while (poolBytes[pool] > bytesMax) {
        let largest: StreamDraft | null = null
        for (const draft of all) if (draft.bytes > (largest?.bytes ?? 0) && canEvict(draft)) largest = draft
        if (largest === null) break
        evictOldest(largest)
      }
    }

    const unusedSlots = this.#unusedSlots()
    const records: AttemptRecord[] = added.map((batch, i) => ({
      slot: freedSlots.pop() ?? unusedSlots.next().value,
      batch: { id: nextOffset + i, ...batch },
    }))
    for (const slot of freedSlots) records.push({ slot, batch: null })
    return { records, reply: { kind: 'attempts-added', dropped } }
  }

  /** A rewritten batch keeps its id and its entries, so the positions of a listing stay valid. */
  #decideErase({ streams, jobs }: EraseTextsCommand): AttemptDecision {
    const partitionsByOffset = Map.groupBy(jobs, ({ offset }) => offset)
    const records: AttemptRecord[] = []
    let bytes = 0
    for (const kept of streams.flatMap((name) => this.#streams.get(name)?.batches ?? [])) {
      if (bytes >= REWRITTEN_BYTES_PER_COMMAND)
        return { records, reply: { kind: 'attempt-texts-erased', isMore: true } }
      const rewritten = withoutQuotingTexts(
        kept,
        ({ partition, offset = -1 }) =>
          partitionsByOffset.get(offset)?.some((job) => job.partition === partition) ?? false,
      )
      if (rewritten === null) continue
      records.push({ slot: kept.slot, batch: { id: kept.id, stream: kept.stream, ...rewritten } })
      bytes += kept.bytes
    }
    return { records, reply: { kind: 'attempt-texts-erased', isMore: false } }
  }

  *#unusedSlots(): Generator<number, never> {
    for (let slot = 0; ; slot++) if (!this.#slots.has(slot)) yield slot
  }

  #decideExpire(now: number): AttemptDecision {
    const expired: AttemptRecord[] = []
    for (const [name, { batches }] of this.#streams) {
      const isDeleted = this.#options.isTopicDeleted(topicIdOfStream(name))
      for (const { slot, entries } of batches) {
        if (isDeleted || now - (entries.at(-1)?.at ?? 0) >= STREAM_POOLS[poolOfStream(name)].keptMs)
          expired.push({ slot, batch: null })
      }
    }
    const records = expired.slice(0, TOMBSTONES_PER_EXPIRY_MAX)
    return { records, reply: { kind: 'expired' }, timers: records.length < this.#slots.size ? [EXPIRY_TIMER] : [] }
  }

  apply({ slot, batch }: AttemptRecord): readonly TimerChange<AttemptCommand>[] {
    const wasEmpty = this.#slots.size === 0
    const replaced = this.#slots.get(slot)
    if (replaced !== undefined) this.#remove(replaced)
    if (batch === null) return NO_TIMERS
    const kept = { ...batch, slot, bytes: entryBatchBytes(batch) }
    let stream = this.#streams.get(batch.stream)
    if (stream === undefined) this.#streams.set(batch.stream, (stream = { batches: [], bytes: 0 }))
    stream.batches.splice(stream.batches.findLastIndex(({ id }) => id < batch.id) + 1, 0, kept)
    stream.bytes += kept.bytes
    this.#slots.set(slot, kept)
    this.#poolBytes[poolOfStream(kept.stream)] += kept.bytes
    return wasEmpty ? [EXPIRY_TIMER] : NO_TIMERS
  }

  #remove(kept: KeptBatch): void {
    const stream = this.#streams.get(kept.stream)!
    stream.batches.splice(stream.batches.indexOf(kept), 1)
    stream.bytes -= kept.bytes
    if (stream.batches.length === 0) this.#streams.delete(kept.stream)
    this.#slots.delete(kept.slot)
    this.#poolBytes[poolOfStream(kept.stream)] -= kept.bytes
  }

  view(): null {
    return null
  }

  snapshot(): Iterable<AttemptRecord> {
    return Array.from(this.#slots.values(), ({ slot, id, stream, texts, entries }) => ({
      slot,
      batch: { id, stream, texts, entries },
    }))
  }
}

function canEvict({ batches, evictedCount }: StreamDraft): boolean {
  return evictedCount < batches.length
}
