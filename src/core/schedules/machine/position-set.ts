// A paged bitset of log positions. A page is freed when its last position is deleted.

const PAGE_PLACES = 32_768

interface Page {
  readonly bits: Uint8Array
  count: number
}

/** One page of the bitset, covering the positions from `number` times the page length. */
export interface PlacePage {
  readonly number: number
  readonly bits: Uint8Array
}

export class PlaceSet {
  size = 0
  readonly #pages = new Map<number, Page>()

  has(place: number): boolean {
    const page = this.#pages.get(Math.floor(place / PAGE_PLACES))
    const at = place % PAGE_PLACES
    return page !== undefined && (page.bits[at >>> 3] & (1 << (at & 7))) !== 0
  }

  add(place: number): void {
    const number = Math.floor(place / PAGE_PLACES)
    let page = this.#pages.get(number)
    if (page === undefined) this.#pages.set(number, (page = { bits: new Uint8Array(PAGE_PLACES / 8), count: 0 }))
    const at = place - number * PAGE_PLACES
    if ((page.bits[at >>> 3] & (1 << (at & 7))) !== 0) return
    page.bits[at >>> 3] |= 1 << (at & 7)
    page.count++
    this.size++
  }

  delete(place: number): void {
    if (!this.has(place)) return
    const number = Math.floor(place / PAGE_PLACES)
    const page = this.#pages.get(number)!
    const at = place % PAGE_PLACES
    page.bits[at >>> 3] &= ~(1 << (at & 7))
    this.size--
    if (--page.count === 0) this.#pages.delete(number)
  }

  /** Returns a copy of all pages. */
  pages(): PlacePage[] {
    return Array.from(this.#pages, ([number, { bits }]) => ({ number, bits: bits.slice() }))
  }

  /** Adds a complete page, which must not be in the set yet. */
  addPage({ number, bits }: PlacePage): void {
    let count = 0
    for (let byte of bits) for (; byte > 0; byte &= byte - 1) count++
    this.#pages.set(number, { bits, count })
    this.size += count
  }
}
