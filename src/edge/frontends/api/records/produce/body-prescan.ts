// Decides which produce bodies are prescanned, so that the JSON of a large record does not hold the event loop.

import { limits } from '../../../../../core/foundation/base/index.ts'
import type { DataPathDeps } from '../../../../http/index.ts'
import { JsonPrescan, RECORDS_POINTER } from '../../../../wire/index.ts'
import type { ParsedProduceRequest } from './produce-call.ts'

/** Whether a body of this size may have a large JSON value. Other bodies would only be scanned twice. */
export function needsPrescan(path: DataPathDeps, produceCall: ParsedProduceRequest, bytes: number): boolean {
  const { kind, lines } = produceCall.format
  return bytes > limits.RECORD_BYTES_MAX && kind !== 'raw' && lines !== 'text' && allowsLargeRecords(path, produceCall)
}

export function allowsLargeRecords({ broker }: DataPathDeps, { request }: ParsedProduceRequest): boolean {
  return (broker.image.topicNamed(request.topic)?.config.recordBytesMax ?? 0) > limits.RECORD_BYTES_MAX
}

/** Prescans a body or one of its lines, with the pointers that its parser will evaluate. */
export function prescanBody(
  { format, keyPointer, tagPointer }: ParsedProduceRequest,
  bytes: Uint8Array,
): Promise<JsonPrescan> {
  const pointers = [keyPointer, tagPointer, format.splitPointer].filter((pointer) => pointer !== null)
  return JsonPrescan.of(bytes, format.kind === 'form' ? [RECORDS_POINTER] : pointers.map(({ steps }) => steps))
}
