// The API key format: `naru_`, a 12-character id, `_`, a 43-character secret and a 6-character checksum. The prefix
// lets secret scanners recognize keys, and the checksum detects a mistyped key without a lookup.

import { createHash, timingSafeEqual } from 'node:crypto'

export interface ParsedApiKey {
  readonly id: string
  /** The SHA-256 of the entire key, in hexadecimal. */
  readonly hash: string
  /** The result of `deriveSigningHash`. Only the admin key has it. */
  readonly signingHash?: string
}

const KEY = /^naru_([a-z0-9]{12})_([A-Za-z0-9_-]{43})([0-9A-Za-z]{6})$/
const ID_ALPHABET = 'abcdefghijklmnopqrstuvwxyz012345'
const CHECK_ALPHABET = '0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz'
const ID_CHARS = 12
const SECRET_BYTES = 32
const CHECK_CHARS = 6

/**
 * Generates an API key. Pass `id` to rotate the secret of an existing key. `fill` must supply cryptographically random
 * bytes.
 */
export function generateApiKey(fill: (bytes: Uint8Array) => void, id = newId(fill)): string {
  const secret = new Uint8Array(SECRET_BYTES)
  fill(secret)
  const text = Buffer.from(secret).toString('base64url')
  return `naru_${id}_${text}${computeChecksum(id + text)}`
}

/** Returns the key id that belongs to `seed`, so that a repeated request names the same key. */
export function deriveKeyId(seed: string): string {
  return newId((bytes) => bytes.set(createHash('sha256').update(seed).digest().subarray(0, bytes.length)))
}

/** Parses an API key. Returns null if its format or checksum is invalid. */
export function parseApiKey(text: string): ParsedApiKey | null {
  const [, id, secret, check] = KEY.exec(text) ?? []
  if (id === undefined || computeChecksum(id + secret) !== check) return null
  return { id, hash: createHash('sha256').update(text).digest('hex') }
}

/**
 * Returns a hash that can replace the key in AWS Signature Version 4, but does not reveal it. That algorithm starts with
 * an HMAC whose key is `AWS4` and the secret, and HMAC replaces a key of more than 64 bytes with its SHA-256. An API key
 * must therefore have at least 61 characters.
 */
export function deriveSigningHash(text: string): string {
  return createHash('sha256').update(`AWS4${text}`).digest('hex')
}

/** Compares two hexadecimal hashes in constant time. */
export function isSameHash(one: string, other: string): boolean {
  return one.length === other.length && timingSafeEqual(Buffer.from(one), Buffer.from(other))
}

function newId(fill: (bytes: Uint8Array) => void): string {
  const bytes = new Uint8Array(ID_CHARS)
  fill(bytes)
  return [...bytes].map((byte) => ID_ALPHABET[byte & 31]).join('')
}

function computeChecksum(text: string): string {
  let rest = Bun.hash.crc32(text)
  let check = ''
  for (let i = 0; i < CHECK_CHARS; i++) {
    check = CHECK_ALPHABET[rest % CHECK_ALPHABET.length] + check
    rest = Math.floor(rest / CHECK_ALPHABET.length)
  }
  return check
}
