// Reads a batch's tag dictionary and per-record tag masks without touching payloads.

const decoder = new TextDecoder('utf-8', { ignoreBOM: true })
/** A filter of up to this many ASCII tags is compared with the stored bytes, which is faster than decoding them. */
const COMPARED_TAGS_MAX = 8
const PRINTABLE_ASCII = /^[ -~]*$/

export class TagReader {
  #tags: string[] | null = null
  readonly #tagsStart: number
  readonly #bytes: Uint8Array
  readonly #maskBytes: number
  readonly #masksStart: number

  /** `at` is the position of the tags entry's payload in a validated meta section. */
  constructor(bytes: Uint8Array, at: number) {
    this.#bytes = bytes
    const tagCount = bytes[at++]
    this.#tagsStart = at
    for (let i = 0; i < tagCount; i++) at += 1 + bytes[at]
    this.#maskBytes = (tagCount + 7) >> 3
    this.#masksStart = at
  }

  /** The dictionary. It is decoded on first use, when the batch must still be valid. */
  get tags(): readonly string[] {
    if (this.#tags !== null) return this.#tags
    const bytes = this.#bytes
    this.#tags = []
    for (let at = this.#tagsStart; at < this.#masksStart; at += 1 + bytes[at])
      this.#tags.push(decoder.decode(bytes.subarray(at + 1, at + 1 + bytes[at])))
    return this.#tags
  }

  /** Returns the mask of the `wanted` tags, for use with `matches`. It is empty if the batch has none of them. */
  maskOf(wanted: ReadonlySet<string>): TagBitmask {
    let low = 0
    let high = 0
    if (!this.#mayHaveAny(wanted)) return { low, high }
    for (let i = 0; i < this.tags.length; i++) {
      if (!wanted.has(this.tags[i])) continue
      if (i < 32) low |= 1 << i
      else high |= 1 << (i - 32)
    }
    return { low, high }
  }

  #mayHaveAny(wanted: ReadonlySet<string>): boolean {
    if (wanted.size > COMPARED_TAGS_MAX) return true
    const bytes = this.#bytes
    for (const tag of wanted) {
      if (!PRINTABLE_ASCII.test(tag)) return true
      for (let at = this.#tagsStart; at < this.#masksStart; at += 1 + bytes[at]) {
        if (bytes[at] !== tag.length) continue
        let left = tag.length
        while (left > 0 && bytes[at + left] === tag.charCodeAt(left - 1)) left--
        if (left === 0) return true
      }
    }
    return false
  }

  /** Returns true if the record has any tag in `mask`. `record` is its ordinal in the batch, not its offset delta. */
  matches(record: number, mask: TagBitmask): boolean {
    const at = this.#masksStart + record * this.#maskBytes
    for (let i = 0; i < this.#maskBytes; i++) {
      const word = i < 4 ? mask.low >>> (i * 8) : mask.high >>> ((i - 4) * 8)
      if ((this.#bytes[at + i] & word & 0xff) !== 0) return true
    }
    return false
  }

  /**
   * Returns the record's mask for the first 32 tags, where bit i stands for tag i. `highBits` covers the remaining
   * tags.
   */
  lowBits(record: number): number {
    return this.#bits(record, 0)
  }

  highBits(record: number): number {
    return this.#bits(record, 4)
  }

  #bits(record: number, from: number): number {
    const at = this.#masksStart + record * this.#maskBytes
    let bits = 0
    for (let i = from; i < this.#maskBytes && i < from + 4; i++) bits |= this.#bytes[at + i] << ((i - from) * 8)
    return bits
  }

  tagsOf(record: number): string[] {
    const at = this.#masksStart + record * this.#maskBytes
    const tags: string[] = []
    for (let i = 0; i < this.tags.length; i++) {
      if ((this.#bytes[at + (i >> 3)] & (1 << (i & 7))) !== 0) tags.push(this.tags[i])
    }
    return tags
  }
}

export interface TagBitmask {
  readonly low: number
  readonly high: number
}
