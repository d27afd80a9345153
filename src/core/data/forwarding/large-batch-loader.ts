// Loads large batches from other brokers for the streaming fetches of this one.
//
// A streaming fetch receives only the header of such a batch, because the batch would far exceed its credit. When a
// reader reaches the header, the batch is loaded into a cache that all readers share. Each broker sends one large batch
// at a time, and no reader holds one. The bytes in flight and in memory therefore do not grow with the number of readers.
//
// A load that has started continues without its readers, so the retry of a request that has timed out finds the batch.

import { equalBytes, type TopicId } from '../../foundation/base/index.ts'
import type { TimerHandle, Timers } from '../../foundation/timers/index.ts'
import { BATCH_HEADER_BYTES, batchBytesOf, lastOffsetOf } from '../../storage/record/index.ts'
import type { PeerDataTransport } from './peer-data-transport.ts'

const LOAD_TIMEOUT_MS = 60_000
/** The pause after a failed load, because its readers may ask again at once. */
const RETRY_INTERVAL_MS = 50
const CACHED_MS = 10_000

/** Identifies a batch. The header has its offsets, its leader epoch and its checksums. */
export interface LargeBatchName {
  readonly topicId: TopicId
  readonly partition: number
  readonly header: Uint8Array
}

/** `isLoaded` is false if the broker is unavailable or no longer has the batch. */
type LoadListener = (isLoaded: boolean) => void

interface Load {
  readonly name: LargeBatchName
  readonly listeners: Set<LoadListener>
}

export class LargeBatchLoader {
  readonly #peers: PeerDataTransport
  readonly #timers: Timers
  /** The loads from each broker, by the key of their batch. The first one is in progress. */
  readonly #queues = new Map<number, Map<string, Load>>()
  /** Oldest first. It exceeds its limit only if it has a single batch. */
  readonly #cache = new Map<string, { readonly batch: Uint8Array; readonly expiry: TimerHandle }>()
  readonly #cacheBytesMax: number
  #cachedBytes = 0

  constructor(peers: PeerDataTransport, timers: Timers, cacheBytesMax: number) {
    this.#cacheBytesMax = cacheBytesMax
    this.#peers = peers
    this.#timers = timers
  }

  /** Returns the batch if it is in the cache. The caller must not change or keep it. */
  find(name: LargeBatchName): Uint8Array | null {
    return this.#cache.get(keyOf(name))?.batch ?? null
  }

  /** Loads a batch from a broker, and calls `listener` later. Returns a function that removes the listener. */
  load(from: number, name: LargeBatchName, listener: LoadListener): () => void {
    const key = keyOf(name)
    const queue = this.#queues.get(from) ?? new Map<string, Load>()
    const load = queue.get(key) ?? { name, listeners: new Set<LoadListener>() }
    load.listeners.add(listener)
    queue.set(key, load)
    if (!this.#queues.has(from)) void this.#drain(from, queue)
    return () => void load.listeners.delete(listener)
  }

  async #drain(from: number, queue: Map<string, Load>): Promise<void> {
    this.#queues.set(from, queue)
    for (const [key, { name, listeners }] of queue) {
      if (listeners.size > 0) {
        const batch = await this.#request(from, name)
        if (batch !== null) this.#store(key, batch)
        else await new Promise<void>((expire) => this.#after(RETRY_INTERVAL_MS, expire))
      }
      queue.delete(key)
      for (const listener of listeners) listener(this.#cache.has(key))
    }
    this.#queues.delete(from)
  }

  /** Opens a fetch with credit for one batch. Resolves to null unless it returns the named one. */
  async #request(from: number, { topicId, partition, header }: LargeBatchName): Promise<Uint8Array | null> {
    const peers = this.#peers
    if (!peers.isUp(from)) return null
    const { promise, resolve } = Promise.withResolvers<Uint8Array | null>()
    const offset = lastOffsetOf(header, 0)
    const id = peers.registerRequest(from, {
      onResponse(item, bytes) {
        if (item.kind === 'batches') resolve(bytes)
        else if (item.kind !== 'placed' || item.highWatermark <= offset) resolve(null)
      },
      onLost: () => resolve(null),
    })
    peers.send(from, {
      kind: 'open',
      id,
      topicId,
      partition,
      start: { kind: 'cursor', entries: [{ topicId, partition, offset, epoch: null }] },
      until: null,
      clamp: false,
      creditBytes: 1,
      // The fetch that received the header has already applied its reader's isolation level and choice of replica.
      isNearest: true,
      isUncommitted: true,
      takesLargeBatches: true,
    })
    const bytes = await this.#timers.within(LOAD_TIMEOUT_MS, promise)
    peers.forget(id)
    peers.send(from, { kind: 'end', id })
    const batch = bytes?.subarray(0, batchBytesOf(header, 0))
    if (batch?.length !== batchBytesOf(header, 0)) return null
    return equalBytes(batch.subarray(0, BATCH_HEADER_BYTES), header) ? batch : null
  }

  #store(key: string, batch: Uint8Array): void {
    this.#evict(key)
    for (const oldest of this.#cache.keys()) {
      if (this.#cachedBytes + batch.length <= this.#cacheBytesMax) break
      this.#evict(oldest)
    }
    this.#cache.set(key, { batch, expiry: this.#after(CACHED_MS, this.#evict.bind(this, key)) })
    this.#cachedBytes += batch.length
  }

  #evict(key: string): void {
    const entry = this.#cache.get(key)
    if (entry === undefined) return
    this.#timers.cancel(entry.expiry)
    this.#cache.delete(key)
    this.#cachedBytes -= entry.batch.length
  }

  #after(ms: number, expire: () => void): TimerHandle {
    return this.#timers.at(this.#timers.nowMs() + ms, { expire })
  }
}

function keyOf({ topicId, partition, header }: LargeBatchName): string {
  return `${topicId} ${partition} ${header.toHex()}`
}
