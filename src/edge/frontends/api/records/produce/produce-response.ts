// Builds produce responses: either the offsets of the stored records, or an error that reports the records stored
// before the failure.

import type { ProduceOutcome } from '../../../../../core/data/produce/index.ts'
import {
  BodyReport,
  formatProduceResultJsonFields,
  partialProduceProblem,
  refusalToProblem,
} from '../../../../wire/index.ts'
import { jsonTextResponse, problemResponse } from '../../../../http/index.ts'
import type { Broker } from '../../../../operations/index.ts'

export type ProduceBodyFormat = 'raw' | 'json' | 'records'

export const IDEMPOTENCY_REPLAYED_HEADERS = { 'idempotency-replayed': 'true' }

/**
 * Builds the response to a successful produce request. With acks=0, `unacknowledged` is the number of records that were
 * accepted. Their outcome is unknown. With any other acks setting, it is null.
 */
export function produceSuccessResponse(
  broker: Broker,
  outcome: ProduceOutcome,
  as: ProduceBodyFormat,
  unacknowledged: number | null,
  report: BodyReport | null = null,
): Response {
  if (unacknowledged !== null) {
    const created = outcome.created ? ',"created":true' : ''
    const text = `{"topic":"${outcome.topic.name}","count":${unacknowledged},"as":"${as}"${created}${formatReportFields(report)}}`
    return jsonTextResponse(text, 202)
  }
  const text = formatProduceResultJson(broker, outcome, as, report)
  return outcome.replayed ? jsonTextResponse(text, 200, IDEMPOTENCY_REPLAYED_HEADERS) : jsonTextResponse(text)
}

/**
 * Builds the response JSON by concatenation, because this runs for every produce request. Topic names contain only
 * [A-Za-z0-9._-] and need no escaping.
 */
export function formatProduceResultJson(
  broker: Broker,
  outcome: ProduceOutcome,
  as: ProduceBodyFormat,
  report: BodyReport | null,
): string {
  if (outcome.splitsKeys) (report ??= new BodyReport()).splitsKeys = true
  const createdField = outcome.created ? ',"created":true' : ''
  const resultFields = `${formatReportFields(report)},${formatProduceResultJsonFields(broker, outcome)}`
  return `{"topic":"${outcome.topic.name}","count":${outcome.count},"as":"${as}"${createdField}${resultFields}}`
}

/** Returns the report as JSON fields, each preceded by a comma. */
export function formatReportFields(report: BodyReport | null): string {
  const fields = report === null ? '' : JSON.stringify(report.toFields()).slice(1, -1)
  return fields === '' ? '' : `,${fields}`
}

/**
 * Builds the error response to a produce request. After an idempotency key conflict, the stored records belong to the
 * earlier request, so none are reported for this one.
 */
export function produceErrorResponse(broker: Broker, outcome: ProduceOutcome): Response {
  const first = { record: outcome.firstUnaccepted, line: null }
  const storedCount = outcome.refusal!.kind === 'key-conflict' ? 0 : outcome.count
  return problemResponse(partialProduceProblem(broker, refusalToProblem(outcome.refusal!), outcome, storedCount, first))
}
