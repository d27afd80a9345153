// The API documents that the broker serves. They take several megabytes, so this file is imported on first use.

import {
  buildClientOpenApiDocument,
  buildOpenApiDocumentWithoutStreams,
  readAsyncApiDocument,
  readOpenApiDocument,
} from './document-source.ts' with { type: 'macro' }

export type ServedDocumentName = 'openApi' | 'openApiWithoutStreams' | 'clientOpenApi' | 'asyncApi'

export const servedDocuments: Readonly<Record<ServedDocumentName, string>> = {
  openApi: readOpenApiDocument(),
  openApiWithoutStreams: buildOpenApiDocumentWithoutStreams(),
  clientOpenApi: buildClientOpenApiDocument(),
  asyncApi: readAsyncApiDocument(),
}
