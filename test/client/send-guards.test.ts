// Tests the guards against doubled, lost and reordered sends, with a scripted `fetch` and a virtual clock.

import { afterEach, beforeEach, describe, expect, jest, spyOn, test } from 'bun:test'
import { checkConnection, sendHedged } from '../../src/client/hedged-request.ts'
import { KeyStore, Producer, send } from '../../src/client/index.ts'
import { StopController } from '../../src/client/stop.ts'

interface Call {
  readonly request: Request
  respond(body?: object, status?: number): void
}

const STORED = { count: 2, records: [0, 1].map((offset) => ({ partition: 0, offset, appendedAt: 0 })) }
const REFUSED = { code: 'not-allowed', outcome: 'none', retryable: false }
let calls: Call[]
let probes: AbortSignal[]
let probeMs: number
let brokers: string

beforeEach(() => {
  ;[calls, probes, probeMs, brokers] = [[], [], 1, `http://${crypto.randomUUID()}.invalid`]
  jest.useFakeTimers()
  const scripted = (request: Request | string, { signal } = {}) =>
    new Promise<Response>((resolve, reject) => {
      if (typeof request === 'string') {
        probes.push(signal)
        return void setTimeout(() => resolve(new Response()), probeMs)
      }
      request.signal.addEventListener('abort', reject)
      calls.push({ request, respond: (body = STORED, status = 200) => resolve(Response.json(body, { status })) })
    })
  spyOn(globalThis, 'fetch').mockImplementation(scripted as typeof fetch)
})
afterEach(() => {
  jest.restoreAllMocks()
  jest.useRealTimers()
  Reflect.deleteProperty(globalThis, 'EdgeRuntime')
})

async function pass(ms = 100) {
  for (let left = ms; left > 0; left -= 25) {
    await new Promise((resolve) => setImmediate(resolve))
    jest.advanceTimersByTime(25)
  }
}

function track(call: Promise<unknown>) {
  const state: { result?: unknown } = {}
  void call.catch((error) => error).then((result) => (state.result = result))
  return state
}

const bodyOf = (at: number) => calls[at].request.clone().json()

describe('a silent request', () => {
  test.each([0, 1])('is repeated once with the same body, and ends when copy %d succeeds', async (winner) => {
    const sent = track(send({ brokers }, 't', { value: 1 }))
    await pass(6_000)
    expect([calls.length, await bodyOf(1)]).toEqual([2, await bodyOf(0)])
    calls[winner].respond()
    await pass()
    expect([sent.result, calls[1 - winner].request.signal.aborted]).toMatchObject([{ offset: 0 }, true])
  })

  test.each([0, 1])('waits for the other copy if copy %d is refused', async (refused) => {
    const sent = track(send({ brokers }, 't', { value: 1 }))
    await pass(3_000)
    calls[refused].respond(REFUSED, 403)
    await pass()
    expect(sent).toEqual({})
    calls[1 - refused].respond({ ...REFUSED, outcome: 'unknown' }, 403)
    await pass()
    expect(sent.result).toMatchObject({ outcome: 'unknown' })
  })

  test('is not repeated to a slow broker, or after it has ended', async () => {
    probeMs = 1_500
    track(send({ brokers }, 't', { value: 1 }))
    await pass(6_000)
    calls[0].respond()
    await pass(3_000)
    expect(calls).toHaveLength(1)
  })

  test('is not repeated while other requests get responses', async () => {
    for (const value of [0, 1, 2]) {
      track(send({ brokers }, 't', { value }))
      await pass()
      if (value !== 1) calls[value].respond()
      await pass()
    }
    await pass(4_000)
    expect(calls).toHaveLength(3)
  })
})

describe('the search for a live connection', () => {
  /** Starts a request that is silent until it is aborted. `copies` has the `isRepeat` of each attempt. */
  function start(stopping = new StopController()) {
    const copies: boolean[] = []
    const attempt = (ended, isRepeat) => {
      copies.push(isRepeat)
      const { promise, resolve } = Promise.withResolvers()
      if (ended.aborted) resolve('aborted')
      ended.addEventListener('abort', () => resolve('aborted'))
      return promise
    }
    const hedge = { url: brokers, afterMs: 50, stopping, attempt, isSuspect: () => true, isFinal: () => true }
    return { copies, stopping, call: track(sendHedged(hedge)) }
  }

  test('sends three growing rounds of checks for all requests together, and then single ones', async () => {
    probeMs = 60_000
    const requests = [start(), start()]
    await pass(4_000)
    expect(probes).toHaveLength(1 + 4 + 16 + 2)
    for (const { stopping } of requests) stopping.abort(null)
    await pass(3_000)
    expect(probes.map(({ aborted }) => aborted)).toEqual(Array(23).fill(true))
    expect(requests.map(({ call }) => call.result)).toEqual([['aborted'], ['aborted']])
    probeMs = 1
    const { copies } = start()
    await pass(500)
    expect(copies).toEqual([false, true])
  })

  test('sends only single checks to a broker that was slow', async () => {
    probeMs = 1_100
    const { stopping } = start()
    await pass(1_500)
    stopping.abort(null)
    probes = []
    start()
    await pass(1_500)
    expect(probes).toHaveLength(1)
  })

  test('leaves no timer or listener after a request that was aborted from the start', async () => {
    const stopping = new StopController()
    const removal = spyOn(stopping, 'removeEventListener')
    stopping.abort(null)
    const { call } = start(stopping)
    await pass(25)
    expect([call.result, jest.getTimerCount(), removal.mock.calls.length]).toEqual([['aborted'], 0, 1])
  })

  test('closes its connections at the timeout', async () => {
    probeMs = 60_000
    track(checkConnection(brokers, new StopController(), 100))
    await pass(1_000)
    expect(probes.map(({ aborted }) => aborted)).toEqual([true])
  })
})

describe('in a request-scoped host', () => {
  beforeEach(() => Reflect.set(globalThis, 'EdgeRuntime', 'test'))

  test('a later batch waits for a live sender', async () => {
    const producer = new Producer({ brokers })
    track(producer.send('t', { value: 0 }))
    await pass()
    const later = [1, 2].map((value) => track(producer.send('t', { value })))
    await pass(3_000)
    expect(calls).toHaveLength(1)
    calls[0].respond()
    await pass()
    expect(await bodyOf(1)).toMatchObject([{ value: 1 }, { value: 2 }])
    calls[1].respond()
    await pass()
    expect(later).toMatchObject([{ result: { offset: 0 } }, { result: { offset: 1 } }])
  })

  test('the next caller repeats the batch of a cancelled one, which then settles only once', async () => {
    const outcomes: string[] = []
    const producer = new Producer({ brokers, onError: ({ outcome }) => void outcomes.push(outcome) })
    track(producer.send('t', { value: 0 }))
    await pass()
    jest.clearAllTimers()
    track(producer.send('t', { value: 1 }))
    await pass(1_000)
    expect(await bodyOf(1)).toEqual(await bodyOf(0))
    for (const at of [1, 0, 2]) {
      calls[at].respond(REFUSED, 403)
      await pass()
    }
    expect([await bodyOf(2), outcomes, producer.metrics.bufferedBytes]).toMatchObject([
      [{ value: 1 }],
      ['unknown', 'none'],
      0,
    ])
  })

  test.each([
    ['a flush', {}, (producer) => track(producer.flush())],
    ['the end of lingerMs', {}, () => pass(1_000)],
    ['a record that fills it', { batchBytes: 1_024 }, (producer) => producer.add('t', { value: 'x'.repeat(1_024) })],
  ])('a batch lingers until %s, and leaves no timer', async (_, options, trigger) => {
    const producer = new Producer({ brokers, lingerMs: 1_000, deliveryTimeoutMs: 60_000, ...options })
    track(producer.send('t', { value: 0 }))
    await pass(200)
    expect(calls).toHaveLength(0)
    await trigger(producer)
    await pass()
    calls[0].respond()
    await pass()
    const flushed = track(producer.flush())
    await pass()
    expect([flushed, calls.length, jest.getTimerCount()]).toStrictEqual([{ result: undefined }, 1, 0])
  })

  test('a record gets its own delivery time after lingering, instead of that of an old batch', async () => {
    const producer = new Producer({ brokers, lingerMs: 2_000, deliveryTimeoutMs: 1_000 })
    const sent = track(producer.send('t', { value: 0 }))
    await pass(1_000)
    track(producer.send('t', { value: 1 }))
    await pass(1_500)
    expect([await bodyOf(0), calls[0].request.signal.aborted, sent]).toMatchObject([[{ value: 0 }], false, {}])
  })

  test('a failed send reports the outcome that the broker gave, and no later flush repeats the error', async () => {
    const producer = new Producer({ brokers })
    const sent = track(producer.send('t', { value: 0 }))
    await pass()
    calls[0].respond({ ...REFUSED, outcome: 'partial' }, 403)
    await pass()
    expect(sent.result.outcome).not.toBe('none')
    expect(await producer.flush()).toBeUndefined()
  })

  test.each([
    [true, 0],
    [false, undefined],
  ])(
    'with createTopics %p and partition %p, nothing is sent until the topic is known',
    async (createTopics, partition) => {
      const producer = new Producer({ brokers, createTopics })
      for (const at of [0, 1]) {
        track(producer.send('t', { value: 0, partition }))
        await pass()
        calls[at].respond(REFUSED, 403)
        await pass()
      }
      expect(calls.map(({ request }) => request.method)).toEqual(['GET', 'GET'])
    },
  )

  test('a record joins an earlier batch only if it passes none that can share its partition', async () => {
    const producer = new Producer({ brokers })
    for (const [value, partition] of [undefined, 0, 1, 0, undefined, 0].entries())
      void producer.add('t', { value, partition })
    for (const [at, values] of [[0], [1, 3], [2], [4], [5]].entries()) {
      await pass()
      expect(await bodyOf(at)).toMatchObject(values.map((value) => ({ value })))
      calls[at].respond()
    }
  })

  test('a write waits for a live one although the write between them was cancelled', async () => {
    const store = new KeyStore({ brokers, topic: 't' })
    track(store.put('k', 0))
    await pass()
    const cancelled = (['setInterval', 'setTimeout'] as const).map((name) =>
      spyOn(globalThis, name).mockImplementation((() => 0) as never),
    )
    track(store.put('k', 1))
    for (const spy of cancelled) spy.mockRestore()
    track(store.put('k', 2))
    await pass(3_000)
    expect(calls).toHaveLength(1)
    calls[0].respond()
    await pass()
    expect(await bodyOf(1)).toBe(2)
  })
})

const NOT_TEXT = [NaN, Infinity, new Date(NaN)]

test.each(['key', 'idempotencyKey', 'scheduleId', 'debounce'])('send() rejects a %s that is not text', async (name) => {
  const sent = [...NOT_TEXT, 1, {}].map((given) => track(send({ brokers }, 't', { value: 1, [name]: given })))
  await pass()
  expect(sent).toMatchObject(Array(5).fill({ result: { code: 'invalid-record', outcome: 'none' } }))
})

test.each([...NOT_TEXT, null])('schedule() with the name %p has its own id, and no debounce name', async (name) => {
  const scheduled = track(
    new Producer({ brokers }).schedule('t', { value: 1, delayMs: 5, scheduleId: name, debounce: name }),
  )
  await pass()
  const { scheduleId, debounce } = await bodyOf(0)
  expect([scheduleId, debounce]).toEqual([expect.stringMatching(/^[\w-]{16,}$/), null])
  calls[0].respond()
  await pass()
  expect(scheduled.result).toMatchObject({ id: scheduleId })
})

test('send() takes bytes only as a key, and schedule() keeps the id of its caller', async () => {
  const bytes = Uint8Array.of(1)
  const refused = track(send({ brokers }, 't', { value: 1, key: bytes, idempotencyKey: bytes }))
  track(send({ brokers }, 't', { value: 1, key: bytes }))
  await pass()
  track(new Producer({ brokers }).schedule('t', { value: 1, delayMs: 5, scheduleId: 'mine' }))
  await pass()
  expect(refused.result).toMatchObject({ code: 'invalid-record' })
  expect([await bodyOf(0), await bodyOf(1)]).toMatchObject([{ keyBase64: 'AQ==' }, { scheduleId: 'mine' }])
  for (const call of calls) call.respond()
  await pass()
})
