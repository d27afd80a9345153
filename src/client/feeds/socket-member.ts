// The group protocol over a WebSocket: assignments, revocations and commits. One commit is in flight at a time, and
// each covers all records processed since the previous one. When the consumer closes, the member commits the remainder
// and leaves.

import type { Inbox } from '../consumer/inbox.ts'
import type { GroupPartition, Membership } from '../consumer/membership.ts'

export type MemberMessage =
  { op: 'assigned'; partitions: GroupPartition[] } | { op: 'revoked'; partitions: GroupPartition[] }

const COMMIT = 'commit'
const RELEASE = 'release'
const LEAVE = 'leave'
/** Interval between progress signals to the broker, if no commits are being sent. */
const WORKING_EVERY_MS = 2_000

/** Sends and handles the group protocol messages on a member's WebSocket. */
export class SocketMember {
  readonly #membership: Membership
  readonly #sub: string
  readonly #say: (message: object) => void
  #commitsUnderWay = 0
  #onCommitted: (() => void) | null = null
  #onLeft: (() => void) | null = null
  #saidAtMs = 0

  constructor(membership: Membership, sub: string, say: (message: object) => void) {
    this.#membership = membership
    this.#sub = sub
    this.#say = say
    membership.onDone = () => this.#dealtWith()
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

  heard(message: MemberMessage): void {
    if (message.op === 'assigned') this.#membership.assigned(message.partitions)
    else void this.#letGo(message.partitions)
  }

  /** Handles the acknowledgement of an operation. An acknowledged commit allows the next one to be sent. */
  answered(id: string): void {
    if (id === LEAVE) {
      this.#membership.isJoined = false
      this.#onLeft?.()
    }
    if (id !== COMMIT) return
    this.#commitsUnderWay--
    this.#commit()
  }

  /** Handles a position update from the broker, which may have skipped filtered records after the processed ones. */
  passed(cursor: string, { isPaused, isIdle }: Inbox): void {
    if (isPaused) this.#sayWorking()
    else if (isIdle) this.#membership.passed(cursor)
  }

  /** Commits all processed records and leaves the group. Resolves when the broker has acknowledged both. */
  async leave(): Promise<void> {
    this.#commit()
    if (this.#commitsUnderWay > 0) await new Promise<void>((resolve) => (this.#onCommitted = resolve))
    const left = new Promise<void>((resolve) => (this.#onLeft = resolve))
    this.#say({ op: 'unsubscribe', id: LEAVE, sub: this.#sub })
    await left
  }

  /** Called when the connection is closed. */
  end(): void {
    this.#membership.onDone = null
    this.#membership.lost()
  }

  async #letGo(partitions: readonly GroupPartition[]): Promise<void> {
    await this.#membership.revoked(partitions)
    // The broker executes operations in order, so the commit completes before the release.
    this.#commitNow()
    this.#say({ op: 'release', id: RELEASE, sub: this.#sub })
  }

  /**
   * Called after a record is processed. Commits it in at-least-once mode. In at-most-once mode there is nothing to
   * commit, so it only signals progress.
   */
  #dealtWith(): void {
    if (!this.#membership.isAtMostOnce) return this.#commit()
    const now = Date.now()
    if (now - this.#saidAtMs < WORKING_EVERY_MS) return
    this.#saidAtMs = now
    this.#sayWorking()
  }

  /** Sends zero credit to signal that the member is processing records or deliberately paused. */
  #sayWorking(): void {
    this.#say({ op: 'credit', sub: this.#sub, records: 0, bytes: 0 })
  }

  #commit(): void {
    if (this.#commitsUnderWay === 0) this.#commitNow()
    if (this.#commitsUnderWay === 0) this.#onCommitted?.()
  }

  #commitNow(): void {
    const done = this.#membership.takeDone()
    if (done === null) return
    this.#commitsUnderWay++
    const { cursor, offsets } = done
    this.#say({ op: COMMIT, id: COMMIT, sub: this.#sub, offsets, ...(cursor === null ? null : { cursor }) })
  }
}
