// Sends a group member's messages over a WebSocket, and matches the broker's acknowledgements to them.

import type { MemberChannel } from '../consumer/group-member.ts'
import type { PendingCommit } from '../consumer/membership.ts'

export class WebSocketMemberChannel implements MemberChannel {
  readonly commitDelayMs = 0
  readonly #sub: string
  readonly #send: (message: object) => void
  /** The operations that await an acknowledgement, by id. At most one of each kind is in flight. */
  readonly #pending = new Map<string, { resolve: () => void; reject: (error: Error) => void }>()
  #endError: Error | null = null
  /** Set once the broker is stopping. */
  #onDrained: (() => void) | null = null

  constructor(sub: string, send: (message: object) => void) {
    this.#sub = sub
    this.#send = send
  }

  commit({ cursor, offsets }: PendingCommit): Promise<void> {
    return this.#request('commit', { offsets, ...(cursor === null ? null : { cursor }) })
  }

  /** Sends a credit message that grants no credit. */
  signalProgress(): void {
    this.#send({ op: 'credit', sub: this.#sub, records: 0, bytes: 0 })
  }

  release(): void {
    this.#send({ op: 'release', id: 'release', sub: this.#sub })
  }

  leave(): Promise<void> {
    return this.#request('unsubscribe', {})
  }

  onAcknowledged(id: string): void {
    this.#pending.get(id)?.resolve()
    this.#pending.delete(id)
    if (id === 'commit') this.#onDrained?.()
  }

  /** Calls `onDrained` when no commit is in flight. Such a commit could undo a later one that takes another connection. */
  drain(onDrained: () => void): void {
    this.#onDrained = onDrained
    if (!this.#pending.has('commit')) onDrained()
  }

  /** Called when the socket is closed. */
  end(error: Error): void {
    this.#endError = error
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
