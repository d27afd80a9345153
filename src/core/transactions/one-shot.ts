// A transaction in one request: records for several partitions and topics, and what a group has consumed, all of it or nothing. The records
// are built first, so that the transaction begins with every partition it goes to, in one decision; then they are appended everywhere at
// the same time, and the transaction is committed when all of them are. One without records keeps that something else was done under its
// key.
//
// No step waits for another broker beyond the time of the request. What is not committed by then is aborted, also when its coordinator
// answers only later; at the latest by its time-out.

import type { ProduceOutcome, ProduceSession } from '../produce/index.ts'
import type { ProduceRefusal, TransactionHandle, TransactionsRefusal } from '../contracts/index.ts'
import type { BeginAsk, Begun, Ended, OffsetsAsk, OffsetsRefusal } from './asks.ts'
import type { Transactions } from './transactions.ts'

/** The transaction of sessions that are opened before it begins. They append nothing until then. */
export class LateTransaction implements TransactionHandle {
  coordinator = -1
  producerId = -1
  producerEpoch = -1
  token = ''

  begun(handle: TransactionHandle): void {
    Object.assign(this, handle)
  }
}

/** How much later than the time of the request a step may end, which keeps to that time by itself where all brokers answer. */
const GRACE_MS = 1_000

export interface OneShot<Besides = never> {
  /** Opened in `transaction`, with all their records. */
  readonly sessions: readonly ProduceSession[]
  readonly transaction: LateTransaction
  readonly offsets: OffsetsAsk | null
  readonly request: BeginAsk['request']
  readonly timeoutMs: number
  /** What a repeat of the request is answered with. */
  readonly resultOf: (outcomes: readonly ProduceOutcome[]) => string
  /**
   * Called when the request was not done before and its offsets are held: sessions for topics that are made only now, or why nothing is
   * to be appended.
   */
  readonly more?: () => Promise<readonly ProduceSession[] | Refused<Besides>>
  /** Done when all else is, and again where the end of the transaction does not arrive: resolves to why it cannot be. */
  readonly besides?: () => Promise<Besides | null>
}

interface Refused<Besides> {
  readonly kind: 'refused'
  readonly refusal: ProduceRefusal | OffsetsRefusal | Besides
}

export type OneShotOutcome<Besides = never> =
  | { readonly kind: 'committed'; readonly result: string; readonly isRepeat: boolean }
  /** `isUndecided`: it may have been committed all the same. Otherwise nothing of it is ever read. */
  | (Refused<Besides> & { readonly isUndecided: boolean })

export async function runOneShot<Besides = never>(
  transactions: Transactions,
  shot: OneShot<Besides>,
): Promise<OneShotOutcome<Besides>> {
  const { sessions, transaction, request, timeoutMs } = shot
  const { timers } = transactions
  const untilMs = timers.nowMs() + timeoutMs
  const leftMs = (): number => Math.max(0, Math.floor(untilMs - timers.nowMs()))
  const inTime = <Value>(step: Promise<Value>): Promise<Value | null> => timers.within(leftMs() + GRACE_MS, step)
  const late = { kind: 'refused', refusal: { kind: 'ack-timeout', timeoutMs }, isUndecided: false } as const
  const partitions = sessions.flatMap((session) =>
    session.partitions.map((partition) => ({ topicId: session.topic.id, partition })),
  )
  const runner = transactions.newRunner()
  const begin = (): Promise<Begun | TransactionsRefusal> =>
    transactions.begin({ name: null, runner, timeoutMs, waitMs: timeoutMs, partitions, request })
  const begun = await inTime(begin())
  if (begun?.kind !== 'begun') {
    for (const session of sessions) session.abandon()
    if (begun?.kind === 'request-kept') return { kind: 'committed', result: begun.result, isRepeat: true }
    if (runner !== undefined) {
      void untilKnown(transactions, timeoutMs, begun, async () => {
        const late = await begin()
        return late.kind === 'begun' ? end(transactions, late.handle, null, 0) : late
      })
    }
    return begun === null ? late : { kind: 'refused', refusal: begun, isUndecided: false }
  }
  transaction.begun(begun.handle)
  const appended = (await inTime(append(transactions, shot, () => (timers.nowMs() > untilMs ? late : null)))) ?? late
  const result = appended.kind === 'appended' ? shot.resultOf(appended.outcomes) : null
  const ended = await inTime(end(transactions, transaction, result, leftMs()))
  void untilKnown(transactions, timeoutMs, ended, () => end(transactions, transaction, result, 0))
  if (appended.kind === 'refused') return { ...appended, isUndecided: false }
  if (ended?.kind === 'ended') return { kind: 'committed', result: result!, isRepeat: false }
  const refusal = ended ?? { kind: 'unknown-outcome' }
  return { kind: 'refused', refusal, isUndecided: refusal.kind === 'unknown-outcome' }
}

/** All that belongs to the transaction. Once it is late nothing else is begun, since nobody waits for it. */
async function append<Besides>(
  transactions: Transactions,
  { sessions, transaction, offsets, more, besides }: OneShot<Besides>,
  lateness: () => Refused<never> | null,
): Promise<{ readonly kind: 'appended'; readonly outcomes: readonly ProduceOutcome[] } | Refused<Besides>> {
  const refuse = (refused: Refused<Besides>): Refused<Besides> => {
    for (const session of sessions) session.abandon()
    return refused
  }
  const held = offsets === null ? null : await transactions.hold(transaction, offsets)
  if (held !== null && held.kind !== 'held') return refuse({ kind: 'refused', refusal: held })
  const late = lateness()
  if (late !== null) return refuse(late)
  const added = more === undefined ? [] : await more()
  if ('kind' in added) return refuse(added)
  const outcomes = await Promise.all([...sessions, ...added].map((session) => session.finish()))
  const failed = outcomes.find(({ refusal }) => refusal !== null)
  if (failed !== undefined) return { kind: 'refused', refusal: failed.refusal! }
  if (besides === undefined) return { kind: 'appended', outcomes }
  const refusal = lateness()?.refusal ?? (await besides())
  return refusal === null ? { kind: 'appended', outcomes } : { kind: 'refused', refusal }
}

/**
 * Asks again where the answer has not come, for as long as the transaction may be open: whoever sent the request waits no more, but a
 * repeat of it does, and so do readers.
 */
async function untilKnown(
  { timers }: Transactions,
  openMs: number,
  answer: Begun | Ended | TransactionsRefusal | null,
  ask: () => Promise<Begun | Ended | TransactionsRefusal>,
): Promise<void> {
  const untilMs = timers.nowMs() + openMs
  for (let last = answer; timers.nowMs() < untilMs && (last === null || last.kind === 'unknown-outcome');) {
    last = await ask()
  }
}

/** Null result: it is aborted. Where that does not arrive, its time-out aborts it. */
function end(
  transactions: Transactions,
  { coordinator, producerId, producerEpoch, token }: TransactionHandle,
  result: string | null,
  waitMs: number,
): Promise<Ended | TransactionsRefusal> {
  const isCommitted = result !== null
  const id = { producerId, producerEpoch, token }
  return transactions.end(coordinator, { id, by: 'holder', isCommitted, result, waitMs: isCommitted ? waitMs : 0 })
}
