// Keeps recently converted ranges for a moment, so that consumers at the same offset share one conversion. The caller must
// add only committed records that nothing but a rising log start can remove. A replica object ends with its leadership.

import { Deque, limits } from '../../../../core/foundation/base/index.ts'
import type { Replica } from '../../../../core/data/replicas/index.ts'
import type { Clock } from '../../../../core/foundation/ports/index.ts'
import { detachBuffer } from '../protocol/buffer-pool.ts'

/** The memory that is charged for a range besides its chunks. */
const ENTRY_BYTES = 512
const AGE_MS_MAX = 1_000
/** The number of readers that are remembered for each replica. */
const READERS_MAX = 4

export interface ConvertedRange {
  readonly chunks: readonly Uint8Array[]
  readonly bytes: number
  readonly recordCount: number
  /** The offset after the last record. A gap extends from here to `nextOffset`. */
  readonly recordsEnd: number
  readonly nextOffset: number
}

interface Read {
  readonly reader: { readonly isClosed: boolean }
  readonly offset: number
  readonly atMs: number
}

export class ConvertedRanges {
  readonly #clock: Clock
  readonly #byReplica = new WeakMap<Replica, Map<number, ConvertedRange>>()
  /** Has one entry for each stored range. Their `bytes` add up to `#bytes`. */
  readonly #oldestFirst = new Deque<{
    ranges: Map<number, ConvertedRange>
    key: number
    bytes: number
    endMs: number
  }>()
  /** The latest read of each recent reader, newest first. */
  readonly #reads = new WeakMap<Replica, Read[]>()
  #bytes = 0
  #hasTimer = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Notes a reader, and returns whether another may soon read from the same offset. Add ranges only then, because their
   * buffers cannot be reused.
   */
  noteReader(replica: Replica, reader: Read['reader'], offset: number): boolean {
    const atMs = this.#clock.monotonic()
    const others =
      this.#reads.get(replica)?.filter((one) => one.reader !== reader && atMs - one.atMs < AGE_MS_MAX) ?? []
    this.#reads.set(replica, [{ reader, offset, atMs }, ...others].slice(0, READERS_MAX))
    return others.some((one) => one.offset <= offset && !one.reader.isClosed)
  }

  find(replica: Replica, offset: number, isUncommitted: boolean): ConvertedRange | undefined {
    return offset < replica.startOffset ? undefined : this.#byReplica.get(replica)?.get(keyOf(offset, isUncommitted))
  }

  add(replica: Replica, offset: number, isUncommitted: boolean, range: ConvertedRange): void {
    const ranges = this.#byReplica.getOrInsertComputed(replica, () => new Map())
    const key = keyOf(offset, isUncommitted)
    if (ranges.has(key)) return
    range.chunks.forEach(detachBuffer)
    ranges.set(key, range)
    const bytes = range.bytes + ENTRY_BYTES
    this.#bytes += bytes
    this.#oldestFirst.push({ ranges, key, bytes, endMs: this.#clock.monotonic() + AGE_MS_MAX })
    this.#evict()
  }

  #evict(): void {
    const nowMs = this.#clock.monotonic()
    for (let oldest = this.#oldestFirst.first(); oldest !== undefined; oldest = this.#oldestFirst.first()) {
      if (this.#bytes <= limits.KAFKA_SHARED_BYTES_MAX && oldest.endMs > nowMs) break
      this.#oldestFirst.shift()
      this.#bytes -= oldest.bytes
      oldest.ranges.delete(oldest.key)
    }
    if (this.#bytes === 0 || this.#hasTimer) return
    this.#hasTimer = true
    this.#clock.wakeAt(nowMs + AGE_MS_MAX, () => {
      this.#hasTimer = false
      this.#evict()
    })
  }
}

function keyOf(offset: number, isUncommitted: boolean): number {
  return isUncommitted ? -1 - offset : offset
}
