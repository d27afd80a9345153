// Operations under /v1/transactions. Records are added to a transaction with `?transaction=` on the produce routes.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../core/base/index.ts'
import { HOLDERS_LEVEL, type PartitionImage } from '../../../core/cluster/index.ts'
import type { DescribedTransaction } from '../../../core/transactions/index.ts'
import type { TransactionsRefusal } from '../../../core/contracts/index.ts'
import type { Caller } from '../../auth/index.ts'
import {
  durationText,
  heldTransaction,
  heldTransactionText,
  Problem,
  problemOf,
  readShape,
  readTransaction,
  transactionText,
} from '../../wire/index.ts'
import {
  GroupCommittedShape,
  problemOfGroup,
  TransactionOffsets,
  TransactionOffsetsShape,
  givenOffsets,
} from '../groups/index.ts'
import {
  TransactionBegin,
  type TransactionBegunView,
  TransactionBegunShape,
  TransactionEndedShape,
  type TransactionEndedView,
  TransactionListShape,
  type TransactionListView,
  TransactionShape,
  type TransactionView,
} from './schemas.ts'
import {
  jsonAnswer,
  problemAnswer,
  PASSED_ON,
  type ControlCall,
  type ControlPath,
  type Operation,
} from '../../http/index.ts'

/**
 * How long a commit waits by default for its markers to reach every partition, and how long a begin waits for the
 * previous transaction to end.
 */
const WAIT_MS = 5_000
/** Maximum value of the `olderThan` parameter: one year. */
const AGE_MS_MAX = 365 * 86_400_000
const PAGE_DEFAULT = 100
const PAGE_MAX = 1_000
const STATES = ['open', 'committing', 'aborting', 'committed', 'aborted'] as const

const WAITS = {
  name: 'wait',
  about: 'How long to wait for the outcome to reach every partition and group of the transaction, at most 60s.',
  shape: durationText(limits.FETCH_WAIT_MS_MAX).default('5s'),
}
const COORDINATED = [
  ...(['loading', 'not-coordinator', 'partition-offline', 'disk-low', 'shutting-down', 'outcome-unknown'] as const),
] as const
const OF_ONE = ['malformed', 'unknown-transaction', 'transaction-expired', ...COORDINATED] as const

export const transactionOperations: readonly Operation[] = [
  {
    id: 'beginTransaction',
    method: 'POST',
    path: '/v1/transactions',
    leader: 'any',
    needs: [['write', 'any-topic']],
    tag: 'transactions',
    summary: 'Begin a transaction',
    body: { shape: TransactionBegin, isOptional: true },
    answers: { 201: { about: 'The transaction is open.', shape: TransactionBegunShape } },
    problems: ['malformed', 'invalid', 'unsupported', 'busy', 'transaction-pending', ...COORDINATED],
    run: begin,
  },
  {
    id: 'listTransactions',
    method: 'GET',
    path: '/v1/transactions',
    leader: 'any',
    needs: [['monitor', 'cluster']],
    tag: 'transactions',
    summary: 'List transactions',
    query: [
      {
        name: 'state',
        about:
          'Return only transactions in this state. By default, returns those that are open, committing or aborting.',
        shape: z.enum(STATES),
      },
      {
        name: 'olderThan',
        about: 'Return only transactions that began at least this long ago, such as 5m.',
        shape: durationText(AGE_MS_MAX),
      },
      {
        name: 'limit',
        about: 'Maximum number of transactions to return.',
        shape: z.int().min(1).max(PAGE_MAX).default(PAGE_DEFAULT),
      },
    ],
    answers: { 200: { about: 'The matching transactions, oldest first.', shape: TransactionListShape } },
    problems: ['malformed', 'unknown-parameter', 'loading', 'not-coordinator', 'shutting-down'],
    run: list,
  },
  {
    id: 'getTransaction',
    method: 'GET',
    path: '/v1/transactions/{transaction}',
    leader: 'any',
    needs: 'admitted',
    tag: 'transactions',
    summary: 'Get a transaction',
    answers: {
      200: {
        about: 'The transaction. If a newer transaction has reused its producer id, only the outcome is returned.',
        shape: z.union([TransactionShape, TransactionEndedShape]),
      },
    },
    problems: OF_ONE.filter((code) => code !== 'outcome-unknown' && code !== 'disk-low'),
    run: get,
  },
  {
    id: 'putTransactionOffsets',
    method: 'POST',
    path: '/v1/transactions/{transaction}/offsets',
    leader: 'any',
    // The group name is in the request body, so the handler checks the group permission.
    needs: [['write', 'any-topic']],
    tag: 'transactions',
    summary: 'Add consumer group offsets to a transaction',
    body: { shape: TransactionOffsetsShape, isOptional: false },
    answers: { 200: { about: 'The offsets are pending until the transaction ends.', shape: GroupCommittedShape } },
    problems: [
      ...(['invalid', 'limit-reached', 'fenced', 'transaction-ended', 'unknown-topic', 'unknown-partition'] as const),
      ...(['unknown-group', 'beyond-end', 'foreign-topic', 'not-held', 'group-not-empty', 'offsets-pending'] as const),
      ...OF_ONE,
    ],
    run: putOffsets,
  },
  {
    id: 'commitTransaction',
    method: 'POST',
    path: '/v1/transactions/{transaction}/commit',
    leader: 'any',
    needs: [['write', 'any-topic']],
    tag: 'transactions',
    summary: 'Commit a transaction',
    query: [WAITS],
    answers: { 200: { about: 'The transaction is committed.', shape: TransactionEndedShape } },
    problems: ['unknown-parameter', 'fenced', 'transaction-ended', ...OF_ONE],
    run: (path, call) => end(path, call, true),
  },
  {
    id: 'abortTransaction',
    method: 'POST',
    path: '/v1/transactions/{transaction}/abort',
    leader: 'any',
    needs: 'admitted',
    tag: 'transactions',
    summary: 'Abort a transaction',
    query: [WAITS],
    answers: { 200: { about: 'The transaction is aborted.', shape: TransactionEndedShape } },
    problems: ['unknown-parameter', 'transaction-ended', ...OF_ONE],
    run: (path, call) => end(path, call, false),
  },
]

async function begin(path: ControlPath, { body, caller }: ControlCall): Promise<Response> {
  const given = readShape(TransactionBegin, body.length === 0 ? new TextEncoder().encode('{}') : body)
  if (given instanceof Problem) return problemAnswer(given)
  const { name = null, timeoutMs } = given
  const begun = await path.broker.transactions.begin({
    name,
    timeoutMs,
    waitMs: WAIT_MS,
    partitions: [],
    request: null,
    ...ownerOf(path, caller),
  })
  if (begun.kind !== 'begun') return refused(begun as TransactionsRefusal)
  const { handle, expiresAt } = begun
  const view: TransactionBegunView = {
    transaction: heldTransactionText(handle, caller),
    producerId: handle.producerId,
    producerEpoch: handle.producerEpoch,
    expiresAt: new Date(expiresAt).toISOString(),
  }
  return jsonAnswer(view, 201)
}

/** Returns the owner field of a new transaction. It is empty if the cluster does not distinguish between principals. */
function ownerOf({ broker }: ControlPath, caller: Caller): { readonly owner?: string } {
  const { featureLevel } = broker.image
  const { by } = caller.askerAt(featureLevel)
  return featureLevel < HOLDERS_LEVEL || by === undefined ? {} : { owner: by }
}

async function end(
  { broker }: ControlPath,
  { address, caller, query }: ControlCall,
  isCommitted: boolean,
): Promise<Response> {
  const waitMs = query.duration('wait', WAIT_MS, limits.FETCH_WAIT_MS_MAX)
  if (waitMs instanceof Problem) return problemAnswer(waitMs)
  const given = isCommitted
    ? heldTransaction(address.transaction, caller)
    : transactionFor('operate', address.transaction, caller)
  if (given instanceof Problem) return problemAnswer(given)
  const { coordinator, ...id } = given
  const by = id.token === null ? 'operator' : 'holder'
  const ended = await broker.transactions.end(coordinator, { id, by, isCommitted, result: null, waitMs })
  if (ended.kind !== 'ended') return refused(ended)
  const view: TransactionEndedView = {
    transaction: address.transaction,
    state: ended.isCommitted ? 'committed' : 'aborted',
    visible: ended.isVisible,
  }
  return jsonAnswer(view)
}

/**
 * Parses a transaction id and authorizes the caller. The short id shown in lists has no token, so it requires a cluster
 * permission. The client that began the transaction has the full id.
 */
function transactionFor(
  action: 'monitor' | 'operate',
  text: string,
  caller: Caller,
): ReturnType<typeof readTransaction> {
  const given = readTransaction(text, caller)
  if (given instanceof Problem) return given
  if (given.token === null) return caller.clusterRefusal(action) ?? given
  return caller.mayOnSomeTopic('write') ? given : caller.refusal('write', { topic: '*' })
}

async function putOffsets(path: ControlPath, { address, caller, body }: ControlCall): Promise<Response> {
  const handle = heldTransaction(address.transaction, caller)
  if (handle instanceof Problem) return problemAnswer(handle)
  const given = readShape(TransactionOffsets, body)
  if (given instanceof Problem) return problemAnswer(given)
  const denied = caller.groupRefusal('consume', given.group)
  if (denied !== null) return problemAnswer(denied)
  const offsets = givenOffsets(path, caller, given)
  if (offsets instanceof Problem) return problemAnswer(offsets)
  const { group, member = null, generation = null } = given
  const held = await path.broker.transactions.hold(handle, {
    group,
    member,
    generation,
    offsets,
    ...caller.askerAt(path.broker.image.featureLevel),
  })
  if (held.kind === 'held') return jsonAnswer({ group, count: offsets.length })
  if (held.kind !== 'offsets-refused') return refused(held)
  // The transaction has already ended at the group coordinator. Query the transaction coordinator for its outcome.
  const isSettled = held.refusal.kind === 'offsets-settled'
  const ended = isSettled ? await path.broker.transactions.join(handle, [], [group]) : null
  return ended === null ? problemAnswer(problemOfGroup(held.refusal, path.broker.image)) : refused(ended)
}

async function get(path: ControlPath, { address, caller }: ControlCall): Promise<Response> {
  const given = transactionFor('monitor', address.transaction, caller)
  if (given instanceof Problem) return problemAnswer(given)
  const { coordinator, ...id } = given
  const described = await path.broker.transactions.describe(coordinator, id)
  if (!('state' in described) && described.kind === 'transaction-ended') {
    const state = described.isCommitted ? 'committed' : 'aborted'
    return jsonAnswer({ transaction: address.transaction, state, visible: true } satisfies TransactionEndedView)
  }
  if ('state' in described) return jsonAnswer(viewOf(path, described))
  if (described.kind !== 'unknown-outcome') return refused(described)
  return problemAnswer(
    new Problem(
      'loading',
      'The transaction coordinator or too many of its replicas are not responding. Retry shortly.',
    ),
  )
}

/** Lists transactions by merging the results of all transaction coordinators. */
async function list(path: ControlPath, { query, caller, headers, request }: ControlCall): Promise<Response> {
  const limit = query.integer('limit', PAGE_DEFAULT, 1, PAGE_MAX)
  if (limit instanceof Problem) return problemAnswer(limit)
  const state = query.get('state')
  if (state !== undefined && !STATES.some((known) => known === state)) {
    return problemAnswer(new Problem('malformed', `state must be one of ${STATES.join(', ')}`, { parameter: 'state' }))
  }
  const olderThanMs = query.duration('olderThan', 0, AGE_MS_MAX)
  if (olderThanMs instanceof Problem) return problemAnswer(olderThanMs)
  const { transactions: own } = path.broker
  const others = headers[PASSED_ON] === undefined ? own.others() : { addresses: [] }
  if ('kind' in others) return refused(others)
  const found: TransactionView[] = []
  let isCut = false
  for (const transaction of own.all()) {
    const isMeant = state === undefined ? !isComplete(transaction) : transaction.state === state
    if (isMeant) found.push(viewOf(path, transaction))
  }
  for (const answer of await Promise.all(others.addresses.map((address) => path.askOther(request, caller, address)))) {
    if (answer.status !== 200) return answer
    const page = (await answer.json()) as TransactionListView
    found.push(...page.transactions)
    isCut ||= page.isCut
  }
  const old = found.filter(({ ageMs }) => ageMs >= olderThanMs)
  old.sort((a, b) => b.ageMs - a.ageMs)
  const view: TransactionListView = { transactions: old.slice(0, limit), isCut: isCut || old.length > limit }
  return jsonAnswer(view)
}

function isComplete({ state }: DescribedTransaction): boolean {
  return state === 'committed' || state === 'aborted'
}

function viewOf({ broker }: ControlPath, transaction: DescribedTransaction): TransactionView {
  const { name, state, by, startedAt, timeoutMs, producerId, producerEpoch, partitions, groups } = transaction
  return {
    transaction: transactionText(transaction),
    name,
    state,
    endedBy: by,
    startedAt: new Date(startedAt).toISOString(),
    ageMs: Math.max(0, broker.nowMs() - startedAt),
    timeoutMs,
    producerId,
    producerEpoch,
    partitions: partitions.flatMap(({ topicId, partitions: list }) => {
      const topic = broker.image.topicById(topicId)
      if (topic === null) return []
      const isLeaderless = ({ partition, leader }: PartitionImage): boolean =>
        leader === null && list.includes(partition)
      const withoutLeader = topic.partitions.filter(isLeaderless).map(({ partition }) => partition)
      return [{ topic: topic.name, partitions: [...list], ...(withoutLeader.length > 0 && { withoutLeader }) }]
    }),
    groups: [...groups],
  }
}

function refused(refusal: TransactionsRefusal): Response {
  return problemAnswer(problemOf(refusal))
}
