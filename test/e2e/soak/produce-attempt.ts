// Sends one produce request and classifies its result by the outcomes that the API defines.

import type { AckedOffsetRange } from './ledger.ts'

export type ProduceAttemptOutcome =
  | { kind: 'acked'; ranges: readonly AckedOffsetRange[] }
  /** The broker responded with outcome `none`, so it stored nothing. */
  | { kind: 'refused' }
  /** The broker responded with outcome `partial`, so it stored exactly `accepted` records. */
  | { kind: 'partial'; accepted: number }
  /** No response arrived, or the response left the outcome open. `isUnanswered` is set if the request timed out. */
  | { kind: 'unknown'; isUnanswered?: true }

const RESPONSE_TIMEOUT_MS = 20_000

export interface SoakProduceResponse {
  count: number
  partitions: AckedOffsetRange[]
}

/**
 * Sends a produce request of `count` records and returns its outcome. Throws on an unexpected status or record count,
 * which indicates a bug in the broker or the test.
 */
export async function attemptProduce(
  url: string,
  init: RequestInit,
  count: number,
  answerMsMax = RESPONSE_TIMEOUT_MS,
): Promise<ProduceAttemptOutcome> {
  let status: number
  let text: string
  try {
    const response = await fetch(url, { method: 'POST', ...init, signal: AbortSignal.timeout(answerMsMax) })
    status = response.status
    text = await response.text()
  } catch (error) {
    return (error as Error).name === 'TimeoutError' ? { kind: 'unknown', isUnanswered: true } : { kind: 'unknown' }
  }
  if (status === 200) {
    const answer = JSON.parse(text) as SoakProduceResponse
    if (answer.count !== count) throw new Error(`${count} records sent, ${answer.count} acknowledged: ${text}`)
    return { kind: 'acked', ranges: answer.partitions }
  }
  if (status === 202) return { kind: 'unknown' }
  if (status !== 503 && status !== 504) throw new Error(`${url}: ${status} ${text}`)
  const { outcome, accepted = 0 } = JSON.parse(text) as { outcome: string; accepted?: number }
  if (outcome === 'partial') return { kind: 'partial', accepted }
  return { kind: outcome === 'none' ? 'refused' : 'unknown' }
}
