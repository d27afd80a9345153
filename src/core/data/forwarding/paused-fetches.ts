// Keeps the streaming fetches of pages and polls open between requests, so that a backlog crosses the network once.
//
// A paused fetch holds its unread batches, and receives those for which the leader still has credit. It never answers a
// request by itself. The next request opens its own fetch and names the paused one, and the leader decides whether those
// batches are still valid. A paused fetch may therefore end at any time, which only costs a second transfer.

import { limits } from '../../foundation/base/index.ts'
import type { TimerHandle, TimerListener, Timers } from '../../foundation/timers/index.ts'
import type { RemoteFetchBuffer } from './fetch-buffer.ts'
import type { PeerResponseItem } from './message.ts'
import type { PeerDataTransport, PeerResponseListener } from './peer-data-transport.ts'
import type { RemoteReadBuffer, RemoteReadMemory } from './remote-read-memory.ts'

const PAUSE_MS_MAX = 10_000
const PAUSED_FETCHES_MAX = 2_048
/** Bounds the search for a fetch, and the memory that readers who never return can leave in one partition. */
const FETCHES_PER_KEY_MAX = 16
/** Paused fetches end before this share of the memory, or of the fetches that a leader allows, is in use. */
const SHARE_MAX = 1 / 2

/** The state that passes from the fetch of one request to that of the next. See the fields of `RemoteFetch`. */
export interface FetchStream {
  /** Equal for fetches that would receive the same batches from the same broker, for the same group if any. */
  readonly key: string
  readonly leader: number
  readonly id: number
  readonly seekGeneration: number
  readonly startOffset: number
  readonly pausedAtOffset: number
  readonly windowBytes: number
  readBytes: number
  /** The credit that is due to the leader. It is granted only if another request follows, and there is room. */
  grantBytes: number
  readonly buffer: RemoteFetchBuffer
  streamOffset: number
}

interface PausedFetchContext {
  readonly peers: PeerDataTransport
  readonly timers: Timers
  readonly memory: RemoteReadMemory
}

export class PausedFetches {
  readonly #context: PausedFetchContext
  /** Oldest first, as are the lists of `#byKey`. */
  readonly #all = new Set<PausedFetch>()
  readonly #byKey = new Map<string, PausedFetch[]>()

  constructor(context: PausedFetchContext) {
    this.#context = context
  }

  add(stream: FetchStream): void {
    const paused = new PausedFetch(this.#context, this, stream)
    const others = this.#byKey.get(stream.key) ?? []
    this.#all.add(paused)
    this.#byKey.set(stream.key, [...others, paused])
    if (others.length >= FETCHES_PER_KEY_MAX) others[0].shed()
    this.giveWay(0)
  }

  /**
   * Takes a fetch that has reached `offset`, or the log start if that is null, and whose window is at least `windowBytes`.
   * The caller must resume or shed it.
   */
  take(key: string, offset: number | null, windowBytes: number): PausedFetch | null {
    const offsetIn = ({ stream }: PausedFetch): number => offset ?? stream.startOffset
    const usable = this.#byKey
      .get(key)
      ?.filter((one) => one.covers(offsetIn(one)) && one.stream.windowBytes >= windowBytes)
    // A fetch that has paused elsewhere may belong to a slower reader, which would lose its batches.
    const found = usable?.findLast((one) => one.stream.pausedAtOffset === offsetIn(one)) ?? usable?.at(-1)
    if (found !== undefined) this.remove(found)
    return found ?? null
  }

  remove(paused: PausedFetch): void {
    if (!this.#all.delete(paused)) return
    const { key } = paused.stream
    const others = this.#byKey.get(key)!.filter((one) => one !== paused)
    if (others.length === 0) this.#byKey.delete(key)
    else this.#byKey.set(key, others)
  }

  /** Ends the oldest paused fetches as far as necessary to leave room for active ones, and for `bytes` more. */
  giveWay(bytes: number): void {
    const { memory } = this.#context
    const countMax = Math.min(PAUSED_FETCHES_MAX, SHARE_MAX * limits.PLACE_READS_MAX - memory.fetchCount)
    for (const oldest of this.#all) {
      if (this.#all.size <= countMax && memory.usedBytes + bytes <= SHARE_MAX * memory.limitBytes) return
      oldest.shed()
    }
  }
}

export class PausedFetch implements PeerResponseListener, RemoteReadBuffer, TimerListener {
  readonly stream: FetchStream
  readonly #context: PausedFetchContext
  readonly #owner: PausedFetches
  readonly #expiry: TimerHandle
  #hasEnded = false

  constructor(context: PausedFetchContext, owner: PausedFetches, stream: FetchStream) {
    this.#context = context
    this.#owner = owner
    this.stream = stream
    this.#expiry = context.timers.at(context.timers.nowMs() + PAUSE_MS_MAX, this)
    context.peers.registerRequest(stream.leader, this, stream.id)
    this.#countMemory()
  }

  /** Whether the batch at `offset` is buffered, or is the next to arrive. */
  covers(offset: number): boolean {
    const { buffer, streamOffset } = this.stream
    return (buffer.fromOffset ?? streamOffset) <= offset && offset <= streamOffset
  }

  /** Gives up the stream to a fetch at `offset`. Returns null unless it has all batches from there to `resumedAt`. */
  resume(offset: number, resumedAt: number): FetchStream | null {
    if (this.#hasEnded || !this.covers(offset) || resumedAt !== this.stream.streamOffset) return null
    this.#end()
    return this.stream
  }

  onResponse(item: PeerResponseItem, bytes: Uint8Array): void {
    const { stream } = this
    if (item.kind === 'stopped') return this.shed()
    if (item.kind !== 'batches' || item.turn !== stream.seekGeneration || item.fromOffset !== stream.streamOffset)
      return
    this.#owner.giveWay(bytes.length)
    if (this.#hasEnded || !this.#context.memory.makeRoom(this, bytes.length)) return this.shed()
    if (!stream.buffer.add(bytes, item.fromOffset, item.nextOffset, item.isHeaderOnly === true)) return
    stream.streamOffset = item.nextOffset
    this.#countMemory()
  }

  onLost(): void {
    this.shed()
  }

  expire(): void {
    this.shed()
  }

  /** Ends the fetch and drops its batches, unless it has been resumed. */
  shed(): void {
    if (this.#hasEnded) return
    this.#end()
    this.stream.buffer.clear()
    this.#context.peers.send(this.stream.leader, { kind: 'end', id: this.stream.id })
  }

  #countMemory(): void {
    this.stream.buffer.releaseMessages()
    this.#context.memory.resize(this, this.stream.buffer.heldBytes)
  }

  #end(): void {
    const { peers, timers, memory } = this.#context
    this.#hasEnded = true
    this.#owner.remove(this)
    timers.cancel(this.#expiry)
    peers.forget(this.stream.id)
    memory.resize(this, 0)
  }
}
