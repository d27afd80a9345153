import { legacyHookDecode } from '@exodus/bytes/encoding-lite.js'
import { readFileSync } from 'node:fs'

/** Reads a text file as UTF-8, or as UTF-16 if its byte order mark says so. The result has no byte order mark. */
export function readTextFile(path: string): string {
  return legacyHookDecode(readFileSync(path))
}
