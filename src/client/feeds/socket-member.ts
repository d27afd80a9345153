// The group protocol over a WebSocket: assignments, revocations and commits. One commit is in flight at a time, and
// each covers all records processed since the previous one. When the consumer closes, the member commits the remainder
// and leaves.

import type { PrefetchBuffer } from '../consumer/prefetch-buffer.ts'
import type { GroupPartition, Membership } from '../consumer/membership.ts'

export type MemberMessage =
  { op: 'assigned'; partitions: GroupPartition[] } | { op: 'revoked'; partitions: GroupPartition[] }

const COMMIT = 'commit'
const RELEASE = 'release'
const LEAVE = 'leave'
/** Interval between progress signals to the broker, if no commits are being sent. */
const PROGRESS_INTERVAL_MS = 2_000

/** Sends and handles the group protocol messages on a member's WebSocket. */
export class WebSocketGroupMember {
  readonly #membership: Membership
  readonly #sub: string
  readonly #send: (message: object) => void
  #commitsInFlight = 0
  #onCommitted: (() => void) | null = null
  #onLeft: (() => void) | null = null
  #lastProgressAtMs = 0

  constructor(membership: Membership, sub: string, send: (message: object) => void) {
    this.#membership = membership
    this.#sub = sub
    this.#send = send
    membership.onProcessed = () => this.#onProcessed()
  }

  /** Returns the group fields of the `subscribe` message. */
  join(): object {
    const { group, member, settings } = this.#membership
    this.#membership.latestGeneration = null
    return { group, member, ...settings }
  }

  subscribed(generation: number): void {
    this.#membership.isJoined = true
    this.#membership.generation = null
    this.#membership.latestGeneration = generation
  }

  onMessage(message: MemberMessage): void {
    if (message.op === 'assigned') this.#membership.assigned(message.partitions)
    else void this.#release(message.partitions)
  }

  /** Handles the acknowledgement of an operation. An acknowledged commit allows the next one to be sent. */
  onAcknowledged(id: string): void {
    if (id === LEAVE) {
      this.#membership.isJoined = false
      this.#onLeft?.()
    }
    if (id !== COMMIT) return
    this.#commitsInFlight--
    this.#commit()
  }

  /**
   * Handles a message in which the broker reports a new read position without records. The position can be past the
   * last processed record if the broker's filter skipped later records.
   */
  onPosition(cursor: string, { isPaused, isIdle }: PrefetchBuffer): void {
    if (isPaused) this.#signalProgress()
    else if (isIdle) this.#membership.advanceCursor(cursor)
  }

  /** Commits all processed records and leaves the group. Resolves when the broker has acknowledged both. */
  async leave(): Promise<void> {
    this.#commit()
    if (this.#commitsInFlight > 0) await new Promise<void>((resolve) => (this.#onCommitted = resolve))
    const left = new Promise<void>((resolve) => (this.#onLeft = resolve))
    this.#send({ op: 'unsubscribe', id: LEAVE, sub: this.#sub })
    await left
  }

  /** Called when the connection is closed. */
  end(): void {
    this.#membership.onProcessed = null
    this.#membership.lost()
  }

  async #release(partitions: readonly GroupPartition[]): Promise<void> {
    await this.#membership.revoked(partitions)
    // The broker executes operations in order, so the commit completes before the release.
    this.#commitNow()
    this.#send({ op: 'release', id: RELEASE, sub: this.#sub })
  }

  /**
   * Called after a record is processed. Commits it in at-least-once mode. In at-most-once mode there is nothing to
   * commit, so it only signals progress.
   */
  #onProcessed(): void {
    if (!this.#membership.isAtMostOnce) return this.#commit()
    const now = Date.now()
    if (now - this.#lastProgressAtMs < PROGRESS_INTERVAL_MS) return
    this.#lastProgressAtMs = now
    this.#signalProgress()
  }

  /**
   * Sends a credit message that grants no credit. Its only purpose is to show the broker that the member is still
   * active, either processing records or deliberately paused.
   */
  #signalProgress(): void {
    this.#send({ op: 'credit', sub: this.#sub, records: 0, bytes: 0 })
  }

  #commit(): void {
    if (this.#commitsInFlight === 0) this.#commitNow()
    if (this.#commitsInFlight === 0) this.#onCommitted?.()
  }

  #commitNow(): void {
    const done = this.#membership.takePendingCommit()
    if (done === null) return
    this.#commitsInFlight++
    const { cursor, offsets } = done
    this.#send({ op: COMMIT, id: COMMIT, sub: this.#sub, offsets, ...(cursor === null ? null : { cursor }) })
  }
}
