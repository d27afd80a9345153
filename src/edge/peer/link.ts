// The two channels (`control` and `bulk`) between this broker and one peer. The link is up while both are connected. If
// one is lost, the other is closed too, so that no message arrives after its sender has treated it as lost. A new
// connection for an existing channel means that the peer has lost the old one.

import type { Lane, Peer } from '../../core/ports/index.ts'
import { CloseCode } from './refused.ts'
import { FRESH_MS, type PeerSocket } from './socket.ts'

/**
 * Maximum number of competing processes to remember. A duplicate broker gets a new process id each time it restarts.
 */
const RIVALS_MAX = 64

export class Link {
  readonly peer: Peer
  /** Id of the peer's process, or null if the peer's version does not send one. */
  readonly processId: string | null
  readonly #lanes = new Map<Lane, PeerSocket>()
  /** Time of the first connection from each recent process that claims the same data directory, keyed by process id. */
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
   * Distinguishes a restarted peer from a second process on a copy of its data directory. A host that loses power does
   * not close its connections, so a recently active link may be dead. The result is one of:
   * - `heir`: the caller is the linked process, or the linked process has gone silent.
   * - `twin`: the linked process was still sending `LIVENESS_WINDOW_MS` after the caller first connected, so both are
   *   running.
   * - `unsure`: it is too early to decide, and the caller must retry.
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

  /**
   * Removes a socket from the link. Returns false if it is not a current channel, for example because it was replaced.
   */
  remove(socket: PeerSocket): boolean {
    for (const [lane, known] of this.#lanes) if (known === socket) return this.#lanes.delete(lane)
    return false
  }

  close(reason: string): void {
    for (const socket of [...this.#lanes.values()]) socket.close({ code: CloseCode.restart, reason })
  }
}
