// A connection can die without notice, while a function is frozen or when a device changes its network.

import { afterAll, expect, setSystemTime, test } from 'bun:test'
import { Admin, Consumer, KeyStore, type NaruError, Producer, send } from '../../src/client/index.ts'
import { waitUntil } from '../support/broker-process.ts'
import { DisconnectingProxy } from '../support/disconnecting-proxy.ts'
import { findFreePort } from '../support/free-port.ts'
import { expectWithinTimeLimit } from '../support/time-limit.ts'
import { BrokerFixture } from './broker-fixture.ts'
import { badGatewayResponse, diskLowResponse, FaultyProxy } from './faulty-proxy.ts'

const fixture = await BrokerFixture.start()
const { broker } = fixture
afterAll(() => fixture.end())

/** No timeout can rescue a call. */
const HOUR_MS = 3_600_000

async function createStage(callName = '') {
  const topic = crypto.randomUUID()
  await broker.setUp('PUT', `/v1/topics/${topic}`, {
    config: { keyIndex: callName.startsWith('KeyStore') ? 'on' : 'off' },
  })
  const proxy = await DisconnectingProxy.start(broker.port)
  const brokers = `http://127.0.0.1:${proxy.port}`
  const options = { brokers, timeoutMs: HOUR_MS }
  const producer = new Producer({ brokers, requestTimeoutMs: HOUR_MS, deliveryTimeoutMs: HOUR_MS })
  return {
    topic,
    proxy,
    options,
    producer,
    admin: new Admin(options),
    store: new KeyStore({ ...options, topic }),
    [Symbol.dispose]: () => proxy.stop(),
  }
}

type Stage = Awaited<ReturnType<typeof createStage>>

/** Delays the first write, which reaches the broker even if its client has abandoned it. */
function delayFirstWrite({ proxy, options }: Stage) {
  const slow = new FaultyProxy(() => fixture.url)
  proxy.target = Number(new URL(slow.url).port)
  let late: Promise<Response> | undefined
  slow.fault = (request) => {
    if (late !== undefined || !/records|batches|keys|scheduled/.test(request.url)) return null
    const { url, method, headers } = request
    late = Promise.all([request.bytes(), Bun.sleep(3_500)]).then(([body]) =>
      fetch(url.replace(options.brokers, fixture.url), { method, headers, body }),
    )
    return { kind: 'refuse', response: late as unknown as Response }
  }
  return { whenArrived: () => late!.then(() => slow.end()) }
}

type Call = (stage: Stage, record: { key: string; value: number }) => Promise<unknown>
const WRITES: Record<string, Call> = {
  send: ({ options, topic }, record) => send(options, topic, record),
  'send with a scheduleId': ({ options, topic }, record) =>
    send(options, topic, { ...record, delayMs: 0, scheduleId: `${record.value}` }),
  'Producer.send': ({ producer, topic }, record) => producer.send(topic, record),
  'Producer.send with a key': ({ producer, topic }, record) =>
    producer.send(topic, { ...record, idempotencyKey: `${record.value}` }),
  'Producer.schedule': ({ producer, topic }, record) => producer.schedule(topic, { ...record, delayMs: 0 }),
  'Producer.schedule with an id': ({ producer, topic }, record) =>
    producer.schedule(topic, { ...record, delayMs: 0, scheduleId: `${record.value}` }),
  'Producer.transaction': ({ producer, topic }, record) => producer.transaction((one) => one.add(topic, record)),
  'KeyStore.put': ({ store }, { key, value }) => store.put(key, value),
}
const OTHERS: Record<string, Call> = {
  'KeyStore.get': ({ store }) => store.get('k'),
  'Admin.createTicket': ({ admin, topic }) =>
    admin.createTicket({ topics: [topic], unfiltered: true }).catch(({ problem }) => problem.code),
  'KeyStore.put with a false condition': ({ store }) =>
    store.put('k', 1, { ifAbsent: true }).catch(({ problem }) => problem.code),
  'Admin.getTopic of a missing topic': ({ admin }) => admin.getTopic('missing').catch(({ problem }) => problem.code),
  'Admin.putQueue': ({ admin, topic }) => admin.putQueue(topic, 'q'),
  'Admin.putWebhook': ({ admin, topic }) => admin.putWebhook(topic, 'w'),
}

test.concurrent.each(Object.entries({ ...WRITES, ...OTHERS }))(
  '%s succeeds once although its pooled connections are dead',
  async (name, call) => {
    using stage = await createStage(name)
    await call(stage, { key: 'k', value: 0 })
    await Promise.all([1, 2, 3].map(async () => (await fetch(`${stage.options.brokers}/healthz`)).text()))
    stage.proxy.silenceAll()
    await Bun.sleep(1_100)
    const startedMs = Date.now()
    await call(stage, { key: 'k', value: 1 })
    expectWithinTimeLimit(Date.now() - startedMs, 4_000)
    if (!(name in WRITES)) return
    await waitUntil(async () => (await broker.readValues(stage.topic)).length >= 2)
    expect(await broker.readValues(stage.topic)).toEqual([0, 1])
  },
)

test.concurrent.each(Object.entries(WRITES))(
  '%s is stored once and in order if its first request is only slow',
  async (name, call) => {
    using stage = await createStage(name)
    const { whenArrived } = delayFirstWrite(stage)
    for (const value of [0, 1]) await call(stage, { key: 'k', value })
    await whenArrived()
    await waitUntil(async () => (await broker.readValues(stage.topic)).length >= 2)
    expect(await broker.readValues(stage.topic)).toEqual([0, 1])
  },
)

const LATER = { key: 'k', value: 1, delayMs: HOUR_MS }
const direct = (topic: string) => new KeyStore({ brokers: fixture.url, topic })
/** In each sequence, a late copy of the first write would change what the last one has left. */
const SEQUENCES: Record<string, (stage: Stage) => Promise<unknown>> = {
  'Producer.cancel': ({ producer, topic }) =>
    producer
      .cancel(topic, 'x')
      .catch(String)
      .then(() => producer.schedule(topic, { ...LATER, scheduleId: 'x' })),
  'Producer.cancel by debounce': ({ producer, topic }) =>
    producer
      .cancel(topic, '~debounce-x')
      .catch(String)
      .then(() => producer.schedule(topic, { ...LATER, debounce: 'x' })),
  async 'Producer.schedule'({ producer, topic }) {
    for (const value of [0, 1]) await producer.schedule(topic, { ...LATER, value, scheduleId: 'x' })
  },
  async 'Producer.schedule with a generated id'({ producer, topic }) {
    const { id } = await producer.schedule(topic, LATER)
    await producer.schedule(topic, { ...LATER, value: 2, scheduleId: id })
  },
  async 'send with a generated id'({ options, topic }) {
    const { id } = await send(options, topic, LATER)
    await send(options, topic, { ...LATER, value: 2, scheduleId: id })
  },
  async 'send with debounce'({ options, topic }) {
    for (const value of [0, 1]) await send(options, topic, { ...LATER, value, debounce: 'x' })
  },
  async 'a rejected send'({ options, topic, admin }) {
    await admin.alterTopic(topic, { config: { recordBytesMax: 1 } })
    await send(options, topic, { value: 'too large' }).catch(String)
    await admin.alterTopic(topic, { config: { recordBytesMax: null } })
  },
  'KeyStore.delete': ({ store }) =>
    store
      .delete('k')
      .catch(String)
      .then(() => store.put('k', 1)),
  async 'KeyStore.put with a false condition'({ store, topic }) {
    await direct(topic).put('k', 0)
    await store.put('k', 1, { ifAbsent: true }).catch(String)
    await direct(topic).delete('k')
  },
}

test.concurrent.each(Object.entries(SEQUENCES))('%s has no effect after it has returned', async (name, run) => {
  using stage = await createStage(name)
  const { whenArrived } = delayFirstWrite(stage)
  const readState = () =>
    Promise.all([broker.readAll(stage.topic), broker.call('GET', `/v1/topics/${stage.topic}/scheduled`)])
  await run(stage)
  const state = await readState()
  await whenArrived()
  expect(await readState()).toEqual(state)
})

test.concurrent('a rejected repeat does not claim that the first request had no effect', async () => {
  const proxy = new FaultyProxy(() => fixture.url)
  const first = Promise.withResolvers<Response>()
  const problem = { ...((await diskLowResponse().json()) as object), retryable: false }
  proxy.fault = ({ method }, nth) => {
    if (nth > 0 && method === 'POST') first.resolve(badGatewayResponse())
    return {
      kind: 'refuse',
      response: nth === 0 ? (first.promise as unknown as Response) : Response.json(problem, { status: 403 }),
    }
  }
  const error = await send({ brokers: proxy.url, timeoutMs: HOUR_MS }, 'doubtful', { value: 1 }).catch((one) => one)
  expect(error).toMatchObject({ code: 'disk-low', outcome: 'unknown' })
  await proxy.end()
})

test.concurrent('an overloaded broker gets no repeats, and few health checks', async () => {
  const proxy = new FaultyProxy(() => fixture.url)
  const methods: string[] = []
  proxy.fault = ({ method }) => (methods.push(method), { kind: 'delay', ms: method === 'POST' ? 7_000 : 1_500 })
  await broker.setUp('PUT', '/v1/topics/overloaded', {})
  await Promise.all(
    Array.from({ length: 20 }, () => send({ brokers: proxy.url, timeoutMs: HOUR_MS }, 'overloaded', { value: 1 })),
  )
  expect(methods.filter((method) => method === 'POST')).toHaveLength(20)
  expect(methods.length).toBeLessThan(100)
  await proxy.end()
})

test('warns of an added record that has expired while the process was frozen', async () => {
  const warning = Promise.withResolvers<NaruError>()
  const producer = new Producer({ brokers: fixture.url, onWarning: warning.resolve })
  await producer.send('frozen', { value: 0 })
  await producer.add('frozen', { value: 1 })
  setSystemTime(Date.now() + 130_000)
  expect(await warning.promise.finally(() => setSystemTime())).toMatchObject({
    code: 'delivery-timeout',
    outcome: 'none',
  })
})

for (const group of [undefined, 'g'])
  test.each(['an outage', 'an outage and the online event', 'a change of network'])(
    `a consumer is on a WebSocket after %s (group: ${group})`,
    async (event) => {
      using stage = await createStage()
      const { topic, proxy } = stage
      const values: unknown[] = []
      let interruptions = 0
      await using consumer = new Consumer({
        brokers: stage.options.brokers,
        topics: topic,
        group: group && topic,
        onWarning() {},
        onInterrupted: () => {
          interruptions++
        },
      })
      void consumer.run(({ records }) => void values.push(...records.map(({ value }) => value)))
      await broker.produce(topic, [{ key: 'k', value: 0 }])
      await waitUntil(() => values.length === 1)
      if (group)
        await waitUntil(
          async () => (await broker.call('GET', `/v1/groups/${topic}/offsets`)).offsets[0].nextOffset === 1,
        )
      if (event === 'a change of network') proxy.silenceAll()
      else {
        proxy.target = findFreePort()
        proxy.cutAll()
        await waitUntil(() => interruptions >= 3)
        proxy.target = broker.port
      }
      await broker.produce(topic, [{ key: 'k', value: 1 }])
      const startedMs = Date.now()
      if (event !== 'an outage') dispatchEvent(new Event('online'))
      await waitUntil(() => values.includes(1))
      if (event !== 'an outage') expectWithinTimeLimit(Date.now() - startedMs, 2_000)
      expect([values, consumer.transport]).toEqual([[0, 1], 'websocket'])
      if (event === 'a change of network') expect(interruptions).toBe(0)
    },
  )

test('the calls of a burst after a pause check their connections at the same time', async () => {
  const CALLS = 32
  const allProbed = Promise.withResolvers<void>()
  const probesAtCalls: number[] = []
  let probes = 0
  using server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    async fetch(request) {
      const { pathname } = new URL(request.url)
      if (pathname !== '/healthz') probesAtCalls.push(probes)
      else if (++probes < CALLS) await allProbed.promise
      else allProbed.resolve()
      return fetch(new Request(fixture.url + pathname, request), { decompress: false })
    },
  })
  await broker.setUp('PUT', '/v1/queues/burst', {})
  await using admin = new Admin({ brokers: server.url.origin })
  await admin.pauseQueue('burst', 'burst')
  setSystemTime(Date.now() + HOUR_MS)
  try {
    await Promise.all(Array.from({ length: CALLS }, () => admin.pauseQueue('burst', 'burst')))
  } finally {
    setSystemTime()
    allProbed.resolve()
  }
  expect(probesAtCalls[1]).toBeGreaterThanOrEqual(CALLS)
})
