// Reads scheduled records where they lie: in the log of the partition of `__schedules` that this broker leads.

import type { Lent } from '../base/index.ts'
import { type Codec, DiskError } from '../ports/index.ts'
import { RecordReader } from '../record/index.ts'
import { isScheduled } from './machine/scheduled-record.ts'
import type { Replica } from '../replicas/index.ts'

/** Between two turns of the event loop: about two milliseconds. */
const READS_PER_TURN = 50
const AT_ONCE = 64

export class StoredRecords {
  readonly #replica: Replica
  readonly #codec: Codec
  readonly #nextTurn: () => Promise<void>
  readonly #reader = new RecordReader()

  constructor(replica: Replica, codec: Codec, nextTurn: () => Promise<void>) {
    this.#replica = replica
    this.#codec = codec
    this.#nextTurn = nextTurn
  }

  /** Places below can be read. */
  get committedEnd(): number {
    return this.#replica.highWatermark
  }

  /**
   * The stored form of each, in memory of its own; null where there is none at that place, or it cannot be read at present. What is due
   * together was mostly not scheduled together: batches are read in the order of the log, each once, and several at the same time, because
   * after a start or a compaction each of them waits for the disk.
   */
  async read(places: readonly number[]): Promise<(Uint8Array | null)[]> {
    const sorted = places.toSorted((a, b) => a - b)
    const length = Math.ceil(sorted.length / AT_ONCE)
    const parts: number[][] = []
    for (let from = 0; from < sorted.length; from += length) parts.push(sorted.slice(from, from + length))
    const values = (await Promise.all(parts.map((part) => this.#readInOrder(part)))).flat()
    const byPlace = new Map(sorted.map((place, i) => [place, values[i]]))
    return places.map((place) => byPlace.get(place)!)
  }

  async #readInOrder(places: readonly number[]): Promise<(Uint8Array | null)[]> {
    const values: (Uint8Array | null)[] = []
    const use = (batch: Lent<Uint8Array>): undefined => this.#take(batch, places, values)
    for (let reads = 1; values.length < places.length; reads++) {
      const before = values.length
      try {
        const lending = this.#replica.lend(places[before], 1, use, true)
        if (lending instanceof Promise) await lending
      } catch (error) {
        if (!(error instanceof DiskError)) throw error
      }
      if (values.length === before) values.push(null)
      if (reads % READS_PER_TURN === 0) await this.#nextTurn()
    }
    return values
  }

  /** Those that come next and lie in this batch, as far as they are in its order. */
  #take(batch: Uint8Array, places: readonly number[], values: (Uint8Array | null)[]): undefined {
    const reader = this.#reader
    if (!reader.open(batch, 0, this.#codec)) return
    for (let place = places[values.length]; ;) {
      reader.skipTo(place)
      const record = reader.next()
      if (record === null) return
      const value = record.value.subarray(record.valueStart, record.valueEnd)
      const isThere = record.offset === place && isScheduled(value)
      values.push(isThere ? value.slice() : null)
      const next = places[values.length]
      if (!isThere || next === undefined || next <= place) return
      place = next
    }
  }
}
