// Re-exports the produce body parsers (JSON, NDJSON and raw), which emit records one at a time.

export type { BodyFault } from '../problems/body-fault.ts'
export { readJsonBody } from './json-body.ts'
export { pointerSteps } from '../json/json-pointer.ts'
export type { LinedBody } from './lined-body.ts'
export { NdjsonRecords, NdjsonValues, type PointerPath, type ValuePointers } from './ndjson-body.ts'
export { readFormBody, readRawBody, TextLines } from './raw-body.ts'
export { type GivenParameters, RecordParameters } from './record-parameters.ts'
export type { RecordSink } from './record-sink.ts'
