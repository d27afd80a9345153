// A paged bitset of log positions. A page is freed when its last position is deleted.

const POSITIONS_PER_PAGE = 32_768

interface Page {
  readonly bits: Uint8Array
  count: number
}

/** One page of the bitset. Its first position is `number` multiplied by the number of positions per page. */
export interface PositionBitsetPage {
  readonly number: number
  readonly bits: Uint8Array
}

export class LogPositionBitset {
  size = 0
  readonly #pages = new Map<number, Page>()

  has(position: number): boolean {
    const page = this.#pages.get(Math.floor(position / POSITIONS_PER_PAGE))
    const at = position % POSITIONS_PER_PAGE
    return page !== undefined && (page.bits[at >>> 3] & (1 << (at & 7))) !== 0
  }

  add(position: number): void {
    const number = Math.floor(position / POSITIONS_PER_PAGE)
    let page = this.#pages.get(number)
    if (page === undefined) this.#pages.set(number, (page = { bits: new Uint8Array(POSITIONS_PER_PAGE / 8), count: 0 }))
    const at = position - number * POSITIONS_PER_PAGE
    if ((page.bits[at >>> 3] & (1 << (at & 7))) !== 0) return
    page.bits[at >>> 3] |= 1 << (at & 7)
    page.count++
    this.size++
  }

  delete(position: number): void {
    if (!this.has(position)) return
    const number = Math.floor(position / POSITIONS_PER_PAGE)
    const page = this.#pages.get(number)!
    const at = position % POSITIONS_PER_PAGE
    page.bits[at >>> 3] &= ~(1 << (at & 7))
    this.size--
    if (--page.count === 0) this.#pages.delete(number)
  }

  /** Returns a copy of all pages. */
  pages(): PositionBitsetPage[] {
    return Array.from(this.#pages, ([number, { bits }]) => ({ number, bits: bits.slice() }))
  }

  /** Adds a complete page, which must not be in the set yet. */
  addPage({ number, bits }: PositionBitsetPage): void {
    let count = 0
    for (let byte of bits) for (; byte > 0; byte &= byte - 1) count++
    this.#pages.set(number, { bits, count })
    this.size += count
  }
}
