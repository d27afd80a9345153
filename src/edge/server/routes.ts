// The route table. It contains every route except /v1/peer, which the server handles even before the broker has
// started.

import { pageAnswer, pagePaths } from '../console/index.ts'
import { Problem } from '../wire/index.ts'
import {
  bodyAnswer,
  problemAnswer,
  type Call,
  type Operation,
  Query,
  type Address,
  liftIdleLimit,
  setIdleLimit,
} from '../http/index.ts'
import {
  clusterOperations,
  accessOperations,
  producerOperations,
  topicOperations,
  healthOperations,
  settingsOperations,
  statsOperations,
  topicListOperations,
} from '../api/admin/index.ts'
import { brokerOperations, replicaOperations, verifyOperations } from '../api/replication/index.ts'
import { controlHandler } from './control.ts'
import { groupOffsetOperations, groupOperations, groupListOperations, pollMember } from '../api/groups/index.ts'
import { archiveOperations } from '../api/archive/index.ts'
import { plainOperations } from './operations.ts'
import { queueOperations, lookAtQueue, receive } from '../api/queues/index.ts'
import { cronOperations, scheduledOperations } from '../api/schedules/index.ts'
import { transactionOperations, produceTopics } from '../api/transactions/index.ts'
import { asyncApiText } from './document/asyncapi.ts'
import { type DataId, dataOperations } from './document/data-operations.ts'
import { clientDocumentText } from './document/client-document.ts'
import { runbookAnswer, runbookPaths } from './document/runbooks.ts'
import { openApiText } from './openapi.ts'
import {
  fetchValue,
  searchRecords,
  fetchBatches,
  fetchRecords,
  asksForEvents,
  readStreamCall,
  produceBatches,
  produce,
} from '../api/records/index.ts'
import type { Edge, Route } from './route.ts'

type Serving = Omit<Route, 'method' | 'path' | 'operation'>

const READS_TOPIC = [['read', 'topic']] as const
const CONSUMES_QUEUE = [
  ['read', 'topic'],
  ['consume', 'queue'],
] as const
const READS_TOPICS = [['read', 'topics']] as const
const WRITES = [['write', 'topic']] as const
const WRITES_SEVERAL = [['write', 'any-topic']] as const

/** The routing rules, permissions and handler of each documented record operation. */
const dataServing: Readonly<Record<DataId, Serving>> = {
  produce: { leader: 'topic', needs: WRITES, label: 'produce', createsTopic: true, handle: onData(produce) },
  produceToPartition: { leader: 'partition', needs: WRITES, label: 'produceToPartition', handle: onData(produce) },
  produceBatches: { leader: 'partition', needs: WRITES, label: 'produceBatches', handle: onData(produceBatches) },
  produceTopics: { leader: 'any', needs: WRITES_SEVERAL, label: 'produceTopics', handle: onTopics },
  fetch: { leader: 'topic', needs: READS_TOPIC, label: 'fetch', handle: recordsOrEvents },
  fetchPartition: { leader: 'partition', needs: READS_TOPIC, label: 'fetchPartition', handle: recordsOrEvents },
  fetchTopics: { leader: 'topics', needs: READS_TOPICS, label: 'fetchTopics', handle: recordsOrEvents },
  stream: { leader: 'topic', needs: READS_TOPIC, label: 'control', isStream: true, handle: stream },
  streamTopics: { leader: 'topics', needs: READS_TOPICS, label: 'control', isStream: true, handle: stream },
  fetchBatches: { leader: 'partition', needs: READS_TOPIC, label: 'fetchBatches', handle: onData(fetchBatches) },
  getRecordValue: { leader: 'partition', needs: READS_TOPIC, label: 'getRecordValue', handle: onData(fetchValue) },
  poll: {
    leader: 'group',
    needs: [
      ['consume', 'group'],
      ['read', 'group-topics'],
    ],
    label: 'poll',
    handle: onData(pollMember),
  },
  receive: { leader: 'queue', needs: CONSUMES_QUEUE, label: 'receive', handle: onData(receive) },
  search: { leader: 'topic', needs: READS_TOPIC, label: 'control', isStream: true, handle: onData(searchRecords) },
  getQueueRecords: { leader: 'queue', needs: READS_TOPIC, label: 'control', handle: onData(lookAtQueue) },
}

const controlOperations: readonly Operation[] = [
  ...topicListOperations,
  ...topicOperations,
  ...producerOperations,
  ...groupListOperations,
  ...groupOperations,
  ...groupOffsetOperations,
  ...queueOperations,
  ...scheduledOperations,
  ...cronOperations,
  ...transactionOperations,
  ...plainOperations,
  ...healthOperations,
  ...brokerOperations,
  ...statsOperations,
  ...settingsOperations,
  ...clusterOperations,
  ...replicaOperations,
  ...archiveOperations,
  ...verifyOperations,
  ...accessOperations,
]

export const routes: readonly Route[] = [
  ...controlOperations.map(controlRoute),
  ...dataOperations.map((operation) => {
    const { id, method, path } = operation
    return { method, path, operation, ...dataServing[id] }
  }),
  { ...openRoute('/v1/ws', socket), needs: 'admitted', isStream: true },
  openRoute('/openapi.json', openApiHandler()),
  openRoute(
    '/openapi-client.json',
    documentHandler(() => clientDocumentText(openApiText(routes))),
  ),
  openRoute('/asyncapi.json', documentHandler(asyncApiText)),
  ...runbookPaths.map((page) => openRoute(page, () => runbookAnswer(page))),
  ...pagePaths.map((page) =>
    openRoute(page, (_edge, _address, { headers }) => pageAnswer(page, headers['if-none-match'])),
  ),
]

function controlRoute(operation: Operation): Route {
  const { method, path, leader, needs, label = 'control' } = operation
  return { method, path, leader, needs, label, operation, handle: controlHandler(operation) }
}

function openRoute(path: string, handle: Route['handle']): Route {
  return { method: 'GET', path, leader: 'any', needs: 'open', label: 'control', operation: null, handle }
}

function onData(
  handle: (data: Edge['data'], address: Address, call: Call) => Response | Promise<Response>,
): Route['handle'] {
  return ({ data }, address, call) => handle(data, address, call)
}

function onTopics({ data }: Edge, _address: Address, call: Call): Promise<Response> {
  return produceTopics(data, call)
}

/** Returns a function that serves a document. The document is generated on the first request and then cached. */
function documentAnswer(text: () => string): () => Response {
  let made: Uint8Array | null = null
  return () => bodyAnswer((made ??= new TextEncoder().encode(text())), 'application/json')
}

function documentHandler(text: () => string): Route['handle'] {
  const answer = documentAnswer(text)
  return (_edge, _address, { queryText }) => {
    const query = Query.parse(queryText, [])
    return query instanceof Problem ? problemAnswer(query) : answer()
  }
}

/** Serves the OpenAPI document. `streams=false` omits the event stream routes, which some tools cannot process. */
function openApiHandler(): Route['handle'] {
  const whole = documentAnswer(() => openApiText(routes))
  const withoutStreams = documentAnswer(() => openApiText(routes.filter((route) => route.handle !== stream)))
  return (_edge, _address, { queryText }) => {
    const query = Query.parse(queryText, ['streams'])
    const streams = query instanceof Problem ? query : query.oneOf('streams', ['true', 'false'], 'true')
    if (streams instanceof Problem) return problemAnswer(streams)
    return streams === 'true' ? whole() : withoutStreams()
  }
}

function recordsOrEvents(edge: Edge, address: Address, call: Call): Promise<Response> {
  return asksForEvents(call.headers) ? stream(edge, address, call) : fetchRecords(edge.data, address, call)
}

async function stream({ data, push }: Edge, address: Address, call: Call): Promise<Response> {
  const asked = readStreamCall(address, call, data.broker.nowMs())
  if (asked instanceof Problem) return problemAnswer(asked)
  liftIdleLimit(call)
  const response = await push.stream(asked, call.caller, () => setIdleLimit(call))
  return response instanceof Problem ? problemAnswer(response) : response
}

function socket(
  { push }: Edge,
  _address: Address,
  { request, caller, headers, queryText, connection }: Call,
): Response {
  const query = Query.parse(queryText, [])
  if (query instanceof Problem) return problemAnswer(query)
  if (connection === null)
    return problemAnswer(new Problem('unsupported', 'WebSockets are not available without a network connection'))
  const refusal = push.upgrade(request, caller, headers['sec-websocket-protocol'], connection)
  // After an upgrade Bun ignores the returned Response.
  return refusal === null ? new Response(null) : problemAnswer(refusal)
}
