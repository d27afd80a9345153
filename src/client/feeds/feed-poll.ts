// Receives records by long polling, which works on networks that block WebSockets and event streams.

import type { Fetched } from '../../../openapi/client/index.ts'
import type { BrokerResponse } from '../brokers.ts'
import { NaruError } from '../naru-error.ts'
import { bufferBatch, type ConsumerTransportContext, resumePosition, bufferOffsetResets } from './feed.ts'

const POLL_WAIT_S = 20

export async function runLongPollTransport(context: ConsumerTransportContext, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    await context.inbox.waitForCapacity(signal)
    if (!signal.aborted) await pollOnce(context, signal)
  }
}

/** Sends a single fetch request, for example to read a record that is too large for a WebSocket frame. */
export async function pollOnce(context: ConsumerTransportContext, signal: AbortSignal): Promise<void> {
  const response = await fetchRecords(context, signal)
  if (response.kind === 'lost') throw context.brokers.unreachableError(response.error)
  if (response.kind === 'refused') throw NaruError.of(response.problem)
  context.brokers.switchToLeader(response.leaderUrl)
  bufferResponse(context, response.data)
}

/**
 * Sends one fetch request. Its `clamp` parameter makes the broker skip deleted offsets instead of returning an error,
 * as it does for WebSockets and event streams.
 */
async function fetchRecords(context: ConsumerTransportContext, signal: AbortSignal): Promise<BrokerResponse<Fetched>> {
  const { brokers, topics, partition, keys, tags, isolation, inbox, requestTimeoutMs } = context
  const query = {
    ...resumePosition(context),
    ...(tags === null ? null : { tag: tags }),
    ...(keys === null ? null : { key: keys }),
    ...isolation,
    clamp: true,
    limit: inbox.bounds.records,
    // The first request only resolves the start position, so it does not wait.
    ...(inbox.cursor === null ? null : { wait: `${POLL_WAIT_S}s` }),
  }
  const isOne = topics.length === 1
  // Read the body as text, because the user may have supplied a custom JSON parser.
  const response = await brokers.request(requestTimeoutMs + POLL_WAIT_S * 1000, signal, (client, limited) =>
    client.get<{ 200: string }>({
      url:
        partition !== null
          ? '/v1/topics/{topic}/partitions/{partition}/records'
          : isOne
            ? '/v1/topics/{topic}/records'
            : '/v1/records',
      path: { topic: topics[0], partition },
      query: isOne ? query : { ...query, topics: topics.join(',') },
      headers: { accept: 'application/json' },
      parseAs: 'text',
      signal: limited,
    }),
  )
  return response.kind === 'done' ? { ...response, data: context.read(response.data) as Fetched } : response
}

/** Adds a fetch response to the prefetch buffer: its resets, its records by topic, and the next cursor. */
function bufferResponse(
  context: ConsumerTransportContext,
  { records, cursor, caughtUp, partitions, resets }: Fetched,
): void {
  const before = context.inbox.cursor ?? ''
  context.onConnected(context.inbox.cursor)
  bufferOffsetResets(context, resets, before)
  for (let start = 0; start < records.length;) {
    const topic = records[start].topic ?? context.topics[0]
    let end = start + 1
    while (end < records.length && (records[end].topic ?? topic) === topic) end++
    // The new cursor points past the entire response, so only the last batch carries it. Earlier batches carry the
    // previous cursor, so a consumer that stops partway reads the response again.
    const isLast = end === records.length
    const part = {
      topic,
      records: records.slice(start, end),
      cursor: isLast ? cursor : before,
      caughtUp: isLast && caughtUp,
    }
    bufferBatch(context, part, JSON.stringify(part.records).length)
    start = end
  }
  context.onCursorAdvanced(cursor)
  const problem = partitions.find((partition) => partition.problem !== undefined)?.problem
  if (problem !== undefined && records.length === 0) throw NaruError.of(problem)
}
