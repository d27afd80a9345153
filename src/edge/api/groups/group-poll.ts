// POST …/members/{member}/poll: acts as a heartbeat, commits the offsets in `commit` and returns the next records from
// the member's assigned partitions. A poll reads and waits like any fetch, but also wakes when the member's status
// changes. The response ends with that status.

import type { FetchPosition, FetchRefusal, FetchRequest, TransactionHandle } from '../../../core/contracts/index.ts'
import type { FetchSession } from '../../../core/fetch/index.ts'
import { type GroupsRefusal, MemberPoll, type Membership, type OffsetCommit } from '../../../core/groups/index.ts'
import { CURSOR_SPANS_LEVEL } from '../../../core/cluster/index.ts'
import { commitsOf, withoutGone } from './group-commits.ts'
import { cursorOf, heldTransaction, Problem, problemOf } from '../../wire/index.ts'
import { isMembership, standingText } from './group-views.ts'
import { problemOfMember } from './group-refusal.ts'
import {
  bodyAnswer,
  jsonText,
  problemAnswer,
  declaredBytes,
  type Call,
  type DataPath,
  Query,
  type Address,
  type AnswerShare,
} from '../../http/index.ts'
import {
  amountsOf,
  type FetchCall,
  formOf,
  isUncommittedIn,
  Gathering,
  Patience,
  readsRefusal,
  ARRIVAL_MS,
  likelyBytes,
  placeHeaders,
  placeText,
  refusalOfAll,
} from '../records/index.ts'

interface PollCall {
  readonly asked: FetchCall
  readonly commit: readonly OffsetCommit[]
  readonly generation: number | null
  readonly transaction: TransactionHandle | null
}

interface MemberFetch extends FetchCall {
  /** True if the request carries an outdated generation, in which case the broker responds immediately. */
  readonly isNews: boolean
  readonly isSeen: (topic: string) => boolean
}

const KNOWN = ['wait', 'limit', 'maxBytes', 'isolation', 'commit', 'generation', 'transaction', 'format']
const NO_COMMIT: readonly OffsetCommit[] = []
const NO_BYTES = new Uint8Array(0)
const NOWHERE = '"cursor":"","caughtUp":false,"partitions":[]'
/** Base fetch request of a poll. The topics and start offsets come from the member's assignment instead. */
const WHOLE: FetchRequest = { topics: [], partition: null, start: { kind: 'earliest' }, until: null, clamp: false }
const WHOLE_CLAMPED: FetchRequest = { ...WHOLE, clamp: true }
const OPEN = new TextEncoder().encode('{"records":[')

export async function pollMember(path: DataPath, { group, member }: Address, call: Call): Promise<Response> {
  const read = readPollCall(call)
  if (read instanceof Problem) {
    return path.bodies.refuse(call.request, declaredBytes(call.headers['content-length']), read)
  }
  const { asked, generation, transaction } = read
  const ended = transaction === null ? null : await path.broker.transactions.join(transaction, [], [])
  if (ended !== null) return problemAnswer(problemOf(ended))
  const commit = withoutGone(read.commit, path.broker.image)
  const unseen = call.caller.positionsRefusal(commit, path.broker.image)
  if (unseen !== null) return problemAnswer(unseen)
  const asker = call.caller.askerAt(path.broker.image.featureLevel)
  const ask = { group, member, generation, commit, waitMs: asked.waitMs, ...asker }
  const poll = await path.broker.groups.poll(
    transaction === null ? ask : { ...ask, transaction },
    asked.request.isUncommitted,
  )
  if (!(poll instanceof MemberPoll)) return refused(path, poll, member)
  const denied = readsRefusal(call, poll.session)
  if (denied !== null) return deniedAnswer(poll, denied)
  try {
    const isNews = generation !== null && generation !== poll.membership.member.generation
    const { tags, membership } = poll
    const request = membership.settings.from === 'none' ? WHOLE : WHOLE_CLAMPED
    const isSeen = (topic: string): boolean => call.caller.mayOnTopic('describe', topic)
    const fetch = { ...asked, request, tags, isNews, isSeen, waitMs: isNews ? 0 : asked.waitMs }
    return await taken(path, fetch, poll, call)
  } catch (error) {
    await poll.end()
    throw error
  }
}

function readPollCall({ request, queryText, headers, caller }: Call): PollCall | Problem {
  const declared = declaredBytes(headers['content-length'])
  if (declared > 0 || (declared < 0 && request.body !== null)) {
    return new Problem(
      'malformed',
      'A poll request must not have a body. To commit offsets, use the commit query parameter.',
    )
  }
  const query = Query.parse(queryText, KNOWN)
  if (query instanceof Problem) return query
  const form = formOf(query, headers, false)
  if (form instanceof Problem) return form
  const amounts = amountsOf(query, false)
  if (amounts instanceof Problem) return amounts
  const commitText = query.get('commit') ?? ''
  const commit = commitText === '' ? NO_COMMIT : commitsOf(commitText, 'commit')
  if (commit instanceof Problem) return commit
  const isUncommitted = isUncommittedIn(query)
  if (isUncommitted instanceof Problem) return isUncommitted
  const generation = query.integer('generation', -1, 0, Number.MAX_SAFE_INTEGER)
  if (generation instanceof Problem) return generation
  const transactionText = query.get('transaction')
  const transaction = transactionText === undefined ? null : heldTransaction(transactionText, caller)
  if (transaction instanceof Problem) return transaction
  if (transaction !== null && commit.length > 0) {
    const how = 'POST /v1/transactions/{transaction}/offsets'
    return new Problem(
      'malformed',
      'commit cannot be used with transaction, because it takes effect even if the transaction aborts. Use ' +
        `${how} instead.`,
    )
  }
  return {
    transaction,
    asked: {
      request: { ...WHOLE, isUncommitted },
      ...amounts,
      form,
      follow: false,
      tags: null,
      isManyTopics: true,
      previewBytes: Infinity,
      match: null,
    },
    commit,
    generation: generation < 0 ? null : generation,
  }
}

async function deniedAnswer(poll: MemberPoll, denied: Problem): Promise<Response> {
  await poll.end()
  return problemAnswer(denied)
}

/** Waits and reads until a response is ready. */
async function taken(path: DataPath, asked: MemberFetch, poll: MemberPoll, call: Call): Promise<Response> {
  const patience = new Patience(path, poll.session, asked, call, () => poll.isChanged)
  const share = path.answers.share(call)
  try {
    for (;;) {
      await patience.wait()
      const { denied } = patience
      if (denied !== null) return await deniedAnswer(poll, denied)
      // Stop if the member's status changed or the client disconnected. Undelivered records must not count as sent.
      if (poll.isChanged || call.request.signal.aborted) return emptyAnswer(path, asked, poll)
      const answer = await gathered(path, asked, poll, patience, share)
      if (answer !== null) return answer
    }
  } finally {
    share.end()
    patience.end()
  }
}

/**
 * Reads the available records and builds the response. Returns null if there are none yet and the poll can keep
 * waiting.
 */
async function gathered(
  path: DataPath,
  asked: MemberFetch,
  poll: MemberPoll,
  patience: Patience,
  share: AnswerShare,
): Promise<Response | null> {
  const { session } = poll
  if (!share.admits(likelyBytes(session, asked))) return busy(poll, share)
  const out = share.buffer()
  if (asked.form === 'json') out.append(OPEN)
  const gathering = new Gathering(session, asked, path.records, out, share)
  const bounds = { ...asked, mayRead: (position: FetchPosition) => poll.mayRead(position) }
  await gathering.fill(bounds)
  if (session.isPending) await gathering.fillWithArrivals(bounds, path.broker.monotonicMs() + ARRIVAL_MS)
  if (gathering.recordCount === 0) {
    const refusal = refusalOf(session)
    if (refusal !== null) {
      await poll.end()
      return problemAnswer(problemOf(refusal))
    }
    const mayGoOn = !patience.isOver && !gathering.isSpent && !poll.isFull && refusalOfAll(session) === null
    if (mayGoOn && (gathering.scannedBytes > 0 || session.isCaughtUp)) {
      share.rest()
      return null
    }
    if (patience.isOver && !asked.isNews && gathering.scannedBytes === 0 && poll.undecided !== null) {
      await poll.end()
      return refused(path, poll.undecided, poll.membership.member.member)
    }
  }
  if (!share.admits(out.length)) return await busy(poll, share)
  // Serialize the session's positions before the poll ends, because ending it closes the remote partition readers.
  const isWhole = poll.undecided === null
  const saysWhere = path.broker.image.featureLevel >= CURSOR_SPANS_LEVEL
  const cursor = cursorOf(session, saysWhere ? poll.began : null)
  const headers = asked.form === 'json' ? null : placeHeaders(session, isWhole, cursor)
  const place = headers === null ? placeText(session, true, isWhole, cursor) : ''
  // From this point the records count as delivered to the member, even if another of its requests arrives in between.
  const standing = await poll.sending()
  if (!isMembership(standing)) return refused(path, standing, poll.membership.member.member)
  gathering.countFor(path.broker, 'group')
  if (headers !== null) return share.lines({ ...headers, ...memberHeaders(standing) })
  out.text(`${place.slice(0, -1)},${standingText(standing, asked.isSeen)}}`)
  return share.json()
}

/**
 * Returns the first partition read error, or null. Deleted topics are ignored, because they are about to leave the
 * member's assignment.
 */
function refusalOf({ positions }: FetchSession): FetchRefusal | null {
  const refused = positions.find(({ problem }) => problem !== null && problem.kind !== 'unknown-topic')
  return refused?.problem ?? null
}

/** Ends the poll with a response that contains only the member's status, without records or a cursor. */
async function emptyAnswer(path: DataPath, { form, isSeen }: MemberFetch, poll: MemberPoll): Promise<Response> {
  const standing = await poll.end()
  if (!isMembership(standing)) return refused(path, standing, poll.membership.member.member)
  if (form === 'json') return jsonText(`{"records":[],${NOWHERE},${standingText(standing, isSeen)}}`)
  const nowhere = { 'naru-cursor': '', 'naru-caught-up': 'false' }
  return bodyAnswer(NO_BYTES, 'application/x-ndjson', { ...nowhere, ...memberHeaders(standing) })
}

/** Ends the poll without delivering records and returns an overload error that the member can retry. */
async function busy(poll: MemberPoll, share: AnswerShare): Promise<Response> {
  await poll.end()
  return problemAnswer(share.refusal())
}

function memberHeaders({ member }: Membership): Record<string, string> {
  return { 'naru-generation': String(member.generation), 'naru-member-state': member.state }
}

function refused(path: DataPath, refusal: GroupsRefusal, member: string): Response {
  return problemAnswer(problemOfMember(refusal, member, path.broker.image))
}
