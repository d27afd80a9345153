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
  await worker.run(({ value }) => void (worked.push(value) === 5 && worker.close()))
  return { read, worked, current: (await store.get('k')).value }
}

export function createHandler(brokers) {
  const producer = new Producer({ brokers })
  const store = new KeyStore({ brokers, topic: 'state' })
  const calls = {
    tour: (topic) => tour(brokers, topic),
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
