// Sends a group member's messages over a WebSocket, and matches the broker's acknowledgements to them.

import { limits } from '../../core/foundation/base/index.ts'
import type { CommitFields } from '../consumer/commit-cursor.ts'
import type { MemberChannel } from '../consumer/group-member.ts'

/** Less than the shortest session, within which the member must reconnect. */
const DRAIN_WAIT_MS = limits.GROUP_SESSION_MS_MIN / 2

export class WebSocketMemberChannel implements MemberChannel {
  readonly commitDelayMs = 0
  readonly #sub: string
  readonly #send: (message: object) => void
  /** The operations that await an acknowledgement, by id. At most one of each kind is in flight. */
  readonly #pending = new Map<string, { resolve: () => void; reject: (error: Error) => void }>()
  #endError: Error | null = null
  /** Set once the broker is stopping. */
  #onDrained: (() => void) | null = null
  #drainTimer: ReturnType<typeof setTimeout> | undefined

  constructor(sub: string, send: (message: object) => void) {
    this.#sub = sub
    this.#send = send
  }

  commit({ cursor, offsets }: CommitFields): Promise<void> {
    return this.#request('commit', { offsets, ...(cursor === null ? null : { cursor }) })
  }

  /** Sends a credit message that grants no credit. */
  signalProgress(): void {
    this.#send({ op: 'credit', sub: this.#sub, records: 0, bytes: 0 })
  }

  release(revocation: number | undefined): void {
    this.#send({ op: 'release', id: 'release', sub: this.#sub, revocation })
  }

  leave(): Promise<void> {
    return this.#request('unsubscribe', {})
  }

  onAcknowledged(id: string): void {
    this.#pending.get(id)?.resolve()
    this.#pending.delete(id)
    if (id === 'commit') this.#onDrained?.()
  }

  /**
   * Calls `onDrained` when no commit is in flight, or after `DRAIN_WAIT_MS`. Such a commit could undo a later one that
   * takes another connection. The callback must end the channel.
   */
  drain(onDrained: () => void): void {
    this.#onDrained = onDrained
    if (this.#pending.has('commit')) this.#drainTimer = setTimeout(onDrained, DRAIN_WAIT_MS)
    else onDrained()
  }

  /** Called when the socket is closed. */
  end(error: Error): void {
    this.#endError = error
    clearTimeout(this.#drainTimer)
    for (const { reject } of this.#pending.values()) reject(error)
    this.#pending.clear()
  }

  #request(op: string, fields: object): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#endError !== null) return reject(this.#endError)
      this.#pending.set(op, { resolve, reject })
      this.#send({ op, id: op, sub: this.#sub, ...fields })
    })
  }
}
