// Reads a topic in the order of time, from a place on or back from its end. Partitions know nothing of each other, so some records of
// each are read ahead, and the next one overall is the next of some partition. That is only known while every partition has one to offer:
// those that have none left are read on before anything is handed out.

import { recordsPath, withQuery } from '../api/address.ts'
import { askText } from '../api/ask.ts'
import { readAnswer, type ShownRecord } from '../api/record.ts'

/** Where reading can go in one partition: from the first record that is kept to behind the last one that can be read. */
export interface Bounds {
  readonly partition: number
  readonly start: number
  readonly end: number
}

/** `earliest`, an offset, or `@` and a time; null: the end, and from there back. */
export type From = string | null

interface Wanted {
  readonly topic: string
  readonly bounds: readonly Bounds[]
  readonly from: From
  readonly tags: string
}

/** Of longer values only so much comes with a list. */
export const PREVIEW = '2KiB'

/** Records that are asked for at once, from all partitions together. */
const AHEAD = 200
const AHEAD_EACH_MIN = 10
/** Where a filter finds little, so many more are looked through with each request. */
const WIDER = 4
const WINDOW_MAX = 10_000
/** A page is given after so long with what was found, so that a rare tag does not keep the user waiting. */
const PATIENCE_MS = 3_000

/** With its whole value. Null: there is none at this offset. */
export async function readOne(topic: string, partition: number, offset: number): Promise<ShownRecord | null> {
  const text = await askText(withQuery(recordsPath(topic, partition), { from: offset, limit: 1 }))
  const [record] = readAnswer(text).records
  return record?.offset === offset ? record : null
}

export class Reader {
  readonly #partitions: readonly PartitionReader[]
  readonly #isBackward: boolean

  constructor({ topic, bounds, from, tags }: Wanted) {
    const filled = bounds.filter(({ start, end }) => start < end)
    const ahead = Math.max(Math.ceil(AHEAD / Math.max(filled.length, 1)), AHEAD_EACH_MIN)
    this.#isBackward = from === null
    this.#partitions = filled.map((one) =>
      from === null ? new BackwardReader(topic, one, tags, ahead) : new ForwardReader(topic, one, tags, ahead, from),
    )
  }

  /** Nothing is left in this direction. */
  get isDone(): boolean {
    return this.#partitions.every(({ ready, isDone }) => ready.length === 0 && isDone)
  }

  /** How many offsets were looked through. */
  get scanned(): number {
    return this.#partitions.reduce((sum, { scanned }) => sum + scanned, 0)
  }

  /** The next records, `count` at most; fewer where they end, or are rare. */
  async next(count: number): Promise<ShownRecord[]> {
    const deadline = performance.now() + PATIENCE_MS
    const found: ShownRecord[] = []
    while (found.length < count) {
      const empty = this.#partitions.filter(({ ready, isDone }) => ready.length === 0 && !isDone)
      if (empty.length > 0) {
        if (performance.now() > deadline) break
        await Promise.all(empty.map((partition) => partition.read()))
        continue
      }
      const next = this.#first()
      if (next === null) break
      found.push(next.ready.shift()!)
    }
    return found
  }

  /** The partition whose next record comes first. */
  #first(): PartitionReader | null {
    let first: PartitionReader | null = null
    for (const partition of this.#partitions) {
      if (partition.ready.length === 0) continue
      const isBefore = first === null || partition.ready[0].appendedAt < first.ready[0].appendedAt
      if (first === null || isBefore !== this.#isBackward) first = partition
    }
    return first
  }
}

interface Page {
  readonly partitions: readonly { readonly nextOffset: number; readonly logStartOffset: number }[]
}

interface PartitionReader {
  /** Read and not handed out yet, the next one first. */
  readonly ready: ShownRecord[]
  readonly isDone: boolean
  readonly scanned: number
  /** Looks through some more records, among which there may be none that are wanted. */
  read(): Promise<void>
}

class ForwardReader implements PartitionReader {
  readonly ready: ShownRecord[] = []
  scanned = 0
  isDone = false
  readonly #topic: string
  readonly #bounds: Bounds
  readonly #tags: string
  readonly #limit: number
  #from: string

  constructor(topic: string, bounds: Bounds, tags: string, limit: number, from: string) {
    this.#topic = topic
    this.#bounds = bounds
    this.#tags = tags
    this.#limit = limit
    this.#from = from === 'earliest' ? String(bounds.start) : from
  }

  async read(): Promise<void> {
    const { partition, end } = this.#bounds
    const query = { from: this.#from, tags: this.#tags, limit: this.#limit, clamp: 'true', preview: PREVIEW }
    const text = await askText(withQuery(recordsPath(this.#topic, partition), query))
    const { records, partitions } = readAnswer<Page>(text)
    const { nextOffset } = partitions[0]
    this.ready.push(...records)
    // Where a time lies only the answer tells.
    const begun = this.#from.startsWith('@') ? (records[0]?.offset ?? nextOffset) : Number(this.#from)
    this.scanned += nextOffset - begun
    // Behind an open transaction nothing can be read at present.
    const isHeld = nextOffset === begun && records.length === 0
    this.#from = String(nextOffset)
    this.isDone = isHeld || nextOffset >= end
  }
}

class BackwardReader implements PartitionReader {
  ready: ShownRecord[] = []
  scanned = 0
  readonly #topic: string
  readonly #partition: number
  readonly #tags: string
  /** What is below has not been looked through. */
  #at: number
  #start: number
  #window: number

  constructor(topic: string, { partition, start, end }: Bounds, tags: string, window: number) {
    this.#topic = topic
    this.#partition = partition
    this.#tags = tags
    this.#at = end
    this.#start = start
    this.#window = window
  }

  get isDone(): boolean {
    return this.#at <= this.#start
  }

  /** The broker only reads on: from some way back, up to where reading was. */
  async read(): Promise<void> {
    const from = Math.max(this.#at - this.#window, this.#start)
    const found: ShownRecord[] = []
    for (let next = from; next < this.#at;) {
      const query = { from: next, tags: this.#tags, limit: this.#at - next, clamp: 'true', preview: PREVIEW }
      const text = await askText(withQuery(recordsPath(this.#topic, this.#partition), query))
      const { records, partitions } = readAnswer<Page>(text)
      const { nextOffset, logStartOffset } = partitions[0]
      found.push(...records.filter(({ offset }) => offset < this.#at))
      this.#start = Math.max(this.#start, logStartOffset)
      // Nothing more can be read here at present, as behind an open transaction.
      if (nextOffset <= next) break
      next = nextOffset
    }
    this.scanned += this.#at - from
    this.#at = from
    if (found.length === 0) this.#window = Math.min(this.#window * WIDER, WINDOW_MAX)
    this.ready = found.reverse()
  }
}
