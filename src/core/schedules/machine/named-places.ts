// The places of records that their senders have named, by name. It can be captured while it goes on changing, without being copied: what
// changes meanwhile is noted as it was.

export type NamedPlace = readonly [id: string, place: number]

export class NamedPlaces {
  readonly #places = new Map<string, number>()
  /** What has changed since the capture under way began, as it was then; undefined: it was not there. Null: none is under way. */
  #before: Map<string, number | undefined> | null = null

  get size(): number {
    return this.#places.size
  }

  get(id: string): number | undefined {
    return this.#places.get(id)
  }

  set(id: string, place: number): void {
    this.#note(id)
    this.#places.set(id, place)
  }

  delete(id: string): void {
    this.#note(id)
    this.#places.delete(id)
  }

  /** All that is in it at this moment. Drawn later, before the next capture. */
  capture(): Iterable<NamedPlace> {
    this.#before = new Map()
    return this.#captured(this.#before)
  }

  *#captured(before: ReadonlyMap<string, number | undefined>): Iterable<NamedPlace> {
    try {
      for (const named of this.#places) if (!before.has(named[0])) yield named
      for (const [id, place] of before) if (place !== undefined) yield [id, place]
    } finally {
      this.#before = null
    }
  }

  #note(id: string): void {
    if (this.#before !== null && !this.#before.has(id)) this.#before.set(id, this.#places.get(id))
  }
}
