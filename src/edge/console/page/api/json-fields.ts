// Lists and reads the fields of a JSON object by their JSON Pointers (RFC 6901). The text must be valid JSON.

import { scanObjectFields } from './json-source.ts'

/** Objects below this depth are listed as one field. */
const DEPTH_MAX = 3

/** Yields the pointers of the fields of the object that starts at `at`, and of the objects nested in it. */
export function* listFieldPointers(text: string, at = 0, parent = '', depth = 1): Generator<string> {
  for (const { name, from } of scanObjectFields(text, at)) {
    const pointer = `${parent}/${name.replaceAll('~', '~0').replaceAll('/', '~1')}`
    if (text[from] === '{' && depth < DEPTH_MAX) yield* listFieldPointers(text, from, pointer, depth + 1)
    else yield pointer
  }
}

/** Returns the source text of a field, or null if it does not exist. Of duplicate names, the last one counts. */
export function readFieldSource(text: string, pointer: string): string | null {
  let source = text.trim()
  for (const wanted of splitPointer(pointer)) {
    if (!source.startsWith('{')) return null
    const field = [...scanObjectFields(source)].findLast(({ name }) => name === wanted)
    if (field === undefined) return null
    source = source.slice(field.from, field.to)
  }
  return source
}

/** Returns the field names in a pointer, from the outermost to the innermost. */
export function splitPointer(pointer: string): string[] {
  return pointer
    .split('/')
    .slice(1)
    .map((name) => name.replaceAll('~1', '/').replaceAll('~0', '~'))
}
