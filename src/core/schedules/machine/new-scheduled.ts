// Records that are scheduled together, in their stored form (scheduled-record.ts) one behind the other, so that thousands of them are no
// objects. They come in parts, each of which becomes a batch of the log: a record that is due is read with all of its batch, so batches are
// small. Whoever makes the records adds them; from then on nothing changes.

export const NO_DELAY = -1

const PART_BYTES_MIN = 256
const PART_BYTES_MAX = 32 * 1024
/** A first part grows up to this by itself, so that a request of a few records holds little. */
const GROWN_BYTES_MAX = 4 * 1024
/** 4 MiB. */
const SPARE_PARTS_MAX = 128
const NO_BYTES = new Uint8Array(0)

/** Memory of parts that are in the log, for the next ones: fresh memory costs more than writing records into it. */
export class SpareParts {
  readonly #idle: Uint8Array[] = []

  /** Holds whatever was written to it before. */
  take(): Uint8Array {
    return this.#idle.pop() ?? new Uint8Array(PART_BYTES_MAX)
  }

  give(bytes: Uint8Array): void {
    if (bytes.length === PART_BYTES_MAX && this.#idle.length < SPARE_PARTS_MAX) this.#idle.push(bytes)
  }
}

export class NewScheduled {
  readonly parts: ScheduledPart[] = []
  count = 0
  bytes = 0
  readonly #spare: SpareParts

  constructor(spare = new SpareParts()) {
    this.#spare = spare
  }

  /** The part that has room for a record of up to `bytesMax`, to be written at its end and then added. */
  partFor(bytesMax: number): ScheduledPart {
    const last = this.parts.at(-1)
    if (last !== undefined) {
      const bytes = last.end + bytesMax
      if (bytes > last.bytes.length && bytes <= PART_BYTES_MAX)
        last.moveTo(this.#memoryFor(bytes, 4 * last.bytes.length))
      if (bytes <= last.bytes.length) return last
    }
    const part = new ScheduledPart(this.#memoryFor(bytesMax, last === undefined ? PART_BYTES_MIN : PART_BYTES_MAX))
    this.parts.push(part)
    return part
  }

  /** The record that was written at the end of the last part. `delayMs`: see `ScheduledPart.delays`. */
  add(bytes: number, id: string | null, dueMs: number, delayMs: number): void {
    this.parts.at(-1)!.add(bytes, id, dueMs, delayMs)
    this.bytes += bytes
    this.count++
  }

  /** All of them are in the log. Their ids and times stay, and their bytes go to other records. */
  release(): void {
    for (const part of this.parts) this.#spare.give(part.release())
  }

  #memoryFor(bytesMin: number, bytesWanted: number): Uint8Array {
    const bytes = Math.max(bytesMin, bytesWanted)
    return bytes <= GROWN_BYTES_MAX || bytesMin > PART_BYTES_MAX ? new Uint8Array(bytes) : this.#spare.take()
  }
}

export class ScheduledPart {
  bytes: Uint8Array
  /** Behind the last record. */
  end = 0
  /** As their senders have named them; null: it is known by its place alone. */
  readonly ids: (string | null)[] = []
  readonly dueTimes: number[] = []
  /** Due so long after their coordinator has them, by the clock there; `NO_DELAY`: at the time that is given. */
  readonly delays: number[] = []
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

  /** A copy of the stored form. */
  stored(i: number): Uint8Array {
    return this.bytes.slice(this.startOf(i), this.endOf(i))
  }

  add(bytes: number, id: string | null, dueMs: number, delayMs: number): void {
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

  /** Gives up its memory, so that it cannot show what others write there. */
  release(): Uint8Array {
    const { bytes } = this
    this.bytes = NO_BYTES
    return bytes
  }
}
