// Parses a JSON file that a person edits, such as the config file. Errors give the line and the column.

import { isUtf8 } from 'node:buffer'
import { skipJsonSpace, skipJsonValue } from '../../../core/storage/record/index.ts'
import { decodeUtf8Span } from '../json/json-text.ts'
import { transcodeToUtf8ByBom } from './utf8-transcoder.ts'

/** Parses the content of a file, which may start with a byte order mark. Throws a `SyntaxError` if it is invalid. */
export function parseJsonFile(content: Uint8Array): unknown {
  const bytes = transcodeToUtf8ByBom(content)
  const text = decodeUtf8Span(bytes, 0, bytes.length)
  if (!isUtf8(bytes))
    throw errorAfter(text.split('\ufffd', 1)[0], 'the text is not valid UTF-8. Save the file as UTF-8.')
  const after = skipJsonValue(bytes, 0, bytes.length)
  const at = after < 0 ? -1 - after : skipJsonSpace(bytes, after, bytes.length)
  if (after >= 0 && at === bytes.length) return JSON.parse(text)
  const before = decodeUtf8Span(bytes, 0, at)
  const next = text.codePointAt(before.length)
  if (next === undefined) throw errorAfter(before, 'unexpected end of file')
  const character = String.fromCodePoint(next)
  if (']}'.includes(character) && before.trimEnd().endsWith(','))
    throw errorAfter(before.trimEnd().slice(0, -1), 'a trailing comma is not allowed')
  throw errorAfter(before, character === '/' ? 'comments are not allowed' : `unexpected ${JSON.stringify(character)}`)
}

/** Creates a syntax error with a line and column. `before` is the text that precedes the error. */
function errorAfter(before: string, message: string): SyntaxError {
  const lines = before.split(/\r\n|[\r\n]/)
  return new SyntaxError(`line ${lines.length}, column ${lines.at(-1)!.length + 1}: ${message}`)
}
