// During its notice, a stopping broker serves everything, but asks its clients to reconnect.

import { expect, test } from 'bun:test'
import { once } from 'node:events'
import { connect } from 'node:http2'
import { BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'

test('responses end their connections during the notice, which a second signal cuts short', async () => {
  await using stack = new AsyncDisposableStack()
  const { folder } = stack.adopt(createScratchFolder('stop-notice'), ({ remove }) => remove())
  const flags = ['--stop-notice-ms', '600000', '--drain-ms', '0']
  const broker = stack.adopt(await BrokerProcess.start({ data: folder, flags }), (one) => one.kill())
  await broker.setUp('PUT', '/v1/topics/t', { partitions: 1 })
  const waiting = fetch(`${broker.url}/v1/topics/t/records?from=earliest&wait=60s`)
  expect((await fetch(`${broker.url}/readyz`)).headers.get('connection')).not.toBe('close')

  process.kill(broker.pid, 'SIGINT')
  await waitUntil(async () => (await fetch(`${broker.url}/readyz`)).status === 503)
  for (const { status, headers } of [await broker.tryProduce('t', 'x'), await waiting])
    expect([status, headers.get('connection')]).toEqual([200, 'close'])

  const socket = stack.adopt(new WebSocket(`${broker.url}/v1/ws`), (one) => one.close())
  await once(socket, 'open')
  // HTTP/2 forbids the header.
  const session = stack.adopt(
    connect(broker.url).on('error', () => {}),
    (one) => one.destroy(),
  )
  const [headers] = await once(session.request({ ':path': '/v1/topics/t' }).resume(), 'response')
  expect([headers[':status'], headers.connection]).toEqual([200, undefined])

  await waitUntil(() => /stop-waiting.*load balancers.*second Ctrl-C/.test(broker.output))
  process.kill(broker.pid, 'SIGINT')
  expect(await broker.exited).toBe(130)
})
