// Handles POST …/records for delayed records, whose delivery time comes from the `delay` or `at` parameter or from the
// records themselves. Responds with 202 once they are as durable as any other record.

import { type BodyValidationError, Problem, type RecordSink, writeScheduledResponse } from '../../../../wire/index.ts'
import { scheduleDelayedRecords, type Intake } from '../../../../operations/index.ts'
import { jsonTextResponse, problemResponse, type DataPathDeps } from '../../../../http/index.ts'
import { formatReportFields, IDEMPOTENCY_REPLAYED_HEADERS, type ProduceBodyFormat } from './produce-response.ts'
import type { ParsedProduceRequest } from './produce-call.ts'

export async function produceDelayed(
  { broker, responseMemory: { buffers } }: DataPathDeps,
  { request, delay, report }: ParsedProduceRequest,
  intake: Intake,
  body: Uint8Array,
  readInto: (sink: RecordSink) => ProduceBodyFormat | BodyValidationError,
): Promise<Response> {
  const scheduled = await scheduleDelayedRecords(broker, intake, request, delay, body, readInto)
  if (scheduled instanceof Problem) return problemResponse(scheduled)
  const { count, taken, created, replayed } = scheduled
  const head = `{"topic":"${request.topic}","count":${count},"as":"${taken}"${created ? ',"created":true' : ''}`
  const out = buffers.take()
  writeScheduledResponse(out, head + formatReportFields(report), scheduled)
  const response = jsonTextResponse(out.view(), 202, replayed ? IDEMPOTENCY_REPLAYED_HEADERS : undefined)
  buffers.release(out)
  return response
}
