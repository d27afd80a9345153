// Tests event streams in virtual time: the events that an EventSource receives, and how it resumes after reconnecting.

import { expect, test } from 'bun:test'
import type { FetchStart } from '../../../../src/core/data/contracts/index.ts'
import { Problem } from '../../../../src/edge/wire/index.ts'
import { ServerSentEventSchema } from '../../../../src/edge/frontends/subscriptions/schemas/server-messages.ts'
import { ANONYMOUS_CALLER, SubscriptionRig, SLOW_READER_TIMEOUT_MS } from './subscription-rig.ts'
import { OPERATIONS, Permit } from '../../../../src/edge/operations/index.ts'

interface StreamEvent {
  event: string
  id: string | null
  data: Record<string, unknown>
}

class EventStreamReader {
  readonly events: StreamEvent[] = []
  retryMs = 0
  hasEnded = false
  error: unknown = null
  #text = ''
  readonly #reader: { read(): Promise<{ done: boolean; value?: Uint8Array | undefined }>; cancel(): Promise<void> }
  readonly #decoder = new TextDecoder()

  constructor(body: ReadableStream<Uint8Array>) {
    this.#reader = body.getReader()
  }

  /** Reads and parses events until the stream ends or `chunksMax` chunks have been read. */
  async readOn(chunksMax = Number.POSITIVE_INFINITY): Promise<void> {
    try {
      for (let chunks = 0; chunks < chunksMax; chunks++) {
        const { done, value } = await this.#reader.read()
        if (done) {
          this.hasEnded = true
          return
        }
        this.#take(this.#decoder.decode(value, { stream: true }))
      }
    } catch (error) {
      this.error = error
    }
  }

  cancel(): Promise<void> {
    return this.#reader.cancel()
  }

  of(event: string): StreamEvent[] {
    return this.events.filter((other) => other.event === event)
  }

  values(): unknown[] {
    return this.of('records').flatMap(({ data }) => (data['records'] as { value: unknown }[]).map(({ value }) => value))
  }

  #take(text: string): void {
    this.#text += text
    for (let end = this.#text.indexOf('\n\n'); end >= 0; end = this.#text.indexOf('\n\n')) {
      const lines = this.#text.slice(0, end).split('\n')
      this.#text = this.#text.slice(end + 2)
      const field = (name: string): string | null =>
        lines.find((line) => line.startsWith(`${name}: `))?.slice(name.length + 2) ?? null
      if (field('retry') !== null) {
        this.retryMs = Number(field('retry'))
        continue
      }
      const data = ServerSentEventSchema.parse(JSON.parse(field('data')!))
      expect(data.type).toBe(field('event') as typeof data.type)
      this.events.push({ event: field('event')!, id: field('id'), data })
    }
  }
}

function openStream(
  rig: SubscriptionRig,
  topics: string[],
  start: FetchStart = { kind: 'earliest' },
  caller = ANONYMOUS_CALLER,
): EventStreamReader {
  const response = rig.clock.run(
    rig.subscriptions.stream(
      { topics, partition: null, start, keys: null, tags: null, isNearest: false, isUncommitted: false },
      new Permit(rig.gate, { caller }, [{ rule: OPERATIONS.streamTopics, target: { topics } }]),
      () => {},
    ),
  )
  if (response instanceof Problem) throw new Error(response.detail)
  expect(response.status).toBe(200)
  expect(response.headers.get('content-type')).toBe('text/event-stream')
  return new EventStreamReader(response.body!)
}

function openAndReadStream(rig: SubscriptionRig, topics: string[], start?: FetchStart): EventStreamReader {
  const stream = openStream(rig, topics, start)
  void stream.readOn()
  rig.settle()
  return stream
}

function cursorStart(rig: SubscriptionRig, topic: string, id: string): FetchStart {
  const [, offset] = /_0\.(\d+)/.exec(id)!
  return {
    kind: 'cursor',
    entries: [{ topicId: rig.broker.image.topicNamed(topic)!.id, partition: 0, offset: Number(offset), epoch: null }],
  }
}

test('an SSE stream sends its start position and then records, and each event id is a cursor for resuming', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  rig.produce('t', [0, 1])
  const stream = openAndReadStream(rig, ['t'])
  rig.produce('t', [2])
  expect(stream.retryMs).toBeGreaterThanOrEqual(1_000)
  expect(stream.events.map(({ event }) => event)).toEqual(['position', 'records', 'records'])
  for (const { id, data } of stream.events) expect(id).toBe(data['cursor'] as string)
  expect(stream.values()).toEqual([0, 1, 2])
  const again = openAndReadStream(rig, ['t'], cursorStart(rig, 't', stream.events[1].id!))
  expect(again.values()).toEqual([2])
})

test('an idle event stream sends a position event at every heartbeat', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const stream = openAndReadStream(rig, ['t'], { kind: 'latest' })
  rig.pass(45_000)
  expect(stream.events.map(({ event }) => event)).toEqual(['position', 'position', 'position', 'position'])
})

test('event streams and sockets at the same position share one log read', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const streams = Array.from({ length: 20 }, () => openAndReadStream(rig, ['t']))
  const socket = rig.connect()
  socket.ask({ op: 'subscribe', id: 's', topics: ['t'] })
  expect(rig.readsDuring(() => rig.produce('t', ['나루']))).toBe(1)
  for (const stream of streams) expect(stream.values()).toEqual(['나루'])
  expect(socket.values('s')).toEqual(['나루'])
})

test('an event stream sends a reset event and continues at the log start if the records at its cursor were trimmed', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  rig.produce('t', [0, 1, 2, 3])
  rig.clock.run(rig.broker.trim('t', 0, 2))
  const stream = openAndReadStream(rig, ['t'], cursorStart(rig, 't', '_0.1'))
  expect(stream.events.map(({ event }) => event)).toEqual(['position', 'reset', 'records'])
  expect(stream.of('reset')[0].data).toMatchObject({ topic: 't', partition: 0, from: 1, to: 2 })
  expect(stream.values()).toEqual([2, 3])
})

test('the broker buffers little data and loses no records for a slow event stream reader, and disconnects a stalled reader', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  for (let i = 0; i < 30; i++) rig.produce('t', [i, 'x'.repeat(100_000)])
  const stream = openStream(rig, ['t'])
  void stream.readOn(2)
  rig.pass(1_000)
  const few = stream.values().length
  expect(few).toBeLessThan(20)
  void stream.readOn()
  rig.pass(1_000)
  expect(stream.values().filter((value) => typeof value === 'number')).toEqual(Array.from({ length: 30 }, (_, i) => i))
  const dead = openStream(rig, ['t'])
  rig.pass(SLOW_READER_TIMEOUT_MS + 2_000)
  void dead.readOn()
  rig.settle()
  expect(dead.error).not.toBe(null)
  expect(stream.error).toBe(null)
})

test('cancelling an event stream removes its waiter from the broker', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const stream = openAndReadStream(rig, ['t'])
  expect(rig.broker.status.waiters).toBe(1)
  rig.clock.run(stream.cancel())
  rig.settle()
  expect(rig.broker.status.waiters).toBe(0)
})

test('deleting a topic ends its event stream with a problem event, and reopening the stream returns 404', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const stream = openAndReadStream(rig, ['t'])
  rig.clock.run(rig.broker.submit({ kind: 'delete-topic', name: 't' }))
  rig.settle()
  expect(stream.of('problem')[0].data).toMatchObject({ problem: { code: 'unknown-topic' } })
  expect(stream.hasEnded).toBe(true)
  const refused = rig.clock.run(
    rig.subscriptions.stream(
      {
        topics: ['t'],
        partition: null,
        start: { kind: 'earliest' },
        keys: null,
        tags: null,
        isNearest: false,
        isUncommitted: false,
      },
      new Permit(rig.gate, { caller: ANONYMOUS_CALLER }),
      () => {},
    ),
  )
  expect(refused).toMatchObject({ code: 'unknown-topic', status: 404 })
})

test('shutdown ends event streams with a drain event, and new streams receive a retryable problem', () => {
  const rig = new SubscriptionRig()
  rig.createTopic('t')
  const stream = openAndReadStream(rig, ['t'])
  const drained = rig.subscriptions.drain(3_000)
  rig.broker.beginDrain()
  rig.clock.run(drained)
  rig.settle()
  expect(stream.events.at(-1)).toEqual({ event: 'drain', id: null, data: { type: 'drain', afterMs: 3_000 } })
  // No other broker could serve the client sooner.
  expect(stream.retryMs).toBeGreaterThanOrEqual(1_000)
  expect(stream.hasEnded).toBe(true)
  const late = openAndReadStream(rig, ['t'])
  expect(late.events).toMatchObject([
    { event: 'problem', data: { problem: { code: 'shutting-down', retryable: true } } },
  ])
  expect([late.hasEnded, late.retryMs > 0]).toEqual([true, true])
})

test('reports the connection limit as a problem event, because an error status would stop EventSource from reconnecting', () => {
  const rig = new SubscriptionRig(1, 1)
  rig.createTopic('t')
  rig.connect()
  const stream = openAndReadStream(rig, ['t'])
  expect(stream.events).toMatchObject([{ event: 'problem', data: { problem: { code: 'busy' } } }])
  expect(stream.hasEnded).toBe(true)
})
