// Receives records by long polling, which works on networks that block WebSockets and event streams.

import type { Fetched } from '../../../openapi/client/index.ts'
import { judgeResponse } from '../broker-response.ts'
import type { BrokerResponse } from '../brokers.ts'
import { NaruError } from '../naru-error.ts'
import { withRequestTimeout } from '../request-timeout.ts'
import {
  bufferResponseRecords,
  type ConsumerTransportContext,
  pageSize,
  resumePosition,
  bufferOffsetResets,
} from './feed.ts'

const POLL_WAIT_S = 20
const REACHABILITY_TIMEOUT_MS = 10_000

export async function runLongPollTransport(context: ConsumerTransportContext, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    await context.inbox.waitForCapacity(signal)
    if (!signal.aborted) await pollOnce(context, signal)
  }
}

/** Whether an empty fetch gets any response other than a gateway's page for an outage. */
export async function isBrokerReachable(
  { brokers, topics }: ConsumerTransportContext,
  stopping: AbortSignal,
): Promise<boolean> {
  const send = async (signal: AbortSignal): Promise<boolean> => {
    const { headers, query: ticketQuery } = brokers.placeTicket(
      await brokers.currentTicket(REACHABILITY_TIMEOUT_MS, signal),
    )
    const query = { ...ticketQuery, from: 'latest', limit: 1 }
    const { url } = brokers
    const exchange = await brokers.client(url).get({ url: `/v1/topics/${topics[0]}/records`, query, headers, signal })
    const status = exchange.response?.status ?? 0
    return judgeResponse(exchange, url).kind !== 'foreign' || (status >= 400 && status < 500)
  }
  return withRequestTimeout(REACHABILITY_TIMEOUT_MS, stopping, send, brokers.urlToMonitor(brokers.url)).catch(
    () => false,
  )
}

/** Sends a single fetch request, for example to read a record that is too large for a WebSocket frame. */
export async function pollOnce(context: ConsumerTransportContext, signal: AbortSignal): Promise<void> {
  const response = await fetchRecords(context, signal)
  if (response.kind === 'failed') throw response.error
  bufferResponse(context, response.data, response.size)
}

/**
 * Sends one fetch request. Its `clamp` parameter makes the broker skip deleted offsets instead of returning an error,
 * as it does for WebSockets and event streams.
 */
async function fetchRecords(context: ConsumerTransportContext, signal: AbortSignal): Promise<BrokerResponse<Fetched>> {
  const { brokers, topics, partition, keys, tags, isolation, inbox, requestTimeoutMs } = context
  const ticket = await brokers.currentTicket(requestTimeoutMs, signal)
  const placed = brokers.placeTicket(ticket)
  const query = {
    ...placed.query,
    ...resumePosition(context, ticket),
    ...(tags === null ? null : { tag: tags }),
    ...(keys === null ? null : { key: keys }),
    ...isolation,
    clamp: true,
    ...pageSize(context),
    // The first request only resolves the start position, so it does not wait.
    ...(inbox.cursor === null ? null : { wait: `${POLL_WAIT_S}s` }),
  }
  const isOne = topics.length === 1
  const timeoutMs = requestTimeoutMs + POLL_WAIT_S * 1000
  const options = { stopping: signal, timeoutMs, followsLeader: true, parse: context.read }
  return brokers.request(options, ({ client, signal: limited, fetch }) =>
    client.get<{ 200: Fetched }>({
      url:
        partition !== null
          ? '/v1/topics/{topic}/partitions/{partition}/records'
          : isOne
            ? '/v1/topics/{topic}/records'
            : '/v1/records',
      path: { topic: topics[0], partition },
      query: isOne ? query : { ...query, topics: topics.join(',') },
      headers: { accept: 'application/json', ...placed.headers },
      signal: limited,
      fetch,
    }),
  )
}

/** Adds a fetch response to the prefetch buffer: its resets, its records by topic, and the next cursor. */
function bufferResponse(context: ConsumerTransportContext, response: Fetched, bytes: number): void {
  const { records, cursor, partitions, resets } = response
  const before = context.inbox.cursor ?? ''
  if (response.searchTruncated === true) context.onSearchTruncated()
  context.onConnected(context.inbox.cursor)
  bufferOffsetResets(context, resets, before)
  // A consumer that stops partway reads the response again.
  bufferResponseRecords(context, response, bytes, before)
  if (response.stateComplete === true) context.inbox.push({ kind: 'state-complete', cursor })
  context.onCursorAdvanced(cursor)
  const problem = partitions.find((partition) => partition.problem !== undefined)?.problem
  if (problem !== undefined && records.length === 0) throw NaruError.of(problem)
}
