// Serves Fetch requests in sessions. A request lists only the partitions that the client has changed, and a response only
// those with news. A connection has at most one session, which ends with it. A session stores no permission and no
// leader, so each request checks them for all its partitions.

import { limits } from '../../../../core/foundation/base/index.ts'
import { Replica } from '../../../../core/data/replicas/index.ts'
import { Failure } from '../protocol/errors.ts'
import type { KafkaRequest, KafkaResponse } from '../protocol/frames.ts'
import type { Call } from './call.ts'
import { awaitWake, fetchListed, findFetchedTopic, READ_UNCOMMITTED, usesTopicIds } from './fetch.ts'
import { KafkaFetchSession, type PartitionBounds, SESSION_NUMBER_MAX, type SessionPartition } from './fetch-session.ts'
import { findLeader } from './leaders.ts'
import type { FetchedPartition, RequestedPartition } from './partition-fetch.ts'

type FetchRequest = KafkaRequest<'Fetch'>
type FetchResponse = KafkaResponse<'Fetch'>

const SESSION_NOT_FOUND = new Failure('FETCH_SESSION_ID_NOT_FOUND')
/** A survey may yield after this many partitions. */
const SURVEY_STEP = 256

export async function fetch(given: FetchRequest, call: Call): Promise<FetchResponse> {
  const isFull = given.sessionEpoch <= 0
  // A full fetch without partitions has nothing to wait for. A closing Java consumer sends one to end its session.
  const isEmpty = isFull && given.topics.every(({ partitions }) => partitions.length === 0)
  const request = isEmpty ? { ...given, maxWaitMs: 0 } : given
  const session = isFull ? replaceSession(request, call) : findSession(request, call)
  if (session instanceof Failure) return session
  if (session === null) return fetchListed(request, call)
  if (!isFull) await call.map(request.forgottenTopicsData, (topic) => session.forget(topic))
  if ((await call.map(request.topics, (topic) => session.add(topic))).includes(false)) {
    closeSession(call)
    return isFull ? fetchListed(request, call) : SESSION_NOT_FOUND
  }
  session.epoch = (session.epoch % SESSION_NUMBER_MAX) + 1
  const { responses = [] } = await (isFull ? fetchListed(request, call) : fetchNews(session, request, call))
  const news = await call.map(responses, ({ partitions = [], ...name }) => {
    const known = session.partitionsOf(name)
    return {
      ...name,
      partitions: partitions.filter((one) => noteSent(known!.get(one.partitionIndex!)!, one) || isFull),
    }
  })
  return { sessionId: session.id, responses: news.filter(({ partitions }) => partitions.length > 0) }
}

function closeSession({ session }: Call): void {
  session.fetchSession?.close()
  session.fetchSession = null
}

/** Ends the connection's session, and returns a new one if the request asks for it. */
function replaceSession({ sessionEpoch }: FetchRequest, call: Call): KafkaFetchSession | null {
  closeSession(call)
  if (sessionEpoch < 0) return null
  const { random, sessionMemory } = call.context
  const id = 1 + (random.u32() % SESSION_NUMBER_MAX)
  call.session.fetchSession = new KafkaFetchSession(id, usesTopicIds(call), sessionMemory)
  return call.session.fetchSession
}

function findSession({ sessionId, sessionEpoch }: FetchRequest, call: Call): KafkaFetchSession | Failure {
  const session = call.session.fetchSession
  if (session?.id !== sessionId || session.usesTopicIds !== usesTopicIds(call)) return SESSION_NOT_FOUND
  return session.epoch === sessionEpoch ? session : new Failure('INVALID_FETCH_SESSION_EPOCH')
}

/** Returns true if the client does not know the result yet. */
function noteSent(partition: SessionPartition, fetched: FetchedPartition): boolean {
  const { highWatermark = -1, lastStableOffset = -1, logStartOffset = -1, errorCode = 0 } = fetched
  const bounds = { highWatermark, lastStableOffset, logStartOffset }
  const isNews = hasBatchOrError(fetched) || !knows(partition, bounds)
  partition.sent = errorCode === 0 ? bounds : null
  return isNews
}

function hasBatchOrError({ errorCode = 0, records }: FetchedPartition): boolean {
  return errorCode !== 0 || (records?.length ?? 0) > 0
}

function knows(
  { sent }: SessionPartition,
  { highWatermark, lastStableOffset, logStartOffset }: PartitionBounds,
): boolean {
  return (
    sent?.highWatermark === highWatermark &&
    sent.lastStableOffset === lastStableOffset &&
    sent.logStartOffset === logStartOffset
  )
}

/** Waits for all partitions of the session, but reads only those with news if any record ends the wait. */
async function fetchNews(session: KafkaFetchSession, request: FetchRequest, call: Call): Promise<FetchResponse> {
  const { broker } = call
  const deadlineMs = broker.monotonicMs() + Math.min(request.maxWaitMs, limits.FETCH_WAIT_MS_MAX)
  if (request.minBytes === 1) {
    const { topics, isDue } = await awaitNews(session, request, call, deadlineMs)
    const response = await fetchListed({ ...request, topics, maxWaitMs: 0 }, call)
    // A partition that is due returns nothing while the memory is full or its offset is uncommitted. That needs a wait.
    if (!isDue || response.responses?.some(({ partitions }) => partitions?.some(hasBatchOrError))) return response
  }
  const topics = await call.map(session.topics, ({ partitions, ...name }) => ({
    ...name,
    partitions: Array.from(partitions.values(), ({ requested }) => requested),
  }))
  return fetchListed({ ...request, topics, maxWaitMs: Math.max(0, deadlineMs - broker.monotonicMs()) }, call)
}

interface Survey {
  /** The partitions that may have news. */
  readonly topics: FetchRequest['topics']
  /** Whether one of them has unread offsets or an error. */
  isDue: boolean
  readonly waitLists: Replica['waitList'][]
  /** The sum of the wake counts that the lists had when their partitions were checked. */
  wakeCount: number
}

async function awaitNews(
  session: KafkaFetchSession,
  request: FetchRequest,
  call: Call,
  deadlineMs: number,
): Promise<Survey> {
  for (let mayWait = true; ;) {
    const found = await survey(session, request.isolationLevel === READ_UNCOMMITTED, call)
    if (found.isDue || !mayWait || call.session.isClosed || call.broker.monotonicMs() >= deadlineMs) return found
    mayWait = await awaitWake(call, found.waitLists, found.wakeCount, deadlineMs)
  }
}

async function survey(session: KafkaFetchSession, isUncommitted: boolean, call: Call): Promise<Survey> {
  const found: Survey = { topics: [], isDue: false, waitLists: [], wakeCount: 0 }
  let count = 0
  for (const { topic, topicId, partitions } of session.topics) {
    const image = findFetchedTopic(call, topic, topicId)
    const changed: RequestedPartition[] = []
    for (const partition of partitions.values()) {
      if (++count % SURVEY_STEP === 0) await call.slices.pause()
      const { requested } = partition
      const leader = findLeader(call, image, requested.partition, requested.currentLeaderEpoch)
      if (!(leader instanceof Replica)) {
        found.isDue ||= leader instanceof Failure || requested.fetchOffset < leader.finalOffset
      } else if (requested.fetchOffset !== leader.readableEnd(isUncommitted)) {
        found.isDue = true
      } else {
        found.waitLists.push(leader.waitList)
        found.wakeCount += leader.waitList.wakeCount
        const { highWatermark, startOffset: logStartOffset } = leader
        if (knows(partition, { highWatermark, lastStableOffset: leader.readableEnd(false), logStartOffset })) continue
      }
      changed.push(requested)
    }
    if (changed.length > 0) found.topics.push({ topic, topicId, partitions: changed })
  }
  return found
}
