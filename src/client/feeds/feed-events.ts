// Receives records over server-sent events, for runtimes and networks without WebSockets. A slow consumer reads the
// response slowly, which applies backpressure to the broker.
//
// The generated client's event reader is not used. Stopping it causes an unhandled rejection, which terminates the
// process, and it does not report why a stream was rejected.

import type { Event } from '../../../openapi/client/index.ts'
import { NaruError } from '../naru-error.ts'
import { readEventData } from './event-lines.ts'
import { bufferBatch, type ConsumerTransportContext, resumePosition } from './feed.ts'

/** Idle timeout of the stream. The broker sends an event at least every 15 s. */
const IDLE_TIMEOUT_MS = 40_000
/** Timeout for the first event. A proxy that buffers entire responses would never deliver it. */
const FIRST_EVENT_TIMEOUT_MS = 10_000

export async function runEventStreamTransport(context: ConsumerTransportContext, signal: AbortSignal): Promise<void> {
  const leaving = new AbortController()
  const leave = (): void => leaving.abort()
  signal.addEventListener('abort', leave)
  if (signal.aborted) leave()
  const watch = context.brokers.watch(leave)
  let silence = setTimeout(leave, FIRST_EVENT_TIMEOUT_MS)
  try {
    const body = await openStream(context, leaving.signal)
    const onProgress = (): void => {
      watch?.recordActivity()
      clearTimeout(silence)
      silence = setTimeout(leave, IDLE_TIMEOUT_MS)
    }
    for await (const data of readEventData(body, onProgress)) {
      watch?.recordActivity()
      clearTimeout(silence)
      handleEvent(context, context.read(data) as Event, data.length)
      await context.inbox.waitForCapacity(leaving.signal)
      silence = setTimeout(leave, IDLE_TIMEOUT_MS)
    }
  } finally {
    watch?.end()
    clearTimeout(silence)
    signal.removeEventListener('abort', leave)
    leave()
  }
}

async function openStream(context: ConsumerTransportContext, signal: AbortSignal): Promise<ReadableStream<Uint8Array>> {
  const { brokers, topics, partition, keys, tags, isolation } = context
  const ticket = await brokers.currentTicket(context.requestTimeoutMs, signal)
  const placed = brokers.placeTicket(ticket)
  const position = {
    ...placed.query,
    ...resumePosition(context, ticket),
    ...(tags === null ? null : { tag: tags }),
    ...(keys === null ? null : { key: keys }),
    ...isolation,
  }
  const isOne = topics.length === 1
  const { url } = brokers
  const response = brokers.toResponse(
    await brokers.client(url).get<{ 200: ReadableStream<Uint8Array> }>({
      url:
        partition !== null
          ? '/v1/topics/{topic}/partitions/{partition}/records'
          : isOne
            ? '/v1/topics/{topic}/records/stream'
            : '/v1/records/stream',
      path: { topic: topics[0], partition },
      query: isOne ? position : { ...position, topics: topics.join(',') },
      // Accept problem documents too, so that an unavailable broker returns an HTTP error. The client can then try
      // another broker.
      headers: { accept: 'text/event-stream, application/problem+json', ...placed.headers },
      parseAs: 'stream',
      signal,
    }),
    url,
  )
  if (response.kind === 'failed') throw response.error
  // The open stream continues. The next connection goes to the leader.
  brokers.switchToLeader(response.leaderUrl)
  return response.data
}

function handleEvent(context: ConsumerTransportContext, event: Event, bytes: number): void {
  switch (event.type) {
    case 'position':
      if (event.searchTruncated === true) context.onSearchTruncated()
      return context.onConnected(event.cursor)
    case 'records':
      return bufferBatch(context, event, bytes)
    case 'reset': {
      const { topic, partition, from, to, reason, cursor } = event
      return context.inbox.push({ kind: 'reset', reset: { topic, partition, from, to, reason, cursor } })
    }
    case 'state-complete':
      return context.inbox.push({ kind: 'state-complete', cursor: event.cursor })
    case 'problem':
      throw NaruError.of(event.problem)
    case 'drain':
      throw new Error('the broker is shutting down')
  }
}
