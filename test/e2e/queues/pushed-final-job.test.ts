// The broker holds a final job for a receiver that knows nothing of batches.

import { expect, test } from 'bun:test'
import { Producer } from '../../../src/client/index.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { PushEndpoint } from '../../support/push-endpoint.ts'

const QUEUE = '/v1/topics/jobs/queues/work'
const BATCH = { topic: 'jobs', queue: 'work', jobs: [{ value: 'a' }, { value: 'b' }], final: { value: 'final' } }
const WAIT_MS = 120_000

test('a push queue sends a final job last, and a lookup counts the finished jobs until then', async () => {
  await using stack = new AsyncDisposableStack()
  const endpoint = stack.use(new PushEndpoint())
  const gate = Promise.withResolvers<void>()
  endpoint.respond = async ({ body }) => (body.includes('b') && (await gate.promise), new Response(null))
  const { folder } = stack.adopt(createScratchFolder('final-job'), ({ remove }) => remove())
  const starting = BrokerProcess.start({ data: folder, flags: ['--push-allow', '127.0.0.1'] })
  const broker = stack.adopt(await starting, (one) => one.kill())
  await broker.setUp('PUT', QUEUE, { results: 'results', push: { url: endpoint.url, concurrency: 4 } })
  const untilCompleted = (count: number) =>
    pollUntilTrue(Date.now() + WAIT_MS, async () => (await broker.call('GET', QUEUE)).completed === count)

  const { id } = await stack.use(new Producer({ brokers: broker.url })).sendBatchWithFinal(BATCH)
  await untilCompleted(1)
  expect((await broker.call('GET', `${QUEUE}/job?id=${id}`)).job.waitsFor).toMatchObject({ count: 2, finishedCount: 1 })
  expect(endpoint.requests.map(({ body }) => `${body}`).join()).not.toContain('final')
  gate.resolve()
  await untilCompleted(3)
  expect(endpoint.requests.map(({ body }) => body.includes('final'))).toEqual([false, false, true])
})
