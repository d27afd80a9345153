// The background scrub reads every local replica at a limited rate. It finds corruption even in data that no client
// reads, while other replicas still have an intact copy. Between passes, it only keeps one timer running.

import { readU32 } from '../../foundation/base/index.ts'
import type { Timers } from '../../foundation/timers/index.ts'
import type { Clock, Counter, EventLogger, Meter, Random } from '../../foundation/ports/index.ts'
import type { LocalPartition } from '../replicas/index.ts'

/**
 * Delay before the first pass, so that the scrub does not slow down broker startup. If the scrub interval is shorter,
 * that interval is used instead.
 */
const FIRST_PASS_DELAY_MS = 10 * 60_000
/**
 * Each step is charged at least this many bytes against the rate limit. This limits the rate of disk requests for small
 * segments.
 */
const STEP_BYTES_MIN = 64 * 1024
/** Longer waits are split, because platform timers overflow after 24 days. */
const SLEEP_MS_MAX = 60 * 60_000

export interface ScrubSettings {
  /** Time between the starts of two passes. 0 disables the scrub. */
  readonly intervalMs: number
  readonly bytesPerS: number
}

export interface ScrubberContext {
  readonly clock: Clock
  readonly timers: Timers
  readonly random: Random
  readonly events: EventLogger
  readonly meter: Meter
  localPartitions(): Iterable<LocalPartition>
  halt(why: string, error: unknown): void
}

export class Scrubber {
  readonly #settings: ScrubSettings
  readonly #context: ScrubberContext
  readonly #bytes: Counter
  #completedAtMs = 0
  #isClosed = false

  constructor(settings: ScrubSettings, context: ScrubberContext) {
    this.#settings = settings
    this.#context = context
    this.#bytes = context.meter.counter('naru_scrub_bytes_total')
    context.meter.gauge('naru_scrub_last_completed_timestamp_seconds', () => this.#completedAtMs / 1_000)
  }

  start(): void {
    if (this.#settings.intervalMs === 0) return
    this.#run().catch((error: unknown) => this.#context.halt('scrub failed', error))
  }

  close(): void {
    this.#isClosed = true
  }

  async #run(): Promise<void> {
    const { timers } = this.#context
    const { intervalMs } = this.#settings
    await this.#sleepUntil(timers.nowMs() + Math.min(intervalMs, FIRST_PASS_DELAY_MS))
    while (!this.#isClosed) {
      const startedMs = timers.nowMs()
      await this.#pass()
      await this.#sleepUntil(startedMs + intervalMs)
    }
  }

  async #pass(): Promise<void> {
    const { clock, timers, events, random } = this.#context
    const startedMs = timers.nowMs()
    const replicas = [...this.#context.localPartitions()]
    // Progress is not persisted, so each pass starts at a random replica. Otherwise a broker that restarts often would
    // scrub only the first few replicas.
    const seed = new Uint8Array(4)
    random.fill(seed)
    const first = readU32(seed, 0)
    let bytes = 0
    let corruptReplicas = 0
    for (let i = 0; i < replicas.length; i++) {
      const scrubbed = await this.#scrub(replicas[(first + i) % replicas.length])
      if (this.#isClosed) return
      bytes += scrubbed.bytes
      if (scrubbed.isCorrupt) corruptReplicas++
    }
    this.#completedAtMs = clock.now()
    const ms = Math.round(timers.nowMs() - startedMs)
    events.info('scrub-completed', { replicas: replicas.length, bytes, corruptReplicas, ms })
  }

  /**
   * Verifies one replica. Stops at the log end offset as of the start of this call, because producers may append faster
   * than the scrub reads.
   */
  async #scrub(localPartition: LocalPartition): Promise<{ bytes: number; isCorrupt: boolean }> {
    const { live } = localPartition
    const { endOffset } = live
    let bytes = 0
    let isCorrupt = false
    for (let offset = 0; offset < endOffset && !localPartition.isClosed && !this.#isClosed;) {
      const step = await live.verify(offset)
      isCorrupt ||= live.damage !== null
      bytes += step.bytes
      this.#bytes.add(step.bytes)
      offset = step.nextOffset ?? endOffset
      const pauseMs = (Math.max(step.bytes, STEP_BYTES_MIN) / this.#settings.bytesPerS) * 1_000
      await this.#sleepUntil(this.#context.timers.nowMs() + pauseMs)
    }
    return { bytes, isCorrupt }
  }

  /** Sleeps until the deadline. Never resolves once the broker's timers are closed. */
  async #sleepUntil(deadlineMs: number): Promise<void> {
    const { timers } = this.#context
    do {
      const wakeMs = Math.min(deadlineMs, timers.nowMs() + SLEEP_MS_MAX)
      await timers.sleepUntil(wakeMs)
    } while (timers.nowMs() < deadlineMs)
  }
}
