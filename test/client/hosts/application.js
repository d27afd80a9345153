// The application that every host runs. Its requests share one instance of each client.

import { Admin, Consumer, KeyStore, Producer, send, Worker } from 'naru-client'

/** Uses each class once, and returns what it has read. */
export async function tour(brokers, topic) {
  const admin = new Admin({ brokers })
  await admin.createTopic(topic, { config: { keyIndex: 'on' } })
  await admin.putQueue(topic, 'q')
  const producer = new Producer({ brokers, batchBytes: 1 })
  for (const value of [1, 2, 3]) await producer.add(topic, { key: 'k', value })
  await producer.close()
  await send({ brokers }, topic, { key: 'k', value: 4 })
  const store = new KeyStore({ brokers, topic })
  await store.put('k', '茶')
  const [read, worked] = [[], []]
  for await (const { value } of new Consumer({ brokers, topics: topic })) if (read.push(value) === 5) break
  const worker = new Worker({ brokers, topic, queue: 'q' })
  await worker.run(({ value }) => {
    if (worked.push(value) === 5) void worker.close()
  })
  return { read, worked, current: (await store.get('k')).value }
}

/**
 * Runs requests and jobs that share a producer, of whose records a compacted topic refuses every fifth. Returns the values
 * for which each style has reported a success. `detached` adds from a loop that belongs to no job.
 */
export async function ledger(brokers, name) {
  const [admin, onWarning, succeeded] = [new Admin({ brokers }), () => {}, {}]
  const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
  const range = (length, start = 0) => Array.from({ length }, (_, n) => start + n)
  for (const style of ['requests', 'own', 'flush', 'detached']) {
    const [topic, jobs] = [`${name}-${style}`, `${name}-${style}-jobs`]
    await admin.createTopic(topic, { partitions: 1, config: { cleanup: 'compact' } })
    const producer = new Producer({ brokers, onWarning })
    const add = (value) => producer.add(topic, { value, key: value < 20 && value % 5 === 0 ? undefined : `k${value}` })
    const values = (succeeded[style] = [])
    if (style === 'requests') {
      const handle = async (value) => (
        await add(value),
        await pause(5 * value),
        await producer.flush(),
        values.push(value)
      )
      await Promise.allSettled(range(20).map(handle))
      producer.dismissError()
      for (const value of range(5, 20)) await handle(value)
      continue
    }
    const [requests, ended] = [[], []]
    const pump = setInterval(() => requests.splice(0).forEach(([value, done]) => done(add(value))), 1)
    const handlers = {
      own: async (value) => (await pause(1), add(value)),
      flush: (value) => Promise.all([add(value), producer.flush()]),
      detached: (value) => new Promise((done) => requests.push([value, done])),
    }
    await admin.createTopic(jobs, { partitions: 1 })
    await admin.putQueue(jobs, 'q', { attemptsMax: 1 })
    const onCompleted = (_, { value }) => (values.push(value), ended.push(value))
    const onFailed = (_, { value }) => ended.push(value)
    const worker = new Worker({ brokers, topic: jobs, queue: 'q', concurrency: 4, onCompleted, onFailed })
    const running = worker.run(({ value }) => handlers[value < 20 ? style : 'flush'](value))
    for (const round of [range(20), range(5, 20)]) {
      await Promise.all(round.map((value) => producer.send(jobs, { value })))
      while (ended.length <= round.at(-1)) await pause(10)
    }
    clearInterval(pump)
    await Promise.all([worker.close(), running])
  }
  return succeeded
}

export function createHandler(brokers) {
  const producer = new Producer({ brokers })
  const store = new KeyStore({ brokers, topic: 'state' })
  const calls = {
    tour: (topic) => tour(brokers, topic),
    ledger: (topic) => ledger(brokers, topic),
    send: (topic, record) => producer.send(topic, record),
    stateless: (topic, record) => send({ brokers }, topic, record),
    add: async (topic, record) => (await producer.add(topic, record), producer.flush()),
    schedule: (topic, record) => producer.schedule(topic, record),
    put: (key, { value }) => store.put(key, value),
    async burst(topic, { count }) {
      const before = producer.metrics.requests
      await Promise.all(Array.from({ length: count }, (_, value) => producer.send(topic, { key: 'k', value })))
      return producer.metrics.requests - before
    },
  }
  return async (request, context) => {
    const { call, topic, record, mode } = await request.json()
    const result = calls[call](topic, record)
    if (mode === 'await') return Response.json((await result) ?? null)
    if (mode === 'waitUntil') context.waitUntil(result)
    // The host cancels the call when this request ends.
    else await (await fetch(`${brokers}/healthz?abandon`)).text()
    return Response.json(null)
  }
}
