// Counts the owners of large buffers that were received from the network, and frees a buffer when its last owner
// releases it. The allocator then reuses the pages at once, instead of faulting in new ones until the next garbage
// collection.
//
// Only an adopted buffer is ever freed. Code that uses its bytes after the call that supplied them must either `retain`
// the buffer and `release` it later, or `disown` it. A missing `release` is harmless, because the garbage collector
// still frees the buffer.

import { assert } from './assert.ts'

export interface BufferFreeing {
  /** Smaller buffers are left to the garbage collector. */
  readonly bytesMin: number
  /** Frees a buffer. Its views are unusable afterwards. */
  free(buffer: ArrayBufferLike): void
}

/** A larger buffer around the adopted bytes may be a pool that other data shares. */
const FRAMING_BYTES_MAX = 16
const USE_AFTER_FREE = 'a buffer was used after its last owner had released it'

export class BufferOwners {
  readonly #freeing: BufferFreeing | null
  /** The number of owners of each adopted buffer. It stays 0 once the buffer is freed. */
  readonly #owners = new WeakMap<ArrayBufferLike, { count: number }>()
  #hasAdopted = false

  /** Without `freeing`, all buffers are left to the garbage collector. */
  constructor(freeing: BufferFreeing | null = null) {
    this.#freeing = freeing
  }

  /** Makes the caller the first owner of the buffer of `bytes`. Nothing else may refer to that buffer. */
  adopt(bytes: Uint8Array): void {
    if (this.#freeing === null || bytes.length < this.#freeing.bytesMin) return
    if (bytes.buffer.byteLength > bytes.length + FRAMING_BYTES_MAX) return
    assert(!this.#owners.has(bytes.buffer), 'a buffer was adopted twice')
    this.#owners.set(bytes.buffer, { count: 1 })
    this.#hasAdopted = true
  }

  /** Adds an owner to the buffer of `bytes`. The caller must have received the bytes from a current owner. */
  retain(bytes: Uint8Array): void {
    const owners = this.#ownersOf(bytes)
    if (owners !== undefined) owners.count++
  }

  /**
   * Removes an owner. The buffer is freed in a microtask after the last one, so that bytes lent to a running callback
   * stay valid even if that callback causes their eviction from a cache.
   */
  release(bytes: Uint8Array): void {
    const owners = this.#ownersOf(bytes)
    if (owners === undefined || --owners.count > 0) return
    void Promise.resolve().then(() => this.#freeing!.free(bytes.buffer))
  }

  /** Leaves the buffer of `bytes` to the garbage collector, so that anyone may use it for any length of time. */
  disown(bytes: Uint8Array): void {
    if (this.#ownersOf(bytes) !== undefined) this.#owners.delete(bytes.buffer)
  }

  #ownersOf(bytes: Uint8Array): { count: number } | undefined {
    // Reading `buffer` makes the runtime move a small array out of the heap, so avoid it while nothing can match.
    const owners = this.#hasAdopted ? this.#owners.get(bytes.buffer) : undefined
    assert(owners?.count !== 0, USE_AFTER_FREE)
    return owners
  }
}

/** The buffers that one asynchronous operation has retained. */
export class RetainedBuffers {
  readonly #retained: { readonly owners: BufferOwners; readonly bytes: Uint8Array }[] = []

  add(owners: BufferOwners, bytes: Uint8Array): void {
    owners.retain(bytes)
    this.#retained.push({ owners, bytes })
  }

  releaseAll(): void {
    for (const { owners, bytes } of this.#retained.splice(0)) owners.release(bytes)
  }
}
