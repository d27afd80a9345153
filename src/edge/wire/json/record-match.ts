// Whether a stored record is one that a search looks for: by its key, by bytes that its value contains, or by what a JSON Pointer leads
// to in it. All that is given has to be so.

import { pointerSteps, PointerSearch } from './json-pointer.ts'
import { jsonOf } from './json-text.ts'
import { Problem } from '../problems/problem.ts'
import { RecordAttribute, type RecordSpans } from '../../../core/record/index.ts'

/** Undefined: it does not matter. */
export interface MatchAsk {
  readonly key?: string | undefined
  readonly contains?: string | undefined
  readonly pointer?: string | undefined
  readonly equals?: string | undefined
}

export class RecordMatch {
  readonly #key: Buffer | null
  readonly #contains: Buffer | null
  readonly #pointer: PointerSearch | null
  readonly #equals: string
  /** The memory that the values of the present batch lie in; null before its first. */
  #bytes: Buffer | null = null
  /** Where what is looked for was found in it last. */
  #foundAt = -1

  private constructor({ key, contains, equals }: MatchAsk, steps: readonly string[] | null) {
    this.#key = key === undefined ? null : Buffer.from(key)
    this.#contains = contains === undefined ? null : Buffer.from(contains)
    this.#pointer = steps === null ? null : new PointerSearch([steps])
    this.#equals = equals ?? ''
  }

  /** Null: nothing is looked for. */
  static of(ask: MatchAsk): RecordMatch | Problem | null {
    const { key, contains, pointer, equals } = ask
    if ((pointer === undefined) !== (equals === undefined)) {
      return new Problem('malformed', 'The pointer and equals parameters must be used together', {
        parameter: 'pointer',
      })
    }
    const steps = pointer === undefined ? null : pointerSteps(pointer)
    if (pointer !== undefined && steps === null) {
      return new Problem('malformed', 'pointer must be a JSON Pointer, such as /user/id', { parameter: 'pointer' })
    }
    if (contains === '') return new Problem('malformed', 'contains must not be empty', { parameter: 'contains' })
    return key === undefined && contains === undefined && steps === null ? null : new RecordMatch(ask, steps)
  }

  /** Another batch begins: its records may lie where those before them did. */
  begin(): void {
    this.#bytes = null
  }

  /** `words`: those of `record.value`, see `jsonWords`. */
  isIn(record: RecordSpans, words: Int32Array): boolean {
    return this.#hasKey(record) && this.#hasBytes(record) && this.#hasValue(record, words)
  }

  #hasKey({ key, keyStart, keyEnd }: RecordSpans): boolean {
    const wanted = this.#key
    if (wanted === null) return true
    return keyStart >= 0 && keyEnd - keyStart === wanted.length && wanted.compare(key, keyStart, keyEnd) === 0
  }

  /** Values lie one behind the other, so most records need no look at their bytes: the next place is known from one before. */
  #hasBytes({ value, valueStart, valueEnd }: RecordSpans): boolean {
    const wanted = this.#contains
    if (wanted === null) return true
    if (this.#bytes === null) {
      this.#bytes = Buffer.from(value.buffer, value.byteOffset, value.length)
      this.#foundAt = -1
    }
    if (this.#foundAt < valueStart) {
      const found = this.#bytes.indexOf(wanted, valueStart)
      this.#foundAt = found < 0 ? Infinity : found
    }
    return this.#foundAt + wanted.length <= valueEnd
  }

  /** A string is compared by its text, anything else by how it was written. */
  #hasValue({ value, valueStart, valueEnd, attributes }: RecordSpans, words: Int32Array): boolean {
    const pointer = this.#pointer
    if (pointer === null) return true
    if ((attributes & RecordAttribute.json) === 0) return false
    if (pointer.search(value, valueStart, valueEnd, words) < 0 || pointer.startOf(0) < 0) return false
    const [start, end] = [pointer.startOf(0), pointer.endOf(0)]
    if (value[start] === 0x22) return jsonOf(value, start, end) === this.#equals
    return Buffer.from(value.buffer, value.byteOffset + start, end - start).toString() === this.#equals
  }
}
