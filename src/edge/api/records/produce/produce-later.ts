// Handles POST …/records for delayed records, whose delivery time comes from the `delay` or `at` parameter or from the
// records themselves. Responds with 202 once they are as durable as any other record.

import { type BodyFault, Problem, type RecordSink } from '../../../wire/index.ts'
import { keepLater, writeKept } from '../../schedules/index.ts'
import { jsonText, problemAnswer, type DataPath } from '../../../http/index.ts'
import { REPLAYED, type TakenAs } from './produce-answer.ts'
import type { ProduceCall } from './produce-call.ts'

export async function produceLater(
  { broker, buffers }: DataPath,
  { request, later }: ProduceCall,
  body: Uint8Array,
  readInto: (sink: RecordSink) => TakenAs | BodyFault,
): Promise<Response> {
  const kept = await keepLater(broker, request, later, body, readInto)
  if (kept instanceof Problem) return problemAnswer(kept)
  const { count, taken, created, replayed } = kept
  const head = `{"topic":"${request.topic}","count":${count},"as":"${taken}"${created ? ',"created":true' : ''}`
  const out = buffers.take()
  writeKept(out, head, kept)
  const answer = jsonText(out.view(), 202, replayed ? REPLAYED : undefined)
  buffers.give(out)
  return answer
}
