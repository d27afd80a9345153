// Turns the start of an endpoint's response into text that is safe to keep. Endpoints often echo the request, so the
// queue's secrets and header values are removed. The search is for pieces of them, which also finds a value that was
// escaped, cut off, or quoted without its authentication scheme.

import { truncateText } from '../../attempts/index.ts'
import { limits } from '../../../foundation/base/index.ts'
import type { PushRequest } from '../../../foundation/ports/index.ts'

const REDACTED = '[redacted]'
/** The length of the pieces. A shorter value is searched for as a whole. */
const PIECE_CHARS = 6
const HTML_ENTITIES: Readonly<Record<string, string>> = { '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&quot;' }
const encoder = new TextEncoder()
const decoder = new TextDecoder()

export function buildResponseExcerpt(body: Uint8Array, request: Pick<PushRequest, 'secrets' | 'headers'>): string {
  const text = decoder.decode(body)
  const isHidden = new Uint8Array(text.length)
  const folded = foldCase(text)
  const startsOfPiece = new Map<string, number[]>()
  for (let at = 0; at + PIECE_CHARS <= folded.length; at++) {
    const piece = folded.slice(at, at + PIECE_CHARS)
    const starts = startsOfPiece.get(piece)
    if (starts === undefined) startsOfPiece.set(piece, [at])
    else starts.push(at)
  }
  const values = [...request.secrets, ...request.headers.flatMap(({ value }) => partsOfHeaderValue(value))]
  for (const form of new Set(values.flatMap(formsOf).map(foldCase))) {
    for (let at = 0; at + PIECE_CHARS <= form.length; at++) {
      const piece = form.slice(at, at + PIECE_CHARS)
      for (const start of startsOfPiece.get(piece) ?? []) isHidden.fill(1, start, start + PIECE_CHARS)
      startsOfPiece.delete(piece)
    }
    if (form.length >= PIECE_CHARS || form === '') continue
    for (let at = folded.indexOf(form); at >= 0; at = folded.indexOf(form, at + 1))
      isHidden.fill(1, at, at + form.length)
  }
  let excerpt = ''
  for (let at = 0; at < text.length; at++) {
    if (!isHidden[at]) excerpt += text[at]
    else if (!isHidden[at - 1]) excerpt += REDACTED
  }
  return truncateText(excerpt, limits.QUEUE_PUSH_RESPONSE_SHOWN_BYTES)
}

/** Converts ASCII letters to lower case. Unlike `toLowerCase`, it never changes the length. */
function foldCase(text: string): string {
  return text.replace(/[A-Z]+/g, (letters) => letters.toLowerCase())
}

/** Returns a header value, its credentials if it starts with a scheme, and the password if that scheme is Basic. */
function partsOfHeaderValue(value: string): string[] {
  const [, scheme, credentials] = /^(\w+) +(\S+)$/.exec(value) ?? []
  if (scheme === undefined) return [value]
  if (scheme.toLowerCase() !== 'basic') return [value, credentials]
  try {
    const login = decoder.decode(Uint8Array.fromBase64(credentials))
    return [value, credentials, login, login.slice(login.indexOf(':') + 1)]
  } catch {
    return [value, credentials]
  }
}

/** Returns a value as it appears in plain text, JSON, a URL, HTML and Base64. */
function formsOf(value: string): string[] {
  const json = JSON.stringify(value).slice(1, -1)
  return [
    value,
    json,
    json.replaceAll('/', '\\/'),
    encodeURIComponent(value.toWellFormed()),
    value.replace(/[&<>"]/g, (char) => HTML_ENTITIES[char]),
    encoder.encode(value).toBase64(),
  ]
}
