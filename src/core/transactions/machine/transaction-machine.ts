// All transactions of one partition of `__transactions`, as a machine on core/machine.
//
//   open ──▶ committing ──▶ committed      by its holder
//      └───▶ aborting ────▶ aborted        by its holder, one that takes over its name, its time-out, or an operator
//
// A transaction is one producer id with one epoch, for ever. So whatever is late, a commit, an abort or a record, can never reach another
// transaction than its own. The decision is the record that leaves `open`: partitions and groups are told only once that is committed.
//
// Producer ids are used again: under a name always the same, without a name the one that has rested longest. How the latest epochs of an
// id ended is remembered, since an answer may be lost and asked for again.

import {
  isPlanted,
  limits,
  PersistentMap,
  unreachable,
  type TransactionRefusal,
  type Ending,
} from '../../base/index.ts'
import { type Decision, type Machine, NO_TIMERS, type TimerChange } from '../../machine/index.ts'
import type {
  Begin,
  EndTransaction,
  JoinTransaction,
  RequestDigest,
  TransactionCommand,
  TransactionReply,
} from './commands.ts'
import { joinedWith } from './joining.ts'
import { outcomeOf, withOutcome } from './outcomes.ts'
import type { RequestChanged, TransactionChanged, TransactionsRecord } from './records.ts'

/** The latest transaction of each producer id, under the id in decimal. */
export type TransactionsView = PersistentMap<TransactionChanged>

export interface TransactionMachineOptions {
  /** 64 bits in hex that follow from a secret of 128, a producer id and an epoch, and from nothing less. */
  readonly tokenOf: (secret: string, producerId: number, producerEpoch: number) => string
  /** Whether every broker can read outcomes in rows: see `outcomes.ts`. */
  readonly countsRows: () => boolean
}

/**
 * An id without a name begins no more than so many transactions in `OUTCOME_KEPT_MS`, and at least twice as many outcomes are remembered:
 * each of them for at least that long.
 */
const EPOCHS_PER_STRETCH = 32
const OUTCOME_KEPT_MS = 120_000
/** After so long without a transaction a producer id is not used any more. */
const UNNAMED_KEPT_MS = 10 * 60_000
const NAMED_KEPT_MS = 7 * 24 * 60 * 60_000
const REQUEST_KEPT_MS = 24 * 60 * 60_000
const TIME_OUT_LOOK_MS = 5_000

type TransactionDecision = Decision<TransactionsRecord, TransactionReply, TransactionCommand>

export class TransactionMachine implements Machine<
  TransactionCommand,
  TransactionsRecord,
  TransactionReply,
  TransactionsView
> {
  readonly #tokenOf: TransactionMachineOptions['tokenOf']
  readonly #countsRows: TransactionMachineOptions['countsRows']
  #transactions: TransactionsView = PersistentMap.empty()
  /** Producer ids by name and owner: see `nameKey`. */
  readonly #byName = new Map<string, number>()
  /** Ids without a name whose transaction is complete: those that may begin another, and those that have to rest, the longest first. */
  readonly #ready = new Set<number>()
  readonly #resting = new Set<number>()
  /** The oldest first. */
  readonly #requests = new Map<string, RequestChanged>()
  /** Transactions that are not complete. */
  #underWay = 0

  constructor({ tokenOf, countsRows }: TransactionMachineOptions) {
    this.#tokenOf = tokenOf
    this.#countsRows = countsRows
  }

  decide(command: TransactionCommand, now: number): TransactionDecision {
    switch (command.kind) {
      case 'begin':
        return this.#decideBegin(command, now)
      case 'join':
        return this.#decideJoin(command)
      case 'end':
        return this.#decideEnd(command)
      case 'describe': {
        const found = this.#found(command.id)
        if ('secret' in found) return answered({ kind: 'described', transaction: found })
        if (found.kind !== 'past') return answered(found)
        return answered({ kind: 'transaction-ended', isCommitted: found.isCommitted, by: null })
      }
      case 'complete':
        return this.#decideComplete(command)
      case 'orphaned': {
        const transaction = this.#latest(command)
        if (transaction?.state !== 'open') return answered({ kind: 'done' })
        return { records: [ended(transaction, false, 'broker-gone')], reply: { kind: 'done' } }
      }
      case 'time-out': {
        const transaction = this.#latest(command)
        if (transaction?.state !== 'open') return answered({ kind: 'done' })
        // It began by the clock of another coordinator, which was ahead.
        if (transaction.startedAt > now)
          return { records: [{ ...transaction, startedAt: now }], reply: { kind: 'done' } }
        const leftMs = transaction.startedAt + transaction.timeoutMs - now
        if (leftMs > 0) return { records: [], reply: { kind: 'done' }, timers: [timeOut(transaction, leftMs)] }
        const aborted = ended(transaction, false, 'time-out')
        return { records: [aborted], reply: { kind: 'ended', isCommitted: false, isComplete: isComplete(aborted) } }
      }
      case 'forget': {
        const transaction = this.#latest(command)
        if (transaction === null || !isComplete(transaction)) return answered({ kind: 'done' })
        const { producerId } = transaction
        return { records: [{ kind: 'transaction-removed', producerId }], reply: { kind: 'done' } }
      }
      case 'forget-request': {
        const { keyHash } = command
        if (!this.#requests.has(keyHash)) return answered({ kind: 'done' })
        return { records: [{ kind: 'request-removed', keyHash }], reply: { kind: 'done' } }
      }
      default:
        return unreachable(command)
    }
  }

  apply(record: TransactionsRecord): readonly TimerChange<TransactionCommand>[] {
    switch (record.kind) {
      case 'transaction': {
        const { producerId, name, owner } = record
        this.#forget(producerId)
        this.#transactions = this.#transactions.with(String(producerId), record)
        if (name !== null) this.#byName.set(nameKey(name, owner), producerId)
        else if (isComplete(record)) (isSpent(record) ? this.#resting : this.#ready).add(producerId)
        if (!isComplete(record)) this.#underWay++
        return [clockOf(record)]
      }
      case 'transaction-removed': {
        this.#forget(record.producerId)
        this.#transactions = this.#transactions.without(String(record.producerId))
        return [{ timer: `id/${record.producerId}`, afterMs: null }]
      }
      case 'request': {
        const { keyHash } = record
        this.#requests.delete(keyHash)
        this.#requests.set(keyHash, record)
        return [{ timer: `key/${keyHash}`, afterMs: REQUEST_KEPT_MS, command: { kind: 'forget-request', keyHash } }]
      }
      case 'request-removed':
        this.#requests.delete(record.keyHash)
        return [{ timer: `key/${record.keyHash}`, afterMs: null }]
      default:
        return unreachable(record)
    }
  }

  view(): TransactionsView {
    return this.#transactions
  }

  snapshot(): Iterable<TransactionsRecord> {
    return [...this.#transactions.values(), ...this.#requests.values()]
  }

  /** Before another record of the id is applied. */
  #forget(producerId: number): void {
    const before = this.#transactions.get(String(producerId))
    if (before !== undefined && !isComplete(before)) this.#underWay--
    const key = before === undefined || before.name === null ? '' : nameKey(before.name, before.owner)
    if (this.#byName.get(key) === producerId) this.#byName.delete(key)
    this.#ready.delete(producerId)
    this.#resting.delete(producerId)
  }

  // --- to begin --------------------------------------------------------------------------------------------------------

  #decideBegin(command: Begin, now: number): TransactionDecision {
    const { name, owner, request, runner } = command
    const earlier = request === null ? null : this.#earlierRequest(request, runner?.attempt)
    if (earlier !== null) return answered(earlier)
    const before = name === null ? this.#rested(now) : this.#named(name, owner)
    if (before !== null && !isComplete(before)) {
      const { producerId, producerEpoch } = before
      const records = before.state === 'open' ? [ended(before, false, 'successor')] : []
      return { records, reply: { kind: 'wait-for', producerId, producerEpoch } }
    }
    if (this.#underWay >= limits.TRANSACTIONS_PER_COORDINATOR_MAX) {
      return answered({ kind: 'too-many-transactions', transactionsMax: limits.TRANSACTIONS_PER_COORDINATOR_MAX })
    }
    if (before === null && this.#transactions.size >= limits.TRANSACTION_IDS_PER_COORDINATOR_MAX) {
      return answered({ kind: 'too-many-transactions', transactionsMax: limits.TRANSACTION_IDS_PER_COORDINATOR_MAX })
    }
    const begun = before === null ? firstOf(command, now) : nextOf(before, command, now, this.#countsRows())
    if (begun === null) return answered({ kind: 'needs-producer-id' })
    const transaction = joinedWith(begun, command.partitions, [])
    if ('max' in transaction) return answered(transaction)
    return {
      records: request === null ? [transaction] : [transaction, ...this.#requestRecords(request, transaction)],
      reply: this.#begun(transaction),
    }
  }

  #begun({ producerId, producerEpoch, secret, startedAt, timeoutMs }: TransactionChanged): TransactionReply {
    const id = { producerId, producerEpoch, token: this.#tokenOf(secret, producerId, producerEpoch) }
    return { kind: 'begun', id, expiresAt: startedAt + timeoutMs }
  }

  /** What a request is told that was sent before under the same key; null: it runs now. */
  #earlierRequest({ keyHash, digest }: RequestDigest, attempt: number | undefined): TransactionReply | null {
    const known = this.#requests.get(keyHash)
    if (known === undefined) return null
    const { producerId, producerEpoch, result } = known
    const transaction = this.#latest(known)
    const isUnderWay = ['open', 'committing'].includes(transaction?.state ?? '')
    if (result === null && !isUnderWay) return null
    if (known.digest !== digest) return { kind: 'request-conflict' }
    if (attempt !== undefined && transaction?.state === 'open' && transaction.runner?.attempt === attempt) {
      return this.#begun(transaction)
    }
    return result === null ? { kind: 'wait-for', producerId, producerEpoch } : { kind: 'request-kept', result }
  }

  /** With that of the oldest, where there are too many. */
  #requestRecords(
    { keyHash, digest }: RequestDigest,
    { producerId, producerEpoch }: TransactionChanged,
  ): TransactionsRecord[] {
    const records: TransactionsRecord[] = [
      { kind: 'request', keyHash, digest, producerId, producerEpoch, result: null },
    ]
    const [oldest] = this.#requests.keys()
    if (this.#requests.size >= limits.TRANSACTION_REQUESTS_PER_COORDINATOR_MAX && oldest !== keyHash) {
      records.push({ kind: 'request-removed', keyHash: oldest })
    }
    return records
  }

  /** One that was begun while callers were not told apart is taken over by the first who asks. */
  #named(name: string, owner: string | undefined): TransactionChanged | null {
    const producerId = this.#byName.get(nameKey(name, owner)) ?? this.#byName.get(nameKey(name, undefined))
    return producerId === undefined ? null : this.#transactions.get(String(producerId))!
  }

  /** An id without a name that may be used again. */
  #rested(now: number): TransactionChanged | null {
    const [producerId] = this.#ready.size > 0 ? this.#ready : this.#resting
    const transaction = this.#transactions.get(String(producerId)) ?? null
    if (transaction === null || (isSpent(transaction) && now - transaction.stretchAt < OUTCOME_KEPT_MS)) return null
    return transaction
  }

  // --- to join and to end ----------------------------------------------------------------------------------------------

  #decideJoin({ id, partitions, groups }: JoinTransaction): TransactionDecision {
    const found = this.#found(id)
    if (!('secret' in found)) {
      if (found.kind !== 'past') return answered(found)
      const { isCommitted, isNamed, currentEpoch } = found
      if (isNamed && !isCommitted) return answered({ kind: 'transaction-fenced', currentEpoch })
      return answered({ kind: 'transaction-ended', isCommitted, by: null })
    }
    if (found.state !== 'open') return answered(refusalOf(found))
    const joined = joinedWith(found, partitions, groups)
    if ('max' in joined) return answered(joined)
    return { records: joined === found ? [] : [joined], reply: { kind: 'joined' } }
  }

  #decideEnd({ id, by, isCommitted, result }: EndTransaction): TransactionDecision {
    const found = this.#found(id)
    if (!('secret' in found)) {
      if (found.kind !== 'past') return answered(found)
      if (found.isCommitted === isCommitted) return answered({ kind: 'ended', isCommitted, isComplete: true })
      const { isNamed, currentEpoch } = found
      if (isNamed && isCommitted) return answered({ kind: 'transaction-fenced', currentEpoch })
      return answered({ kind: 'transaction-ended', isCommitted: found.isCommitted, by: null })
    }
    if (found.state !== 'open') {
      if (wasCommitted(found) !== isCommitted) return answered(refusalOf(found))
      return answered({ kind: 'ended', isCommitted, isComplete: isComplete(found) })
    }
    const decided = ended(found, isCommitted, by)
    const records: TransactionsRecord[] = [decided]
    const request = found.request === null ? undefined : this.#requests.get(found.request)
    if (isCommitted && result !== null && request !== undefined) records.push({ ...request, result })
    return { records, reply: { kind: 'ended', isCommitted, isComplete: isComplete(decided) } }
  }

  #decideComplete(command: { producerId: number; producerEpoch: number }): TransactionDecision {
    const transaction = this.#latest(command)
    if (transaction === null || transaction.state === 'open' || isComplete(transaction)) {
      return answered({ kind: 'done' })
    }
    const state = wasCommitted(transaction) ? 'committed' : 'aborted'
    return { records: [{ ...transaction, state }], reply: { kind: 'done' } }
  }

  /** Null: another transaction has begun under the producer id since, or it is gone. */
  #latest({ producerId, producerEpoch }: { producerId: number; producerEpoch: number }): TransactionChanged | null {
    const transaction = this.#transactions.get(String(producerId))
    return transaction?.producerEpoch === producerEpoch ? transaction : null
  }

  #found({ producerId, producerEpoch, token }: EndTransaction['id']): TransactionChanged | Past | TransactionRefusal {
    const transaction = this.#transactions.get(String(producerId))
    if (transaction === undefined || producerEpoch > transaction.producerEpoch) return { kind: 'unknown-transaction' }
    if (token !== null && token !== this.#tokenOf(transaction.secret, producerId, producerEpoch)) {
      return { kind: 'unknown-transaction' }
    }
    const { producerEpoch: currentEpoch, past, name } = transaction
    if (producerEpoch === currentEpoch || (NARU_PLANTS && isPlanted('end-any-epoch'))) return transaction
    const isCommitted = outcomeOf(past, currentEpoch - producerEpoch - 1)
    if (isCommitted === null) return { kind: 'transaction-expired' }
    return { kind: 'past', isCommitted, isNamed: name !== null, currentEpoch }
  }
}

/** An earlier transaction of a producer id. */
interface Past {
  readonly kind: 'past'
  readonly isCommitted: boolean
  readonly isNamed: boolean
  readonly currentEpoch: number
}

export function isComplete({ state }: Pick<TransactionChanged, 'state'>): boolean {
  return state === 'committed' || state === 'aborted'
}

/** Of a transaction that is decided. */
export function wasCommitted({ state }: TransactionChanged): boolean {
  return state === 'committing' || state === 'committed'
}

/** Two principals may use one name, and never meet: neither can hold up the other. */
function nameKey(name: string, owner = ''): string {
  return `${name}
${owner}`
}

/** Its id has begun as many transactions as it may in `OUTCOME_KEPT_MS`. */
function isSpent({ producerEpoch, stretchEpoch }: TransactionChanged): boolean {
  return producerEpoch + 1 - stretchEpoch >= EPOCHS_PER_STRETCH
}

/** Why a transaction that is decided takes nothing more. */
function refusalOf(transaction: TransactionChanged): TransactionRefusal {
  const { by, producerEpoch } = transaction
  if (by === 'successor') return { kind: 'transaction-fenced', currentEpoch: producerEpoch + 1 }
  return { kind: 'transaction-ended', isCommitted: wasCommitted(transaction), by }
}

/** Where nobody has to be told it is complete at once. */
function ended(transaction: TransactionChanged, isCommitted: boolean, by: Ending): TransactionChanged {
  const isAlone = transaction.partitions.length === 0 && transaction.groups.length === 0
  if (isCommitted) return { ...transaction, by, state: isAlone ? 'committed' : 'committing' }
  return { ...transaction, by, state: isAlone ? 'aborted' : 'aborting' }
}

/** Epochs begin at 1: an epoch of 0 is granted to producers outside of transactions. Null: there is no id for it. */
function firstOf({ name, owner, runner, timeoutMs, fresh, request }: Begin, now: number): TransactionChanged | null {
  if (fresh === null) return null
  return {
    kind: 'transaction',
    ...fresh,
    producerEpoch: 1,
    name,
    state: 'open',
    by: null,
    partitions: [],
    groups: [],
    owner,
    runner,
    startedAt: now,
    timeoutMs,
    request: request?.keyHash ?? null,
    past: '',
    stretchEpoch: 1,
    stretchAt: now,
  }
}

function nextOf(
  before: TransactionChanged,
  { owner, runner, timeoutMs, request }: Begin,
  now: number,
  countsRows: boolean,
): TransactionChanged {
  const producerEpoch = before.producerEpoch + 1
  const { stretchEpoch, stretchAt } = isSpent(before) ? { stretchEpoch: producerEpoch, stretchAt: now } : before
  const past = withOutcome(before.past, wasCommitted(before), countsRows)
  return {
    ...before,
    producerEpoch,
    owner,
    runner,
    state: 'open',
    by: null,
    partitions: [],
    groups: [],
    startedAt: now,
    timeoutMs,
    request: request?.keyHash ?? null,
    past,
    stretchEpoch,
    stretchAt,
  }
}

/** Timers begin anew with each coordinator, and the time of a transaction does not: it is looked at more often than once. */
function timeOut({ producerId, producerEpoch }: TransactionChanged, leftMs: number): TimerChange<TransactionCommand> {
  const afterMs = Math.min(leftMs, TIME_OUT_LOOK_MS)
  return { timer: `id/${producerId}`, afterMs, command: { kind: 'time-out', producerId, producerEpoch } }
}

function clockOf(transaction: TransactionChanged): TimerChange<TransactionCommand> {
  const { producerId, producerEpoch, state, name, timeoutMs } = transaction
  const timer = `id/${producerId}`
  if (state === 'open') return timeOut(transaction, timeoutMs)
  if (!isComplete(transaction)) return { timer, afterMs: null }
  const afterMs = name === null ? UNNAMED_KEPT_MS : NAMED_KEPT_MS
  return { timer, afterMs, command: { kind: 'forget', producerId, producerEpoch } }
}

function answered(reply: TransactionReply): TransactionDecision {
  return { records: [], reply, timers: NO_TIMERS }
}
