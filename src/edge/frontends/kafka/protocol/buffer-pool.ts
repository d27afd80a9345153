// Reuses the large buffers of requests and responses. A new buffer costs more than filling it, because each of its pages
// faults.

/** The allocator reuses the memory of smaller buffers itself. */
const POOLED_BYTES_MIN = 32 * 1024
const POOLED_BYTES_MAX = 2 << 20
const IDLE_BYTES_MAX = 12 << 20

/** The idle buffers, with the most recently used last. They have `idleBytes` in total. */
const idle: Uint8Array[] = []
let idleBytes = 0
/** The buffer behind each view that is in use. */
const lent = new WeakMap<Uint8Array, Uint8Array>()

/** Returns `length` bytes with arbitrary contents. Recycling them is optional. */
export function takeBuffer(length: number): Uint8Array {
  if (length < POOLED_BYTES_MIN || length > POOLED_BYTES_MAX) return new Uint8Array(length)
  const capacity = Math.ceil(length / POOLED_BYTES_MIN) * POOLED_BYTES_MIN
  const index = idle.findLastIndex((one) => one.length === capacity)
  if (index < 0) return lend(new Uint8Array(capacity), length)
  idleBytes -= capacity
  return lend(idle.splice(index, 1)[0], length)
}

/** Returns the first bytes of a view, which from then on are recycled in its place. */
export function shortenBuffer(view: Uint8Array, length: number): Uint8Array {
  const buffer = lent.get(view)
  lent.delete(view)
  return buffer === undefined ? view.subarray(0, length) : lend(buffer, length)
}

/** Leaves a view to the garbage collector, so that it can have several users. Recycling it then has no effect. */
export function detachBuffer(view: Uint8Array): void {
  lent.delete(view)
}

/** Takes back a view of which no part is in use any more. It ignores any view that this module has not returned. */
export function recycleBuffer(view: Uint8Array): void {
  const buffer = lent.get(view)
  if (buffer === undefined) return
  lent.delete(view)
  idle.push(buffer)
  idleBytes += buffer.length
  while (idleBytes > IDLE_BYTES_MAX) idleBytes -= idle.shift()!.length
}

function lend(buffer: Uint8Array, length: number): Uint8Array {
  const view = buffer.subarray(0, length)
  lent.set(view, buffer)
  return view
}
