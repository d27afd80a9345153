// The pair of lanes between this broker and another. It is up while both stand. When one is lost the other is closed, too, so that nothing
// comes that its sender has given up; a lane that comes anew says that the other side has lost the one before it.

import type { Lane, Peer } from '../../core/ports/index.ts'
import { CloseCode } from './refused.ts'
import { FRESH_MS, type PeerSocket } from './socket.ts'

/** A copy that is started again and again is another process each time. */
const RIVALS_MAX = 64

export class Link {
  readonly peer: Peer
  /** The process that runs on the folder; null where it does not tell. */
  readonly processId: string | null
  readonly #lanes = new Map<Lane, PeerSocket>()
  /** When each of the latest other processes first came with this folder. */
  readonly #rivals = new Map<string, number>()

  constructor(peer: Peer, processId: string | null) {
    this.peer = peer
    this.processId = processId
  }

  get isUp(): boolean {
    return this.#lanes.size === 2
  }

  get isEmpty(): boolean {
    return this.#lanes.size === 0
  }

  /** Whether the link is up and has received data recently. A host that loses power leaves its connections open. */
  isAlive(nowMs: number): boolean {
    return this.isUp && [...this.#lanes.values()].some(({ heardAtMs }) => nowMs - heardAtMs < FRESH_MS)
  }

  lane(lane: Lane): PeerSocket | undefined {
    return this.#lanes.get(lane)
  }

  /**
   * Tells a restart from a second process on a copy of the folder. A machine that loses its power closes no connection, so a link that was
   * heard a moment ago may be dead. `heir`: the caller is the linked process, or that one has fallen silent. `twin`: the linked process
   * was still heard `FRESH_MS` after the caller first came, so both run. `unsure`: it is too early to tell, and the caller asks again.
   */
  judge(processId: string | undefined, nowMs: number): 'heir' | 'unsure' | 'twin' {
    if (this.processId === null || processId === undefined || this.processId === processId) return 'heir'
    const heardAtMs = Math.max(...Array.from(this.#lanes.values(), (lane) => lane.heardAtMs))
    if (nowMs - heardAtMs >= FRESH_MS) return 'heir'
    const sinceMs = this.#rivals.get(processId) ?? nowMs
    this.#rivals.set(processId, sinceMs)
    if (this.#rivals.size > RIVALS_MAX) this.#rivals.delete(this.#rivals.keys().next().value!)
    return heardAtMs - sinceMs >= FRESH_MS ? 'twin' : 'unsure'
  }

  put(lane: Lane, socket: PeerSocket): void {
    const before = this.#lanes.get(lane)
    this.#lanes.set(lane, socket)
    before?.close({ code: CloseCode.replaced, reason: 'replaced by a newer connection' })
  }

  /** Whether it was a lane of this link, and not one replaced before. */
  remove(socket: PeerSocket): boolean {
    for (const [lane, known] of this.#lanes) if (known === socket) return this.#lanes.delete(lane)
    return false
  }

  close(reason: string): void {
    for (const socket of [...this.#lanes.values()]) socket.close({ code: CloseCode.restart, reason })
  }
}
