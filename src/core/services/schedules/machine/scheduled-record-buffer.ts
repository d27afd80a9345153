// Buffers the scheduled records of one request contiguously in their stored format (scheduled-record.ts), which avoids
// an object per record. The buffer is split into parts that each become one log batch. Parts are small, because reading
// a due record reads its entire batch. Records are immutable once added.

export const NO_DELAY = -1

/** The debounce settings of a record (debounce.ts). */
export interface Debounce {
  readonly id: string
  /** The latest delivery time of this record and of any record that replaces it, in Unix milliseconds. */
  readonly deadline: number
}

const PART_BYTES_MIN = 256
const PART_BYTES_MAX = 32 * 1024
/** The first chunk of a request starts small and grows up to this size, so that small requests use little memory. */
const GROWN_BYTES_MAX = 4 * 1024
/** Maximum number of pooled buffers, 4 MiB in total. */
const SPARE_PARTS_MAX = 128
const NO_BYTES = new Uint8Array(0)

/** A pool of part buffers, reused because allocating memory costs more than writing the records. */
export class ScheduledRecordBufferPool {
  readonly #idle: Uint8Array[] = []

  /** Returns a buffer, which may still contain old data. */
  take(): Uint8Array {
    return this.#idle.pop() ?? new Uint8Array(PART_BYTES_MAX)
  }

  give(bytes: Uint8Array): void {
    if (bytes.length === PART_BYTES_MAX && this.#idle.length < SPARE_PARTS_MAX) this.#idle.push(bytes)
  }
}

export class ScheduledRecordBuffer {
  readonly parts: ScheduledRecordChunk[] = []
  count = 0
  bytes = 0
  readonly #spare: ScheduledRecordBufferPool

  constructor(spare = new ScheduledRecordBufferPool()) {
    this.#spare = spare
  }

  /**
   * Returns a chunk with at least `bytesMax` free bytes. The caller appends a record to the chunk and then calls `add`.
   */
  partFor(bytesMax: number): ScheduledRecordChunk {
    const last = this.parts.at(-1)
    if (last !== undefined) {
      const bytes = last.end + bytesMax
      if (bytes > last.bytes.length && bytes <= PART_BYTES_MAX)
        last.moveTo(this.#memoryFor(bytes, 4 * last.bytes.length))
      if (bytes <= last.bytes.length) return last
    }
    const part = new ScheduledRecordChunk(
      this.#memoryFor(bytesMax, last === undefined ? PART_BYTES_MIN : PART_BYTES_MAX),
    )
    this.parts.push(part)
    return part
  }

  /**
   * Registers the record that was just written at the end of the last chunk. `delayMs` is measured from the time at
   * which the record arrives at the coordinator. If it is `NO_DELAY`, the absolute time `dueMs` applies.
   */
  add(bytes: number, id: string | null, dueMs: number, delayMs: number, debounce?: Debounce): void {
    this.parts.at(-1)!.add(bytes, id, dueMs, delayMs, debounce)
    this.bytes += bytes
    this.count++
  }

  /** Returns the buffers to the pool once all records are in the log. Their ids and due times remain available. */
  release(): void {
    for (const part of this.parts) this.#spare.give(part.release())
  }

  #memoryFor(bytesMin: number, bytesWanted: number): Uint8Array {
    const bytes = Math.max(bytesMin, bytesWanted)
    return bytes <= GROWN_BYTES_MAX || bytesMin > PART_BYTES_MAX ? new Uint8Array(bytes) : this.#spare.take()
  }
}

export class ScheduledRecordChunk {
  bytes: Uint8Array
  /** The byte position after the last record. */
  end = 0
  /** The client-assigned id of each record, or null if it is identified only by its position. */
  readonly ids: (string | null)[] = []
  readonly dueTimes: number[] = []
  /**
   * The delay of each record. It starts when the record arrives at the coordinator, and is measured with the
   * coordinator's clock. `NO_DELAY` means that the absolute due time applies.
   */
  readonly delays: number[] = []
  /** The debounce settings by record index, or null if no record is debounced. */
  debounces: Map<number, Debounce> | null = null
  readonly #ends: number[] = []

  constructor(bytes: Uint8Array) {
    this.bytes = bytes
  }

  get count(): number {
    return this.#ends.length
  }

  startOf(i: number): number {
    return i === 0 ? 0 : this.#ends[i - 1]
  }

  endOf(i: number): number {
    return this.#ends[i]
  }

  /** Returns a copy of a record in its stored format. */
  stored(i: number): Uint8Array {
    return this.bytes.slice(this.startOf(i), this.endOf(i))
  }

  add(bytes: number, id: string | null, dueMs: number, delayMs: number, debounce?: Debounce): void {
    if (debounce !== undefined) (this.debounces ??= new Map()).set(this.count, debounce)
    this.end += bytes
    this.#ends.push(this.end)
    this.ids.push(id)
    this.dueTimes.push(dueMs)
    this.delays.push(delayMs)
  }

  moveTo(wider: Uint8Array): void {
    wider.set(this.bytes.subarray(0, this.end))
    this.bytes = wider
  }

  /** Detaches the buffer and returns it. The buffer will be reused, so this chunk must not keep a reference to it. */
  release(): Uint8Array {
    const { bytes } = this
    this.bytes = NO_BYTES
    return bytes
  }
}
