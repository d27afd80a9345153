// A small gzip body is decompressed in one call if it arrives in one chunk. The result must not depend on that.

import { gzipSync } from 'node:zlib'
import { expect, test } from 'bun:test'
import { createDecompressor, DecodingError } from '../../../src/edge/wire/index.ts'

const MEMBER = gzipSync('a line\n')

async function gunzip(...chunks: Uint8Array[]): Promise<string> {
  async function* source(): AsyncIterable<Uint8Array> {
    yield* chunks
  }
  try {
    return Buffer.concat(await Array.fromAsync(createDecompressor('gzip')(source()))).toString()
  } catch (error) {
    if (error instanceof DecodingError) return error.problem.code
    throw error
  }
}

test.each([
  ['one member', [MEMBER], 'a line\n'],
  ['two members', [MEMBER, MEMBER], 'a line\na line\n'],
  ['a truncated member', [MEMBER.subarray(0, -1)], 'malformed'],
  ['a wrong checksum', [MEMBER.subarray(0, -8), new Uint8Array(4), MEMBER.subarray(-4)], 'malformed'],
  ['an understated size', [gzipSync('x'.repeat(10_000)).subarray(0, -4), MEMBER.subarray(-4)], 'malformed'],
  ['trailing bytes that repeat the size', [MEMBER, new Uint8Array(4), MEMBER.subarray(-4)], 'malformed'],
])('decodes a gzip body with %s in the same way wherever it is split', async (_, parts, expected) => {
  const body = Buffer.concat(parts)
  for (let at = 1; at <= body.length; at++) expect(await gunzip(body.subarray(0, at), body.subarray(at))).toBe(expected)
})
