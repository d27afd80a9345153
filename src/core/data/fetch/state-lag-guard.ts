// Detects that an open subscription to a state has fallen so far behind that compaction may have removed a tombstone.
// Only the leader can tell, so the guard asks it after each read, unless the reader was caught up recently enough.

import type { FetchPosition, OutOfRangeOffsetReset, ProduceRefusal } from '../contracts/index.ts'
import type { FetchSession } from './session.ts'
import { findStaleState, type SessionSource } from './state-session.ts'

/** No check is needed for this long after a reader has opened or caught up, however short `deleteRetentionMs` is. */
const UNCHECKED_MS = 1_000

export class StateLagGuard {
  readonly #source: SessionSource
  readonly #session: FetchSession
  /** The offsets after the previous read. */
  readonly #offsets: Map<FetchPosition, number>
  #caughtUpAtMs: number
  #uncheckedUntilMs: number

  /** The client has received all tombstones that were appended before the monotonic time `caughtUpAtMs`. */
  constructor(source: SessionSource, session: FetchSession, caughtUpAtMs: number) {
    this.#source = source
    this.#session = session
    this.#offsets = new Map(session.positions.map((position) => [position, position.offset]))
    this.#caughtUpAtMs = caughtUpAtMs
    this.#uncheckedUntilMs = session.host.monotonicMs() + UNCHECKED_MS
  }

  fork(session: FetchSession): StateLagGuard {
    const guard = new StateLagGuard(this.#source, session, this.#caughtUpAtMs)
    guard.#uncheckedUntilMs = this.#uncheckedUntilMs
    return guard
  }

  noteCaughtUp(): void {
    this.#caughtUpAtMs = this.#session.host.monotonicMs()
    this.#uncheckedUntilMs = this.#caughtUpAtMs + UNCHECKED_MS
  }

  /** Suspends the checks until the reader has caught up, because one reset invalidates the client's whole state. */
  noteReset(): void {
    this.#uncheckedUntilMs = Infinity
  }

  /** Checks the offsets that were passed since the previous call. Returns null at once if no leader must be asked. */
  check(): Promise<OutOfRangeOffsetReset | ProduceRefusal | null> | null {
    const { host, positions } = this.#session
    const nowMs = host.monotonicMs()
    const checks: ReturnType<typeof findStaleState>[] = []
    for (const position of positions) {
      const offset = this.#offsets.get(position) ?? 0
      this.#offsets.set(position, position.offset)
      if (position.offset <= offset || nowMs < this.#uncheckedUntilMs) continue
      const config = host.route(position.topic.id)?.config
      if (config !== undefined && nowMs - this.#caughtUpAtMs >= config.deleteRetentionMs)
        checks.push(findStaleState(this.#source, config, { ...position, offset }))
    }
    return checks.length === 0 ? null : Promise.all(checks).then((found) => found.find((one) => one !== null) ?? null)
  }
}
