// Decides how a value is stored, for records, keys and job results alike.

import { NaruError } from './naru-error.ts'

/** Wrapper types that `JSON.stringify` serializes as their primitive value. */
const BOXED: ReadonlySet<string> = new Set(['Number', 'String', 'Boolean'])

/** Returns a byte view of a typed array, `DataView` or buffer from any realm, or null for other values. */
export function bytesOf(value: unknown): Uint8Array | null {
  if (typeof value !== 'object' || value === null) return null
  if (value instanceof Uint8Array) return value
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength)
  const kind = kindOf(value)
  return kind === 'ArrayBuffer' || kind === 'SharedArrayBuffer' ? new Uint8Array(value as ArrayBufferLike) : null
}

/** Like `JSON.stringify`, but throws instead of losing the contents of an object whose type matches `kinds`. */
export function jsonOf(value: unknown, kinds?: RegExp): string | undefined {
  const text = JSON.stringify(value) as string | undefined
  if (text?.includes('{}') === true) checkSerializable(value, kinds)
  return text
}

/**
 * Throws if the value contains, at any depth, an object that `JSON.stringify` silently turns into `{}`, such as a Map,
 * Blob or ArrayBuffer. Called only if the serialized text contains `{}`.
 */
function checkSerializable(value: unknown, kinds?: RegExp): void {
  JSON.stringify(value, (_, part: unknown) => {
    if (typeof part !== 'object' || part === null || Array.isArray(part)) return part
    const kind = kindOf(part)
    const isEmpty = kind !== 'Object' && !BOXED.has(kind) && Object.keys(part).length === 0
    if (isEmpty && kinds?.test(kind) !== false)
      throw invalidRecordError(
        `the value contains a ${kind}, which cannot be serialized as JSON. Convert it to a plain object, array or string.`,
      )
    return part
  })
}

/** Returns the built-in type tag, such as `Object` or `Map`. Unlike `instanceof`, this works across realms. */
export function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice('[object '.length, -1)
}

export function invalidRecordError(message: string, cause?: unknown): NaruError {
  const about = { outcome: 'none', retryable: false, cause } as const
  return new NaruError('invalid-record', `Invalid record: ${message}`, about)
}
