// The answers to a produce: what was kept and where, or a problem that says what was kept before it.

import type { Broker } from '../../../../core/broker/index.ts'
import type { ProduceOutcome } from '../../../../core/produce/index.ts'
import { keptMembers, partialProblem, problemOf } from '../../../wire/index.ts'
import { jsonText, problemAnswer } from '../../../http/index.ts'

export type TakenAs = 'raw' | 'json' | 'records'

export const REPLAYED = { 'idempotency-replayed': 'true' }

/** `unacknowledged` is the number of records taken with acks=0, of which nothing more is known; null otherwise. */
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

/** Written by hand, for every produce makes one. Names consist of [A-Za-z0-9._-], so nothing needs escaping. */
export function producedText(broker: Broker, outcome: ProduceOutcome, as: TakenAs): string {
  const madeNow = outcome.created ? ',"created":true' : ''
  return `{"topic":"${outcome.topic.name}","count":${outcome.count},"as":"${as}"${madeNow},${keptMembers(broker, outcome)}}`
}

/** After a key conflict the records belong to the first request, so nothing of this one was kept. */
export function refusedAnswer(broker: Broker, outcome: ProduceOutcome): Response {
  const first = { record: outcome.firstUnaccepted, line: null }
  const kept = outcome.refusal!.kind === 'key-conflict' ? 0 : outcome.count
  return problemAnswer(partialProblem(broker, problemOf(outcome.refusal!), outcome, kept, first))
}
