// The two channels (`control` and `bulk`) between this broker and one peer. The link is up while both are connected. If
// one is lost, the other is closed too, so that no message arrives after its sender has treated it as lost. A new
// connection for an existing channel means that the peer has lost the old one.

import type { PeerChannelName, Peer } from '../../core/foundation/ports/index.ts'
import { PeerCloseCode } from './close-reason.ts'
import { LIVENESS_WINDOW_MS, type PeerSocket } from './socket.ts'

/**
 * Maximum number of processes to track that claim the same data directory as the peer. A duplicate broker gets a new
 * process id each time it restarts.
 */
const COMPETING_PROCESSES_MAX = 64

export class PeerLink {
  readonly peer: Peer
  /** Id of the peer's process, or null if the peer's version does not send one. */
  readonly processId: string | null
  /** The origin of the address that the peer has named in its handshake. The cluster metadata has the same address. */
  advertisedOrigin: string | null = null
  readonly #channels = new Map<PeerChannelName, PeerSocket>()
  /**
   * Recent processes that claim the same data directory as the peer. Maps each process id to the time at which that
   * process first connected.
   */
  readonly #competingProcesses = new Map<string, number>()

  constructor(peer: Peer, processId: string | null) {
    this.peer = peer
    this.processId = processId
  }

  get isUp(): boolean {
    return this.#channels.size === 2
  }

  get isEmpty(): boolean {
    return this.#channels.size === 0
  }

  /** Whether the link is up and has received data recently. A host that loses power leaves its connections open. */
  isAlive(nowMs: number): boolean {
    return (
      this.isUp &&
      [...this.#channels.values()].some(({ lastReceivedAtMs }) => nowMs - lastReceivedAtMs < LIVENESS_WINDOW_MS)
    )
  }

  channel(channel: PeerChannelName): PeerSocket | undefined {
    return this.#channels.get(channel)
  }

  /**
   * Distinguishes a restarted peer from a second process on a copy of its data directory. A host that loses power does
   * not close its connections, so a recently active link may be dead. The result is one of:
   * - `heir`: the caller is the linked process, or the linked process has gone silent.
   * - `twin`: the linked process was still sending `LIVENESS_WINDOW_MS` after the caller first connected, so both are
   *   running.
   * - `unsure`: it is too early to decide, and the caller must retry.
   */
  classifyProcess(processId: string | undefined, nowMs: number): 'heir' | 'unsure' | 'twin' {
    if (this.processId === null || processId === undefined || this.processId === processId) return 'heir'
    const lastReceivedAtMs = Math.max(...Array.from(this.#channels.values(), (channel) => channel.lastReceivedAtMs))
    if (nowMs - lastReceivedAtMs >= LIVENESS_WINDOW_MS) return 'heir'
    const sinceMs = this.#competingProcesses.get(processId) ?? nowMs
    this.#competingProcesses.set(processId, sinceMs)
    if (this.#competingProcesses.size > COMPETING_PROCESSES_MAX)
      this.#competingProcesses.delete(this.#competingProcesses.keys().next().value!)
    return lastReceivedAtMs - sinceMs >= LIVENESS_WINDOW_MS ? 'twin' : 'unsure'
  }

  put(channel: PeerChannelName, socket: PeerSocket): void {
    const before = this.#channels.get(channel)
    this.#channels.set(channel, socket)
    before?.close({ code: PeerCloseCode.replaced, reason: 'replaced by a newer connection' })
  }

  /**
   * Removes a socket from the link. Returns false if it is not a current channel, for example because it was replaced.
   */
  remove(socket: PeerSocket): boolean {
    for (const [channel, known] of this.#channels) if (known === socket) return this.#channels.delete(channel)
    return false
  }

  close(reason: string): void {
    for (const socket of [...this.#channels.values()]) socket.close({ code: PeerCloseCode.restart, reason })
  }
}
