// The skip index of one field in consecutive batches of one leader epoch. The batches are divided into blocks. A
// posting says that a block has a term: its high bits are those of the term's hash, and its low bits number the block.

export const BLOCK_BITS = 9
export const BLOCKS_MAX = 1 << BLOCK_BITS
/** The hash of a block that every reader must get. */
export const UNSKIPPABLE = 0
/** An estimate of the memory for the objects. */
const OVERHEAD_BYTES = 384
const BLOCK_FIELDS = 3

interface SpanStart {
  readonly from: number
  readonly epoch: number
  readonly appendedAt: number
}

export class SkipSpan {
  readonly from: number
  readonly until: number
  readonly epoch: number
  readonly blockCount: number
  usedAtMs = 0
  readonly #appendedAt: number
  /** The offset, byte position and append time of each block and of the end, relative to the start of the span. */
  readonly #blocks: Uint32Array
  /** In ascending order. */
  readonly #postings: Uint32Array

  constructor({ from, epoch, appendedAt }: SpanStart, blocks: Uint32Array, postings: Uint32Array) {
    this.from = from
    this.epoch = epoch
    this.#appendedAt = appendedAt
    this.#blocks = blocks
    this.#postings = postings
    this.blockCount = blocks.length / BLOCK_FIELDS - 1
    this.until = this.offsetOf(this.blockCount)
  }

  get memoryBytes(): number {
    return this.#blocks.byteLength + this.#postings.byteLength + OVERHEAD_BYTES
  }

  offsetOf(block: number): number {
    return this.from + this.#blocks[BLOCK_FIELDS * block]
  }

  bytesBetween(fromBlock: number, untilBlock: number): number {
    return this.#blocks[BLOCK_FIELDS * untilBlock + 1] - this.#blocks[BLOCK_FIELDS * fromBlock + 1]
  }

  appendedAtOf(block: number): number {
    return this.#appendedAt + this.#blocks[BLOCK_FIELDS * block + 2]
  }

  /** Returns the block that contains an offset, or `blockCount` if the offset is after the span. */
  blockAt(offset: number): number {
    if (offset >= this.until) return this.blockCount
    let block = 0
    while (this.offsetOf(block + 1) <= offset) block++
    return block
  }

  /** Returns the first block from `block` on that has one of the masked hashes, or else `blockCount`. */
  nextCandidate(hashes: readonly number[], block: number): number {
    const postings = this.#postings
    let first = this.blockCount
    for (let i = 0; i < hashes.length && first > block; i++) {
      let low = 0
      for (let high = postings.length; low < high;) {
        const middle = (low + high) >>> 1
        if (postings[middle] < hashes[i] + block) low = middle + 1
        else high = middle
      }
      // The posting of another hash differs by at least `BLOCKS_MAX`.
      if (low < postings.length) first = Math.min(first, postings[low] - hashes[i])
    }
    return first
  }
}
