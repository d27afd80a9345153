// Builds produce responses: either the offsets of the stored records, or an error that reports the records stored
// before the failure.

import type { Broker } from '../../../../core/broker/index.ts'
import type { ProduceOutcome } from '../../../../core/produce/index.ts'
import { keptMembers, partialProblem, problemOf } from '../../../wire/index.ts'
import { jsonText, problemAnswer } from '../../../http/index.ts'

export type TakenAs = 'raw' | 'json' | 'records'

export const REPLAYED = { 'idempotency-replayed': 'true' }

/**
 * Builds the response to a successful produce request. With acks=0, `unacknowledged` is the number of accepted records,
 * whose outcome is unknown. Otherwise it is null.
 */
export function producedAnswer(
  broker: Broker,
  outcome: ProduceOutcome,
  as: TakenAs,
  unacknowledged: number | null,
): Response {
  if (unacknowledged !== null) {
    const created = outcome.created ? ',"created":true' : ''
    const text = `{"topic":"${outcome.topic.name}","count":${unacknowledged},"as":"${as}"${created}}`
    return jsonText(text, 202)
  }
  const text = producedText(broker, outcome, as)
  return outcome.replayed ? jsonText(text, 200, REPLAYED) : jsonText(text)
}

/**
 * Builds the response JSON by concatenation, because this runs for every produce request. Topic names contain only
 * [A-Za-z0-9._-] and need no escaping.
 */
export function producedText(broker: Broker, outcome: ProduceOutcome, as: TakenAs): string {
  const madeNow = outcome.created ? ',"created":true' : ''
  return `{"topic":"${outcome.topic.name}","count":${outcome.count},"as":"${as}"${madeNow},${keptMembers(broker, outcome)}}`
}

/**
 * Builds the error response to a produce request. After an idempotency key conflict, the stored records belong to the
 * earlier request, so none are reported for this one.
 */
export function refusedAnswer(broker: Broker, outcome: ProduceOutcome): Response {
  const first = { record: outcome.firstUnaccepted, line: null }
  const kept = outcome.refusal!.kind === 'key-conflict' ? 0 : outcome.count
  return problemAnswer(partialProblem(broker, problemOf(outcome.refusal!), outcome, kept, first))
}
