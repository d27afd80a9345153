// Tests workers with `provisionalAcks` against the executable, on a disk that the tests can stop.

import { expect } from 'bun:test'
import { type CommonWorkerOptions, JobQueue, Producer, Worker } from '../../src/client/index.ts'
import { limits } from '../../src/core/foundation/base/index.ts'
import { BrokerHost } from '../support/broker-host.ts'
import { binaryPath, BrokerProcess, createScratchFolder, waitUntil } from '../support/broker-process.ts'
import { suiteRequiring } from '../support/requirements.ts'
import { FaultyProxy, type ProxyFault } from './faulty-proxy.ts'

const { afterAll, beforeAll, test } = suiteRequiring('C compiler')

const JOBS = 300
const scratch = createScratchFolder('provisional')
let host: BrokerHost
let broker: BrokerProcess
let topicCount = 0

const start = async (port = 0): Promise<void> => {
  broker = await BrokerProcess.start({ data: scratch.folder, host, flags: port === 0 ? [] : ['--port', `${port}`] })
}

beforeAll(() => {
  host = new BrokerHost()
  return start()
})

afterAll(async () => {
  await broker.kill()
  host.end()
  scratch.remove()
})

/** Creates a queue with results, in which each job's result is its own value. */
async function createQueue(settings: object = {}) {
  const topic = `jobs-${topicCount++}`
  await broker.setUp('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  await broker.setUp('PUT', `/v1/topics/${topic}.results`, { partitions: 1, config: { keyIndex: 'on' } })
  await broker.setUp('PUT', `/v1/topics/${topic}/queues/q`, { results: `${topic}.results`, ...settings })
  const producer = new Producer({ brokers: broker.url })
  for (let n = 0; n < JOBS; n++) await producer.add(topic, { value: n })
  await producer.close()
  const [started, completed, failures]: [number[], number[], unknown[]] = [[], [], []]
  const work = (handle: () => unknown = () => {}, options: Partial<CommonWorkerOptions> = {}): Worker => {
    const worker = new Worker({
      brokers: broker.url,
      topic,
      queue: 'q',
      provisionalAcks: true,
      onCompleted: (result) => completed.push(result as number),
      onFailed: (error) => failures.push(error),
      onWarning: () => {},
      ...options,
    })
    void worker.run(async ({ value }) => {
      started.push(value as number)
      await handle()
      return value
    })
    return worker
  }
  const results = async (): Promise<number[]> =>
    (await broker.readValues<{ value: number }>(`${topic}.results`)).map(({ value }) => value).sort((a, b) => a - b)
  return { path: `/v1/topics/${topic}/queues/q`, started, completed, failures, work, results }
}

const ALL = Array.from({ length: JOBS }, (_, n) => n)

/** Receives a job, and acknowledges it in the next receive request. */
async function acknowledgeFirst(path: string, query = '?confirm=later', value: unknown = 'done') {
  const { records } = await broker.call<{ records: { receipt: string }[] }>('POST', `${path}/receive`)
  const body = { receipts: [records[0].receipt], values: [value] }
  return { body, response: await broker.call<{ provisional?: true }>('POST', `${path}/receive${query}`, body) }
}

/** Responds in place of the broker, with a body that is built from the receipts of the request. */
function respond(request: Request, status: number, build: (receipts: string[]) => unknown): ProxyFault {
  const body = new ReadableStream({
    async start(controller) {
      // A closing worker can abort the request.
      const { receipts } = (await request.json().catch(() => ({ receipts: [] }))) as { receipts: string[] }
      controller.enqueue(Buffer.from(JSON.stringify(await build(receipts))))
      controller.close()
    },
  })
  const headers = { 'content-type': status === 200 ? 'application/json' : 'application/problem+json' }
  return { kind: 'refuse', response: new Response(body, { status, headers }) }
}

test('jobs continue within the bound on a hung disk, none is reported, and a crash loses no result', async () => {
  const { started, completed, work, results } = await createQueue()
  await using _ = work(() => started.length === 1 && host.set({ isDiskHung: true }))
  await waitUntil(() => started.length > 1)
  await Bun.sleep(5 * limits.PROVISIONAL_ACKS_SPAN_MS)
  expect(started.length).toBeLessThanOrEqual(limits.PROVISIONAL_ACKS_MAX + 1)
  expect(completed).toEqual([])
  await broker.kill()
  host.set({ isDiskHung: false })
  await start(broker.port)
  await waitUntil(() => new Set(completed).size === JOBS)
  expect(await results()).toEqual(ALL)
  expect(started.length).toBeLessThanOrEqual(JOBS + limits.PROVISIONAL_ACKS_MAX + 1)
})

test('graceful stops of the worker and the broker repeat no job, and close waits for every report', async () => {
  const { started, completed, failures, work, results } = await createQueue()
  const closed = Promise.withResolvers<void>()
  const first: Worker = work(() => started.length === 50 && closed.resolve())
  await closed.promise.then(() => first.close())
  expect(new Set(completed)).toEqual(new Set(started))
  const stopped = Promise.withResolvers<number>()
  await using _ = work(() => started.length === 150 && stopped.resolve(broker.stop()))
  await stopped.promise
  await start(broker.port)
  await waitUntil(() => completed.length === JOBS)
  expect([started.toSorted((a, b) => a - b), await results(), failures]).toEqual([ALL, ALL, []])
})

test('lost responses repeat no job, whether they carry jobs or confirmations', async () => {
  const { started, completed, failures, work, results } = await createQueue({ attemptsMax: 2 })
  const proxy = new FaultyProxy(() => broker.url)
  proxy.fault = (_, nth) => (nth % 40 === 39 ? { kind: 'lose-answer' } : null)
  const worker = work(undefined, { brokers: proxy.url })
  await waitUntil(() => completed.length === JOBS)
  await worker.close()
  await proxy.end()
  expect([started.toSorted((a, b) => a - b), await results(), failures]).toEqual([ALL, ALL, []])
})

test('a worker waits for the disk while a confirmation is late, and stops waiting after it has arrived', async () => {
  const { started, completed, work } = await createQueue({ leaseMs: 300_000 })
  const proxy = new FaultyProxy(() => broker.url)
  const [held, resumed] = [Promise.withResolvers<number>(), Promise.withResolvers<void>()]
  const confirmed = Promise.withResolvers<void>()
  let [isHeld, lateJobCount, lateAskCount] = [false, 0, 0]
  proxy.fault = ({ url }) => {
    if (lateJobCount > 0 && url.includes('confirm=later')) lateAskCount++
    if (isHeld || !url.endsWith('/ack')) return null
    isHeld = true
    held.resolve(performance.now())
    return { kind: 'hold-request', until: resumed.promise }
  }
  const handle = async (): Promise<void> => {
    if (started.length === 1) return
    const lateAtMs = (await held.promise) + 2 * limits.PROVISIONAL_ACKS_SPAN_MS
    // This pace leaves most of the jobs for the time when the confirmation is late.
    if (lateJobCount === 0) await Bun.sleep(10)
    if (performance.now() > lateAtMs && ++lateJobCount === 3) await confirmed.promise
  }
  const worker = work(handle, { brokers: proxy.url })
  await waitUntil(() => lateJobCount === 3)
  expect([lateAskCount, completed.includes(0)]).toEqual([0, false])
  resumed.resolve()
  await waitUntil(() => completed.length === started.length - 1)
  confirmed.resolve()
  await waitUntil(() => lateJobCount > 3)
  await worker.close()
  await proxy.end()
  expect(lateAskCount).toBeGreaterThan(0)
})

test('a worker extends the lease of a finished job while its confirmation is late', async () => {
  const { work } = await createQueue()
  const proxy = new FaultyProxy(() => broker.url)
  const resumed = Promise.withResolvers<void>()
  const [acknowledged, extended]: string[][] = [[], []]
  // The broker grants a long lease and sees no extension, so that a busy machine cannot make the lease expire.
  proxy.rewrite = (search) => search.replace('lease=1000ms', 'lease=1h')
  proxy.fault = (request) => {
    if (request.url.endsWith('/extend'))
      return respond(request, 200, (receipts) => {
        extended.push(...receipts)
        return { count: receipts.length }
      })
    if (!request.url.endsWith('/ack')) return null
    return respond(request, 200, async (receipts) => {
      acknowledged.push(...receipts)
      await resumed.promise
      return { count: receipts.length }
    })
  }
  let jobCount = 0
  const worker = work(() => ++jobCount > 1 && resumed.promise, { brokers: proxy.url, leaseMs: 1_000 })
  await waitUntil(() => extended.includes(acknowledged[0]))
  resumed.resolve()
  await worker.close()
  await proxy.end()
  expect(extended).toContain(acknowledged[0])
})

test.each([
  ['lease-lost', 409, 'the broker lost the acknowledgement'],
  ['forbidden', 403, 'not confirmed'],
])('a job is reported as failed if its confirmation returns %s', async (code, status, message) => {
  const { started, completed, failures, work } = await createQueue({ leaseMs: 300_000 })
  const proxy = new FaultyProxy(() => broker.url)
  const reported = Promise.withResolvers<void>()
  proxy.fault = (request) => {
    if (!request.url.endsWith('/ack')) return null
    proxy.fault = () => null
    const problem = { code, status, detail: 'not confirmed', outcome: 'none', retryable: false }
    return respond(request, status, (lost) => ({ ...problem, lost }))
  }
  const worker = work(() => started.length > 1 && reported.promise, { brokers: proxy.url })
  await waitUntil(() => completed.length + failures.length > 0)
  reported.resolve()
  await worker.close()
  await proxy.end()
  expect(completed).not.toContain(0)
  expect(failures.map(String)).toEqual([expect.stringContaining(message)])
})

test('a worker asks for provisional acknowledgements only with the option', async () => {
  const { completed, work } = await createQueue()
  const proxy = new FaultyProxy(() => broker.url)
  let askedCount = 0
  proxy.fault = ({ url }) => {
    if (url.includes('confirm=')) askedCount++
    return null
  }
  for (const provisionalAcks of [undefined, true]) {
    const before = completed.length
    const worker = work(() => Bun.sleep(1), { brokers: proxy.url, provisionalAcks })
    await waitUntil(() => completed.length >= before + 10)
    await worker.close()
    expect(askedCount > 0).toBe(provisionalAcks === true)
  }
  await proxy.end()
})

test('the broker stores an acknowledgement that is never confirmed, and a cancellation finds its job finished', async () => {
  const { path, results } = await createQueue()
  expect((await acknowledgeFirst(path)).response).toMatchObject({ provisional: true, lost: [] })
  await waitUntil(async () => (await results()).length === 1)
  const { body } = await acknowledgeFirst(path)
  const offset = Number(body.receipts[0].split('.')[1])
  const cancelling = broker.call('POST', `${path}/cancel`, { partition: 0, offset })
  expect(await cancelling).toMatchObject({ isCancelled: false })
})

test.each([
  ['without the parameter', {}, '', 'done'],
  ['with key order', { order: 'key' }, undefined, 'done'],
  ['for a last attempt', { attemptsMax: 1 }, undefined, 'done'],
  ['with a limit on leased jobs', { inFlightMax: 5 }, undefined, 'done'],
  ['with a limit for each key', { fair: true, inFlightPerKeyMax: 5 }, undefined, 'done'],
  ['with a large result', {}, undefined, 'x'.repeat(20_000)],
])('an acknowledgement waits for the disk %s', async (_, settings, query, value) => {
  const { path, results } = await createQueue(settings)
  expect((await acknowledgeFirst(path, query, value)).response).not.toHaveProperty('provisional')
  expect(await results()).toHaveLength(1)
})

test('JobQueue and the short naru work ask for provisional acknowledgements, unless they are told otherwise', async () => {
  const proxy = new FaultyProxy(() => broker.url)
  const asks = async (work: (queue: JobQueue) => Promise<AsyncDisposable>): Promise<boolean> => {
    let hasAsked = false
    proxy.fault = ({ url }) => {
      hasAsked ||= url.includes('confirm=later')
      return null
    }
    await using queue = new JobQueue(`jobs-${topicCount++}`, { brokers: proxy.url, onWarning: () => {} })
    const added = await queue.addMany([{ value: 1 }, { value: 2 }])
    await using _ = await work(queue)
    for (const { id } of added) await queue.result(id)
    return hasAsked
  }
  const command = async (...names: string[]) =>
    Bun.spawn([binaryPath(), 'work', ...names, '--server', proxy.url, '--', 'true'])
  expect([
    await asks((queue) => queue.work(() => {})),
    await asks((queue) => queue.work(() => {}, { provisionalAcks: false })),
    await asks(({ name }) => command(name)),
    await asks(({ name }) => command(name, '--queue', name)),
  ]).toEqual([true, false, true, false])
  await proxy.end()
})
