// Re-exports the produce body parsers (JSON, NDJSON and raw), which emit records one at a time.

export type { BodyValidationError } from '../problems/body-error.ts'
export { readJsonBody } from './json-body.ts'
export { parseJsonPointer } from '../json/json-pointer.ts'
export type { LineBodyParser } from './line-body-parser.ts'
export { NdjsonRecordParser, NdjsonValueParser } from './ndjson-body.ts'
export type { JsonPointerPath, KeyAndTagJsonPointers } from './json-value-reader.ts'
export { readFormBody, readRawBody, RawLineParser } from './raw-line-parser.ts'
export { type UnvalidatedProduceRecordParams, ProduceRecordTemplate } from './produce-record-template.ts'
export type { RecordSink } from './record-sink.ts'
