// Parses the Content-Encoding header of a request.

import { type ChunkDecoder, CONTENT_CODINGS, createDecompressor, Problem } from '../../wire/index.ts'

/** Returns the decompressor for the header's value, or null if the body is not compressed. */
export function parseContentEncoding(header: string | undefined): ChunkDecoder | null | Problem {
  return header === undefined ? null : decompressorFor(header)
}

function decompressorFor(header: string): ChunkDecoder | null | Problem {
  const names = header
    .split(',')
    .map((name) =>
      name
        .trim()
        .toLowerCase()
        .replace(/^x-gzip$/, 'gzip'),
    )
    .filter((name) => name !== '' && name !== 'identity')
  if (names.length === 0) return null
  const coding = names.length === 1 ? CONTENT_CODINGS.find((known) => known === names[0]) : undefined
  if (coding !== undefined) return createDecompressor(coding)
  const supported = CONTENT_CODINGS.join(', ')
  return new Problem(
    'unsupported-media-type',
    `Content-Encoding ${header.slice(0, 32)} is not supported. Use one of ${supported}, or send the body uncompressed.`,
    {},
    'none',
    { 'accept-encoding': supported },
  )
}
