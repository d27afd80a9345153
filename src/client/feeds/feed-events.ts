// Receives records over server-sent events, for runtimes and networks without WebSockets. A slow consumer reads the
// response slowly, which applies backpressure to the broker.
//
// The generated client's event reader is not used. Stopping it causes an unhandled rejection, which terminates the
// process, and it does not report why a stream was rejected.

import type { Event } from '../../../openapi/client/index.ts'
import { answerOf } from '../brokers.ts'
import { NaruError } from '../naru-error.ts'
import { eventData } from './event-lines.ts'
import { deliver, type FeedContext, placeOf } from './feed.ts'

/** Idle timeout of the stream. The broker sends an event at least every 15 s. */
const SILENCE_MS_MAX = 40_000
/** Timeout for the first event. A proxy that buffers entire responses would never deliver it. */
const OPENING_MS_MAX = 10_000

export async function followEvents(context: FeedContext, signal: AbortSignal): Promise<void> {
  const leaving = new AbortController()
  const leave = (): void => leaving.abort()
  signal.addEventListener('abort', leave)
  const watch = context.brokers.watch(leave)
  let silence = setTimeout(leave, OPENING_MS_MAX)
  try {
    const body = await bodyOf(context, leaving.signal)
    for await (const data of eventData(body, leaving.signal)) {
      watch?.heard()
      clearTimeout(silence)
      take(context, context.read(data) as Event, data.length)
      await context.inbox.whenRoom(leaving.signal)
      silence = setTimeout(leave, SILENCE_MS_MAX)
    }
  } finally {
    watch?.end()
    clearTimeout(silence)
    signal.removeEventListener('abort', leave)
    leave()
  }
}

async function bodyOf(context: FeedContext, signal: AbortSignal): Promise<ReadableStream<Uint8Array>> {
  const { brokers, topics, partition, tags, isolation } = context
  const place = { ...placeOf(context), ...(tags === null ? null : { tag: tags }), ...isolation }
  const isOne = topics.length === 1
  const answer = await answerOf(
    brokers.client().get<{ 200: ReadableStream<Uint8Array> }>({
      url:
        partition !== null
          ? '/v1/topics/{topic}/partitions/{partition}/records'
          : isOne
            ? '/v1/topics/{topic}/records/stream'
            : '/v1/records/stream',
      path: { topic: topics[0], partition },
      query: isOne ? place : { ...place, topics: topics.join(',') },
      headers: { accept: 'text/event-stream' },
      parseAs: 'stream',
      signal,
    }),
  )
  if (answer.kind === 'refused') throw NaruError.of(answer.problem)
  if (answer.kind === 'lost') throw brokers.lost(answer.error)
  // The open stream continues. The next connection goes to the leader.
  brokers.goTo(answer.leaderUrl)
  return answer.data
}

function take(context: FeedContext, event: Event, bytes: number): void {
  switch (event.type) {
    case 'position':
      return context.opened(event.cursor)
    case 'records':
      return deliver(context, event, bytes)
    case 'reset': {
      const { topic, partition, from, to, reason, cursor } = event
      return context.inbox.push({ kind: 'reset', reset: { topic, partition, from, to, reason, cursor } })
    }
    case 'problem':
      throw NaruError.of(event.problem)
    case 'drain':
      throw new Error('the broker is shutting down')
  }
}
