// Sends large batches with the Python client while brokers are killed, responses are lost and the topic is resized.

import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { FaultyProxy } from '../../client/faulty-proxy.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { PYTHON } from '../../support/python.ts'

const ROUNDS = Number(process.env['NARU_ROUNDS'] ?? 3)

test('each record of a batch is stored once, in key order, and at the position that its send returned', async () => {
  await using cleanup = new AsyncDisposableStack()
  const cluster = cleanup.adopt(await ClusterProcesses.start(3), (started) => started.end())
  await cluster.broker(1).call('PUT', '/v1/topics/events', { partitions: 6 })
  const proxies = cluster.up.map((id) =>
    cleanup.adopt(new FaultyProxy(() => cluster.urlOf(id)), (proxy) => proxy.end()),
  )
  let requestsWithId = 0
  for (const proxy of proxies) {
    proxy.fault = ({ url }, nth) => {
      if (url.includes('sendId')) requestsWithId++
      return nth % 4 === 3 ? { kind: 'lose-answer' } : null
    }
  }
  const env = { ...process.env, NARU_SERVER: proxies.map(({ url }) => url).join() }
  const sender = Bun.spawn([PYTHON, join(import.meta.dir, 'send_batches.py')], { env, stdin: 'pipe' })
  cleanup.defer(() => sender.kill('SIGKILL'))
  const sendSome = async (): Promise<void> => {
    for (const count = requestsWithId + 10; requestsWithId < count && sender.exitCode === null;) await Bun.sleep(10)
  }
  for (let round = 0; round < ROUNDS; round++) {
    const [killed, other] = [(round % 3) + 1, ((round + 1) % 3) + 1]
    await sendSome()
    await cluster.broker(other).call('POST', '/v1/topics/events/resize', { count: 7 - (round % 2) })
    await sendSome()
    await cluster.kill(killed)
    await cluster.startBroker(killed)
    await cluster.settled(3)
  }
  await sender.stdin.end()
  expect([await sender.exited, await sender.stdout.text()]).toEqual([0, 'verified\n'])
  expect(requestsWithId).toBeGreaterThan(ROUNDS * 20)
}, 900_000)
