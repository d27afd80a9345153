export { type ServedDocumentName, servedDocuments } from './served-documents.ts'
