// Encodes manifests and the progress file. Each starts with a line that has the CRC-32 of the rest in hexadecimal:
//
//   format 1  a JSON document
//   format 2  the same, for a manifest with a history. Versions before 0.6.0 would delete the earlier points
//   format 3  a line of JSON with the format and the id, and then the document, compressed with zstd. The partitions
//             have no lists of files, because the index in the newest manifest has them
//   format 4  the same, for a history with gaps. Versions before 0.12.0 would delete the files of its older points
//
// Fields may be added to the documents. A change that older versions cannot ignore needs a new format, which they reject.

import { concatBytes, schema, type Validator } from '../../../foundation/base/index.ts'
import type { Codec } from '../../../foundation/ports/index.ts'
import { BackupError, type BackupToolContext } from './context.ts'
import { withIndexedFiles } from './file-index.ts'
import { type BackupProgress, isManifest, type Manifest } from './manifest.ts'

export type Unreadable = 'missing' | 'corrupt'

const FORMATS = { plain: 1, history: 2, indexed: 3, thinned: 4 } as const
const CHECKSUM_LINE_BYTES = 9
const NEWLINE = 0x0a
/** The limit of a JavaScript string, so no larger document can have been written. */
const INFLATED_BYTES_MAX = 2 ** 31 - 1

const encoder = new TextEncoder()
const decoder = new TextDecoder()

export function encodeManifest(codec: Codec, manifest: Manifest): Uint8Array {
  if (manifest.sequence === undefined)
    return withChecksum(codec, jsonLine({ ...manifest, format: manifest.history ? FORMATS.history : FORMATS.plain }))
  const partitions = manifest.partitions.map((copy) => ({ ...copy, files: [] }))
  const body = codec.compress('zstd', jsonLine({ ...manifest, partitions }))
  const format = manifest.history?.earlier.some(({ skipped = 0 }) => skipped > 0) ? FORMATS.thinned : FORMATS.indexed
  return withChecksum(codec, concatBytes([jsonLine({ format, id: manifest.id }), body]))
}

export function encodeProgress(codec: Codec, progress: BackupProgress): Uint8Array {
  return withChecksum(codec, jsonLine({ ...progress, format: FORMATS.plain }))
}

/** `newest` provides the index for a point that has none of its own. Without either, the point has no files. */
export function decodeManifest(
  context: BackupToolContext,
  bytes: Uint8Array | null,
  newest?: Manifest,
): Manifest | Unreadable {
  const manifest = decodeDocument(context, bytes, isManifest)
  if (typeof manifest === 'string') return manifest
  const { sequence, partitions, index = newest?.index ?? [] } = manifest
  return sequence === undefined ? manifest : { ...manifest, partitions: withIndexedFiles(index, sequence, partitions) }
}

/** Throws `BackupError` if the document is intact but this version cannot interpret it. */
export function decodeDocument<Document>(
  { files, codec }: BackupToolContext,
  bytes: Uint8Array | null,
  isValid: Validator<Document>,
): Document | Unreadable {
  if (bytes === null) return 'missing'
  const content = bytes.subarray(CHECKSUM_LINE_BYTES)
  if (content.length === 0 || decoder.decode(bytes.subarray(0, CHECKSUM_LINE_BYTES)) !== checksumLine(codec, content))
    return 'corrupt'
  const document = parseContent(codec, content)
  if (isValid(document)) return document
  throw new BackupError(`a newer version of Naru wrote the backup in ${files.location}. Upgrade Naru to use it`)
}

function parseContent(codec: Codec, content: Uint8Array): unknown {
  const lineEnd = content.indexOf(NEWLINE) + 1 || content.length
  const line = schema.parseJson(content.subarray(0, lineEnd))
  const format = schema.isObject(line) && line['format']
  if (format === FORMATS.plain || format === FORMATS.history) return line
  if (format !== FORMATS.indexed && format !== FORMATS.thinned) return null
  const json = codec.inflate('zstd', content.subarray(lineEnd), INFLATED_BYTES_MAX)
  return json && schema.parseJson(json)
}

function jsonLine(value: object): Uint8Array {
  return encoder.encode(`${JSON.stringify(value)}\n`)
}

function withChecksum(codec: Codec, content: Uint8Array): Uint8Array {
  return concatBytes([encoder.encode(checksumLine(codec, content)), content])
}

function checksumLine(codec: Codec, bytes: Uint8Array): string {
  return `${codec.crc32(bytes).toString(16).padStart(8, '0')}\n`
}
