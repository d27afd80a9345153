// A commit that is still on its way through a stopping broker must not undo a later commit through another broker.

import { expect, test } from 'bun:test'
import { Consumer } from '../../src/client/index.ts'
import { BrokerProcess, createScratchFolder, waitUntil } from '../support/broker-process.ts'

/** How long the relay delays a commit after `drain`, unless a later commit overtakes it sooner. */
const DELAY_MS = 500

/** Relays to a broker, but holds back the first commit on a WebSocket, as a slow broker would. */
function startRelay(brokerUrl: string, stack: AsyncDisposableStack) {
  const held = Promise.withResolvers<Bun.ServerWebSocket<unknown>>()
  const released = Promise.withResolvers<void>()
  const stored = Promise.withResolvers<void>()
  const operations: string[] = []
  const server = Bun.serve<{ upstream: WebSocket }>({
    hostname: '127.0.0.1',
    port: 0,
    async fetch(request, server) {
      if (server.upgrade(request, { data: {} as never })) return
      const { pathname, search } = new URL(request.url)
      const headers = { 'content-type': 'application/json' }
      const body = (await request.text()) || null
      const response = await fetch(brokerUrl + pathname + search, { method: request.method, headers, body })
      if (pathname.endsWith('/offsets')) {
        released.resolve()
        await stored.promise
      }
      return response
    },
    websocket: {
      open(socket) {
        const url = `${brokerUrl.replace('http', 'ws')}/v1/ws`
        socket.data.upstream = stack.adopt(new WebSocket(url), (one) => one.close())
        socket.data.upstream.addEventListener('message', ({ data }) => {
          if (JSON.parse(data).id === 'commit') stored.resolve()
          socket.send(data)
        })
      },
      async message(socket, text) {
        const { op } = JSON.parse(text as string)
        if (op !== 'credit') operations.push(op)
        if (op === 'commit') {
          held.resolve(socket)
          await released.promise
        }
        socket.data.upstream.send(text)
      },
    },
  })
  stack.defer(() => void server.stop(true))
  return { url: server.url.origin, held: held.promise, release: released.resolve, operations }
}

test('a group member repeats no record if a commit is in flight when its broker drains', async () => {
  await using stack = new AsyncDisposableStack()
  const { folder } = stack.adopt(createScratchFolder('drained-commit'), ({ remove }) => remove())
  const broker = stack.adopt(await BrokerProcess.start({ data: folder }), (one) => one.kill())
  const relay = startRelay(broker.url, stack.use(new AsyncDisposableStack()))
  await broker.call('PUT', '/v1/topics/t', { partitions: 1 })
  const options = { brokers: relay.url, topics: 't', group: 'g', from: 'earliest', transports: ['websocket'] } as const
  const consumer = stack.adopt(new Consumer(options), (one) => one.close())
  const values: unknown[] = []
  void Array.fromAsync(consumer, ({ value }) => values.push(value))
  const deliver = async (value: number): Promise<void> => {
    await broker.produce('t', [{ value }])
    await waitUntil(() => values.includes(value))
  }

  await deliver(1)
  const socket = await relay.held
  await deliver(2)
  socket.send(JSON.stringify({ op: 'drain', afterMs: 10_000 }))
  stack.use(setTimeout(relay.release, DELAY_MS))
  await waitUntil(() => relay.operations.lastIndexOf('subscribe') > 0)
  await deliver(3)
  expect(values).toEqual([1, 2, 3])
  expect(relay.operations.slice(0, 3)).toEqual(['subscribe', 'commit', 'subscribe'])
})
