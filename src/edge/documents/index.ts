export { type ServedDocumentName, unpackDocument } from './served-documents.ts'
