// Highlights JSON text without changing any character of it. The text may be truncated, as in a preview.

import type { ComponentChild } from 'preact'
import { escapeBidiControls } from '../parts/format.ts'

/** Text beyond this length is not highlighted, which limits the number of elements. */
const HIGHLIGHTED_CHARS_MAX = 20_000
/** Matches a string with an optional colon after it, a number, or a literal. */
const TOKEN = /("(?:[^"\\]|\\.)*"?)(\s*:)?|(-?\d[\d.eE+-]*)|true|false|null/g

export function HighlightedJson({ text }: { text: string }) {
  const escaped = escapeBidiControls(text)
  const parts: ComponentChild[] = []
  let end = 0
  for (const match of escaped.slice(0, HIGHLIGHTED_CHARS_MAX).matchAll(TOKEN)) {
    const [token, string, colon, number] = match as (string | undefined)[]
    const kind = colon ? 'name' : string ? 'string' : number ? 'number' : 'word'
    parts.push(escaped.slice(end, match.index), <span class={kind}>{token}</span>)
    end = match.index + match[0].length
  }
  return (
    <span class="json">
      {parts}
      {escaped.slice(end)}
    </span>
  )
}
