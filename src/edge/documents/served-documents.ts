// The API documents that the broker serves. This file is imported on first use.

import { packDocuments } from './document-source.ts' with { type: 'macro' }

const PACKED_DOCUMENTS = packDocuments()

export type ServedDocumentName = keyof typeof PACKED_DOCUMENTS

/** Decompresses a document outside the event loop, and returns its JSON text in UTF-8. */
export function unpackDocument(name: ServedDocumentName): Promise<Uint8Array> {
  return Bun.zstdDecompress(Uint8Array.fromBase64(PACKED_DOCUMENTS[name]))
}
