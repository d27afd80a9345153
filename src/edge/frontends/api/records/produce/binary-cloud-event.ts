// The binary content mode of the CloudEvents HTTP binding: the attributes are `ce-` headers and the body is the data.

import type { ProduceBodyKind, QueryParams, RequestHeaderMap } from '../../../../http/index.ts'

/** The parameters with which a request asks for an NDJSON body to be read line by line. */
const LINE_PARAMETERS = ['split', 'format', 'keyPointer', 'tagPointer']

/**
 * Returns true if the request is a CloudEvent in binary content mode: it has CloudEvents headers, and its body is plain
 * data instead of events or records.
 */
export function isBinaryCloudEvent(headers: RequestHeaderMap, kind: ProduceBodyKind, query: QueryParams): boolean {
  if (headers['ce-specversion'] === undefined && headers['ce-id'] === undefined) return false
  return kind !== 'cloudevent' && kind !== 'cloudevent-batch' && query.get('format') !== 'record'
}

/** Returns how to read the body of an event. The body is the data of one event, so it becomes one record by default. */
export function binaryCloudEventBodyKind(kind: ProduceBodyKind, query: QueryParams): ProduceBodyKind {
  // Some SDKs send a string without quotes, so invalid JSON is stored as bytes.
  if (kind === 'json') return 'json-suffix'
  return kind === 'ndjson' && LINE_PARAMETERS.every((name) => query.get(name) === undefined) ? 'typed' : kind
}
