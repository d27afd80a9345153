// The broker holds a final job for receivers that know nothing of holds, and new clients work with a broker that has none.

import { expect } from 'bun:test'
import { join } from 'node:path'
import { $ } from 'bun'
import { Producer, Worker } from '../../src/client/index.ts'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'
import { PushEndpoint } from '../support/push-endpoint.ts'
import { PYTHON } from '../support/python.ts'
import { releasedBinary } from '../support/released.ts'
import { RELEASES } from '../support/releases.ts'
import { testRequiring } from '../support/requirements.ts'

const test = testRequiring('git history', 'python venv')
const BEFORE_HOLDS = RELEASES.find(({ version }) => version === '0.10.0')!
const QUEUE = '/v1/topics/jobs/queues/work'
const BATCH = { topic: 'jobs', queue: 'work', jobs: [{ value: 'a' }, { value: 'b' }], final: { value: 'final' } }
const WAIT_MS = 120_000

async function start(stack: AsyncDisposableStack, settings: object, binary = binaryPath()) {
  const { folder, remove } = createScratchFolder('final-jobs')
  stack.defer(remove)
  const starting = BrokerProcess.start({ data: join(folder, 'data'), binary, flags: ['--push-allow', '127.0.0.1'] })
  const broker = stack.adopt(await starting, (one) => one.kill())
  await broker.setUp('PUT', QUEUE, { results: 'results', ...settings })
  const untilCompleted = (count: number) =>
    pollUntilTrue(Date.now() + WAIT_MS, async () => (await broker.call('GET', QUEUE)).completed === count)
  return { broker, folder, untilCompleted, producer: stack.use(new Producer({ brokers: broker.url })) }
}

test('a worker of 0.10.0 runs a held final job once, with its results', async () => {
  await using stack = new AsyncDisposableStack()
  const { broker, folder, producer, untilCompleted } = await start(stack, {})
  await producer.sendBatchWithFinal(BATCH)
  const script = 'if [ "$NARU_BATCH_FILE" ]; then cat "$NARU_BATCH_FILE" >> finals; else cat; fi'
  const args = ['work', 'jobs', '--queue', 'work', '--server', broker.url, '--', 'sh', '-c', script]
  stack.use(Bun.spawn([await releasedBinary(BEFORE_HOLDS.commit), ...args], { cwd: folder, stderr: 'ignore' }))
  await untilCompleted(3)
  expect(await Bun.file(join(folder, 'finals')).json()).toMatchObject([{ value: 'a' }, { value: 'b' }])
})

test('a push queue sends a final job last, and a lookup counts the finished jobs until then', async () => {
  await using stack = new AsyncDisposableStack()
  const endpoint = stack.use(new PushEndpoint())
  const gate = Promise.withResolvers<void>()
  endpoint.respond = async ({ body }) => (body.includes('b') && (await gate.promise), new Response(null))
  const { broker, producer, untilCompleted } = await start(stack, { push: { url: endpoint.url, concurrency: 4 } })
  const { id } = await producer.sendBatchWithFinal(BATCH)
  await untilCompleted(1)
  expect((await broker.call('GET', `${QUEUE}/job?id=${id}`)).job.waitsFor).toMatchObject({ count: 2, finishedCount: 1 })
  expect(endpoint.requests.map(({ body }) => `${body}`).join()).not.toContain('final')
  gate.resolve()
  await untilCompleted(3)
  expect(endpoint.requests.map(({ body }) => body.includes('final'))).toEqual([false, false, true])
})

test('the clients work, repeat batches and refuse a pushed final job on a broker of 0.10.0', async () => {
  await using stack = new AsyncDisposableStack()
  const { broker, producer, untilCompleted } = await start(stack, {}, await releasedBinary(BEFORE_HOLDS.commit))
  await producer.sendBatchWithFinal({ ...BATCH, id: 'b' })
  const worker = new Worker({ brokers: broker.url, topic: 'jobs', queue: 'work' })
  const running = worker.run(() => 1)
  await untilCompleted(3)
  await Promise.all([worker.close(), running])
  expect(await producer.sendBatchWithFinal({ ...BATCH, id: 'b' })).toMatchObject({ duplicate: true })
  const other = producer.sendBatchWithFinal({ ...BATCH, id: 'b', jobs: [{ value: 'a' }, { value: 'c' }] })
  await expect(other).rejects.toThrow('other jobs')

  await producer.send('jobs', { value: 'python' })
  const python = (program: string) =>
    $`${PYTHON} -c ${`from naru_client import *\n${program}`}`.env({ NARU_SERVER: broker.url }).quiet().nothrow()
  expect((await python('worker = Worker("jobs", "work")\nworker.run(lambda job: worker.stop())')).exitCode).toBe(0)
  await untilCompleted(4)

  await broker.setUp('PUT', QUEUE, { push: { url: stack.use(new PushEndpoint()).url } })
  await expect(producer.sendBatchWithFinal(BATCH)).rejects.toThrow('would run the final job at once')
  const refused = await python('Producer().send_batch_with_final("jobs", "work", [], ProducerRecord("final"))')
  expect(refused.stderr.toString()).toContain('would run the final job at once')
})
