import { readFileSync } from 'node:fs'

/** Reads a text file as UTF-8, or as UTF-16 if its byte order mark says so. The result has no byte order mark. */
export function readTextFile(path: string): string {
  const bytes = readFileSync(path)
  const mark = bytes.length < 2 ? 0 : bytes.readUint16BE(0)
  const encoding: string = mark === 0xfffe ? 'utf-16le' : mark === 0xfeff ? 'utf-16be' : 'utf-8'
  return new TextDecoder(encoding as Bun.Encoding).decode(bytes)
}
