// Evaluates JSON Pointers (RFC 6901) on raw bytes, in the same pass that checks the JSON syntax. If a field occurs more
// than once, the last occurrence is used, as in `JSON.parse`. As in core/storage/record/json.ts, a negative result encodes the
// position of a syntax error.

import { limits } from '../../../core/foundation/base/index.ts'
import { isUnescapedJsonByte, skipJsonName, skipJsonSpace, skipJsonString } from '../../../core/storage/record/index.ts'
import { parseJsonStringSpan } from './json-text.ts'
import { skipPrescannedValue, prescanOf, type JsonPrescan } from './prescan.ts'

const COMMA = 0x2c
const QUOTE = 0x22
const COLON = 0x3a
const SPACE_MAX = 0x20
const OPEN_ARRAY = 0x5b
const CLOSE_ARRAY = 0x5d
const OPEN_OBJECT = 0x7b
const CLOSE_OBJECT = 0x7d
export const POINTER_STEPS_MAX = 32
const INDEX = /^(?:0|[1-9][0-9]{0,8})$/
const encoder = new TextEncoder()

/** Parses a JSON Pointer into its reference tokens. Returns null if it is invalid. */
export function parseJsonPointer(pointer: string): string[] | null {
  if (pointer === '') return []
  if (!pointer.startsWith('/') || /~(?![01])/.test(pointer) || !pointer.isWellFormed()) return null
  const steps = pointer.slice(1).split('/')
  return steps.length > POINTER_STEPS_MAX ? null : steps.map((step) => step.replaceAll('~1', '/').replaceAll('~0', '~'))
}

/** A node in the trie of pointers. Each reference token leads to a child node. */
class PointerNode {
  /** The start and end positions of the matched value. Both are -1 if no value was found. */
  start = -1
  end = -1
  readonly children: PointerNode[] = []
  readonly name: string
  readonly utf8: Uint8Array
  /** The token as an array index, or -1 if it is not a valid index. */
  readonly index: number

  constructor(name: string) {
    this.name = name
    this.utf8 = encoder.encode(name)
    this.index = INDEX.test(name) ? Number(name) : -1
  }

  clear(): void {
    this.start = -1
    for (const node of this.children) node.clear()
  }

  findChild(bytes: Uint8Array, start: number, end: number): PointerNode | null {
    for (let i = 0; i < this.children.length; i++) {
      const node = this.children[i]
      if (node.utf8.length === end - start && matchesAt(node.utf8, bytes, start)) return node
    }
    return null
  }
}

function matchesAt(utf8: Uint8Array, bytes: Uint8Array, start: number): boolean {
  for (let i = 0; i < utf8.length; i++) if (utf8[i] !== bytes[start + i]) return false
  return true
}

/** Evaluates several JSON Pointers in one pass over a value. An instance can be reused for any number of values. */
export class JsonPointerResolver {
  readonly #root = new PointerNode('')
  readonly #targets: PointerNode[]
  readonly #pointers: readonly (readonly string[])[]
  #bytes: Uint8Array = new Uint8Array(0)
  #words: Int32Array = new Int32Array(0)
  #end = 0

  /** `pointers` has the tokens of each pointer. `startOf` and `endOf` use the same indexes. */
  constructor(pointers: readonly (readonly string[])[]) {
    this.#pointers = pointers
    this.#targets = pointers.map((steps) => this.#insertPath(steps))
  }

  /**
   * Searches the value that starts at `at`. Like `skipJsonValue`, returns the position after it or a negative error
   * position.
   */
  search(bytes: Uint8Array, at: number, end: number, words: Int32Array): number {
    this.#bytes = bytes
    this.#words = words
    this.#end = end
    this.#root.clear()
    const prescan = prescanOf(bytes)
    return (prescan && this.#lookUp(prescan, at)) ?? this.#walk(this.#root, at, limits.JSON_DEPTH_MAX)
  }

  /** Takes the result of a search from a prescan. Returns undefined if the prescan does not have it. */
  #lookUp(prescan: JsonPrescan, at: number): number | undefined {
    const after = prescan.skip(this.#bytes, at, this.#end, limits.JSON_DEPTH_MAX)
    if (after === undefined) return undefined
    const starts = this.#pointers.map((pointer) => prescan.find(this.#bytes, at, pointer))
    if (starts.includes(undefined)) return undefined
    if (after < 0) return after
    for (const [i, target] of this.#targets.entries()) {
      target.start = starts[i]!
      if (target.start >= 0) target.end = skipPrescannedValue(this.#bytes, target.start, this.#end, this.#words)
    }
    return after
  }

  /** Returns the start of the value that pointer `i` selects, or -1 if it selects nothing. */
  startOf(i: number): number {
    return this.#targets[i].start
  }

  endOf(i: number): number {
    return this.#targets[i].end
  }

  #insertPath(steps: readonly string[]): PointerNode {
    let node = this.#root
    for (const step of steps) {
      let next = node.children.find((below) => below.name === step)
      if (next === undefined) node.children.push((next = new PointerNode(step)))
      node = next
    }
    return node
  }

  #walk(node: PointerNode, at: number, depthMax: number): number {
    const start = at
    const byte = at < this.#end ? this.#bytes[at] : 0
    if (node.children.length > 0 && byte === OPEN_OBJECT) at = this.#walkObject(node, at, depthMax)
    else if (node.children.length > 0 && byte === OPEN_ARRAY) at = this.#walkArray(node, at, depthMax)
    else at = skipPrescannedValue(this.#bytes, at, this.#end, this.#words, depthMax)
    node.start = start
    node.end = at
    return at
  }

  #walkObject(node: PointerNode, at: number, depthMax: number): number {
    const bytes = this.#bytes
    const words = this.#words
    const end = this.#end
    at = skipJsonSpace(bytes, at + 1, end)
    if (at < end && bytes[at] === CLOSE_OBJECT) return at + 1
    for (;;) {
      const name = at
      let below: PointerNode | null
      // Fast path for the common case: a name without escapes that is directly followed by the colon.
      let stop = at < end && bytes[at] === QUOTE ? at + 1 : end
      while (stop < end && isUnescapedJsonByte(bytes[stop])) stop++
      if (stop + 1 < end && bytes[stop] === QUOTE && bytes[stop + 1] === COLON) {
        below = node.findChild(bytes, name + 1, stop)
        at = stop + 2
      } else {
        at = skipJsonName(bytes, at, end, words)
        if (at < 0) return at
        below = this.#findChildSlow(node, name, at)
      }
      if (at < end && bytes[at] <= SPACE_MAX) at = skipJsonSpace(bytes, at, end)
      if (below !== null) {
        if (below.start >= 0) below.clear()
        at = this.#walk(below, at, depthMax - 1)
      } else if (at < end && bytes[at] === QUOTE) {
        at = skipJsonString(bytes, at, end, words)
      } else {
        at = skipPrescannedValue(bytes, at, end, words, depthMax - 1)
      }
      if (at < 0) return at
      if (at < end && bytes[at] <= SPACE_MAX) at = skipJsonSpace(bytes, at, end)
      if (at >= end) return -1 - end
      if (bytes[at] === CLOSE_OBJECT) return at + 1
      if (bytes[at] !== COMMA) return -1 - at
      at++
      if (at < end && bytes[at] <= SPACE_MAX) at = skipJsonSpace(bytes, at, end)
    }
  }

  /**
   * Slow path for a name with escapes or trailing spaces. `start` is its opening quote, and `end` is just after the
   * colon.
   */
  #findChildSlow(node: PointerNode, start: number, end: number): PointerNode | null {
    const bytes = this.#bytes
    const quoteEnd = bytes.lastIndexOf(QUOTE, end - 1) + 1
    const name = parseJsonStringSpan(bytes, start, quoteEnd)
    return node.children.find((below) => below.name === name) ?? null
  }

  #walkArray(node: PointerNode, at: number, depthMax: number): number {
    const bytes = this.#bytes
    const end = this.#end
    at = skipJsonSpace(bytes, at + 1, end)
    if (at < end && bytes[at] === CLOSE_ARRAY) return at + 1
    for (let index = 0; ; index++) {
      const below = node.children.find((candidate) => candidate.index === index)
      if (below === undefined) at = skipPrescannedValue(bytes, at, end, this.#words, depthMax - 1)
      else at = this.#walk(below, at, depthMax - 1)
      if (at < 0) return at
      at = skipJsonSpace(bytes, at, end)
      if (at >= end) return -1 - end
      if (bytes[at] === CLOSE_ARRAY) return at + 1
      if (bytes[at] !== COMMA) return -1 - at
      at = skipJsonSpace(bytes, at + 1, end)
    }
  }
}
