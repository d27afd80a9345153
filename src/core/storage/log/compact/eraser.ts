// Removes the records that an erasure has ordered removed. Only batches that contain such a record change, and they keep
// their offsets and boundaries, so replicas need not agree on their progress.
//
// The checkpoint says which orders the log has obeyed. It is durably removed before the log can get any of those
// offsets again from another replica, which may not have erased them yet.

import { CleanerCheckpoint } from './cleaner-checkpoint.ts'
import type { RecordPredicate } from './compaction.ts'
import type { CompactableLog, CompactionOptions, Compactor } from './compactor.ts'
import type { LogContext } from '../log-context.ts'

/** What one pass does. It stands for all orders up to `serial`. */
export interface ErasurePlan {
  readonly serial: number
  /** No record from this offset on is erased. The log has committed all records below it. */
  readonly end: number
  /** Selects the records to erase. Null asks for a compaction by key instead. */
  readonly isErased: RecordPredicate | null
}

/** The pause after a pass, in which further orders accumulate. Each pass reads the whole log. */
const PAUSE_MS_PER_MIB = 10_000
const PAUSE_MS_MAX = 24 * 60 * 60_000

export class Eraser {
  /** Changes whenever the log forgets its passes, which is the only way for it to get an erased record back. */
  version = 0
  /** Why the latest pass has failed, if it has. */
  failure: 'no-space' | 'unreadable' | 'too-large' | null = null
  readonly #log: CompactableLog
  readonly #compactor: Compactor
  readonly #context: LogContext
  readonly #checkpoint: CleanerCheckpoint
  #nextPassAtMs = -Infinity

  constructor(log: CompactableLog, compactor: Compactor, context: LogContext) {
    this.#log = log
    this.#compactor = compactor
    this.#context = context
    this.#checkpoint = new CleanerCheckpoint(context, log.folder, 'erased')
  }

  /** Offsets below this one may lack their record. 0 if the log has no such offsets. */
  get gapsEnd(): number {
    const { end } = this.#checkpoint.fields
    return end > this.#log.startOffset ? Math.min(end, this.#log.endOffset) : 0
  }

  /** The log has obeyed every order up to this serial. */
  get serial(): number {
    const { end, nextHorizon } = this.#checkpoint.fields
    return end === 0 ? 0 : nextHorizon
  }

  get isPausing(): boolean {
    return this.#context.clock.monotonic() < this.#nextPassAtMs
  }

  /** Whether a pass can run. Every segment that it covers must be sealed, and end by `upTo`. */
  isDue({ serial, end }: ErasurePlan, upTo: number): boolean {
    if (serial <= this.serial || this.isPausing || !this.#compactor.isReady) return false
    const covered = this.#log.segments.list.filter(({ base, bytes }) => base < end && bytes > 0)
    return this.#compactor.sealedBelow(upTo).length >= covered.length
  }

  async run({ serial, end, isErased }: ErasurePlan, options: CompactionOptions): Promise<void> {
    const { version } = this
    const covered = this.#compactor.sealedBelow(options.upTo).filter(({ segment }) => segment.base < end)
    // An end of 0 stands for a missing checkpoint.
    const gapsEnd = Math.max(end, this.#checkpoint.fields.end, 1)
    this.#checkpoint.write({ end: gapsEnd, nextHorizon: this.serial })
    const outcome =
      covered.length === 0
        ? 'done'
        : isErased === null
          ? await this.#compactor.run(options)
          : await this.#compactor.run(options, async (compaction) => {
              for (const sealed of covered) await compaction.erase(sealed, isErased)
            })
    if (outcome === null || outcome === 'stopped' || version !== this.version) return
    this.failure = outcome === 'done' ? null : outcome
    if (outcome !== 'done') return
    this.#checkpoint.write({ end: gapsEnd, nextHorizon: serial })
    const pauseMs = (this.#log.segments.bytes / 2 ** 20) * PAUSE_MS_PER_MIB
    this.#nextPassAtMs = this.#context.clock.monotonic() + Math.min(pauseMs, PAUSE_MS_MAX)
  }

  /** Call it before the log takes batches from `offset` on from another replica. */
  forgetFrom(offset: number): Promise<void> | undefined {
    if (offset >= this.#checkpoint.fields.end) return undefined
    this.version++
    this.#nextPassAtMs = -Infinity
    return this.#checkpoint.forget(this.#context.commits)
  }
}
