// Reuses the buffers of acknowledged batches. The runtime returns large unused buffers to the operating system.
// Allocating a new buffer therefore costs a page fault for every 4 KiB, and it also makes the next garbage collection
// run sooner.

const POOLED_BYTES_MIN = 64 * 1024
/** Capacities are rounded up to a multiple of this, so that full batches of slightly different sizes share buffers. */
const CAPACITY_STEP_BYTES = 8 * 1024
const IDLE_BUFFERS_MAX = 8

export class BatchBufferPool {
  readonly #idle: ArrayBufferLike[] = []

  /** Returns an array of the given length. Its contents are arbitrary. */
  take(bytes: number): Uint8Array {
    if (bytes < POOLED_BYTES_MIN) return new Uint8Array(bytes)
    const index = this.#idle.findLastIndex(({ byteLength }) => byteLength >= bytes && byteLength <= bytes * 1.25)
    if (index >= 0) return new Uint8Array(this.#idle.splice(index, 1)[0], 0, bytes)
    return new Uint8Array(new ArrayBuffer(Math.ceil(bytes / CAPACITY_STEP_BYTES) * CAPACITY_STEP_BYTES), 0, bytes)
  }

  /** Makes the buffer of `batch` available for reuse. The caller must not read its contents afterwards. */
  release(batch: Uint8Array): void {
    if (batch.length < POOLED_BYTES_MIN) return
    if (this.#idle.push(batch.buffer) > IDLE_BUFFERS_MAX) this.#idle.shift()
  }
}
