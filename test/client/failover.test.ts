// Tests that every public call of the client leaves a first broker that is dead, hung or refusing. The calls are read
// from the exported classes, so a new one fails here until it has an entry.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import * as client from '../../src/client/index.ts'
import { Admin, Consumer, JobQueue, KeyStore, NaruError, Producer, Worker } from '../../src/client/index.ts'
import { BrokerFixture } from './broker-fixture.ts'
import { shuttingDownResponse } from './faulty-proxy.ts'
import { TEST_TIMEOUT_MS } from '../support/test-timeout.ts'

type Options = { brokers: string[]; onWarning: () => void }
type Call = (options: Options) => Promise<unknown>

const FAULTS = ['dead', 'hung', 'refusing'] as const
const LOCAL_CALLS = [
  'verifyPush',
  ...['Admin.close', 'KeyStore.close', 'Consumer.pause', 'Consumer.resume', 'Producer.dismissError'],
  // These only finish the work of the other calls, whose entries use them.
  ...['Producer.flush', 'Producer.close', 'Consumer.close', 'Consumer.shutdown', 'Worker.close'],
  ...['Consumer.renewTicket', 'JobQueue.close'],
]
let fixture: BrokerFixture
let admin: Admin

beforeAll(async () => {
  fixture = await BrokerFixture.start()
  admin = new Admin({ brokers: fixture.url })
  await admin.createTopic('keys', { config: { cleanup: 'compact', keyIndex: 'on' } })
  await admin.putQueue('batches', 'q', { results: 'results' })
  await fixture.broker.produce('input', [{ value: 1 }])
})

afterAll(() => fixture.end())

function methodsOf({ prototype }: { prototype: object }): string[] {
  const described = Object.entries(Object.getOwnPropertyDescriptors(prototype))
  return described.filter(([name, { value }]) => name !== 'constructor' && value !== undefined).map(([name]) => name)
}

/** Only the working broker sends a 4xx, so it shows the failover as well as a success does. */
function ignoreRejection(error: unknown): void {
  if (!(error instanceof NaruError) || (error.problem?.status ?? 500) >= 500) throw error
}

const administering =
  (method: string): Call =>
  (options) => {
    const calls = new Admin(options) as unknown as Record<string, (...given: unknown[]) => Promise<unknown>>
    // A call refuses surplus arguments before it sends a request, so it gets as many as it takes.
    const callWith = (given: unknown[]): Promise<unknown> =>
      calls[method](...given).catch((error: Error) =>
        error.message.includes('in place of options') ? callWith(given.slice(0, -1)) : ignoreRejection(error),
      )
    return callWith(['missing', ...(/resizeTopic|addPartitions/.test(method) ? [{ count: 2 }] : ['missing', 'all'])])
  }

const producing =
  (use: (producer: Producer) => unknown): Call =>
  async (options) => {
    await using producer = new Producer({ ...options, deliveryTimeoutMs: 25_000 })
    await use(producer)
  }

const storing =
  (use: (store: KeyStore) => Promise<unknown>): Call =>
  (options) =>
    use(new KeyStore({ ...options, topic: 'keys' }))

const consuming =
  (use: (consumer: Consumer) => Promise<unknown>): Call =>
  (options) => {
    const variants = [
      ...(['websocket', 'events', 'poll'] as const).map((transport) => ({ transports: [transport] })),
      ...(['websocket', 'poll'] as const).map((transport) => ({ transports: [transport], group: crypto.randomUUID() })),
    ]
    const consumers = variants.map((variant) => new Consumer({ ...options, ...variant, topics: 'input' }))
    return Promise.all(consumers.map((consumer) => use(consumer).then(() => consumer.shutdown())))
  }

/** Each call gets a queue of its own, with the job `a`. */
const queueing =
  (use: (queue: JobQueue) => Promise<unknown>): Call =>
  async (options) => {
    const name = crypto.randomUUID()
    await fixture.broker.setUp('POST', `/v1/queues/${name}/jobs?id=a`, { n: 1 })
    await using queue = new JobQueue(name, options)
    await use(queue)
  }

const CALLS: Record<string, Call> = {
  ...Object.fromEntries(
    methodsOf(Admin)
      .filter((name) => name !== 'close')
      .map((name) => [`Admin.${name}`, administering(name)]),
  ),
  history: (options) => client.history({ ...options, topic: 'input' }),
  send: (options) => client.send(options, 'output', { value: 1 }),
  'Producer.send': producing((producer) => producer.send('output', { value: 1, idempotencyKey: 'once' })),
  'Producer.add': producing((producer) => producer.add('output', { value: 1 })),
  'Producer.transaction': producing((producer) => producer.transaction((it) => it.add('output', { value: 1 }))),
  'Producer.sendBatchWithFinal': producing((producer) =>
    producer.sendBatchWithFinal({ topic: 'batches', queue: 'q', jobs: [{ value: 1 }], final: { value: 2 } }),
  ),
  'Producer.schedule': producing((producer) => producer.schedule('input', { value: 1, delayMs: 3_600_000 })),
  'Producer.cancel': producing((producer) => producer.cancel('input', 'missing').catch(ignoreRejection)),
  'KeyStore.get': storing((store) => store.get('k')),
  'KeyStore.put': storing((store) => store.put('k', 1)),
  'KeyStore.append': storing((store) => store.append('k', [1])),
  'KeyStore.delete': storing((store) => store.delete('k')),
  'KeyStore.list': storing((store) => store.list().next()),
  'KeyStore.waitForResult': storing((store) => store.waitForResult({ topic: 't', queue: 'q', id: '1' }, { waitMs: 1 })),
  'Consumer.open': consuming((consumer) => consumer.open()),
  'Consumer.run': consuming((consumer) => consumer.run(() => void consumer.close())),
  'Consumer.batches': consuming(async (consumer) => {
    for await (const _ of consumer.batches()) break
  }),
  'Consumer.transact': async (options) => {
    await using producer = new Producer(options)
    const consumer = new Consumer({ ...options, topics: 'input', group: crypto.randomUUID() })
    await consumer.transact(producer, () => void consumer.close())
  },
  'JobQueue.configure': queueing((queue) => queue.configure({ attemptsMax: 2 })),
  'JobQueue.add': queueing((queue) => queue.add(1)),
  'JobQueue.addMany': queueing((queue) => queue.addMany([{ value: 1 }])),
  'JobQueue.addBatch': queueing((queue) => queue.addBatch([1], { final: 2 })),
  'JobQueue.schedule': queueing((queue) => queue.schedule('yearly', { cron: '0 0 1 1 *', value: 1 })),
  'JobQueue.unschedule': queueing((queue) => queue.unschedule('missing')),
  'JobQueue.work': queueing(async (queue) => {
    const { promise, resolve } = Promise.withResolvers<void>()
    await queue.work(() => resolve())
    await promise
  }),
  'JobQueue.result': queueing(async (queue) => {
    await using direct = new JobQueue(queue.name, { brokers: fixture.url })
    await direct.work(() => 1)
    await queue.result('a')
  }),
  'JobQueue.get': queueing((queue) => queue.get('a')),
  'JobQueue.cancel': queueing((queue) => queue.cancel('a')),
  'JobQueue.list': queueing((queue) => queue.list({ state: 'waiting' })),
  'JobQueue.schedules': queueing((queue) => queue.schedules()),
  'JobQueue.dead': queueing((queue) => queue.dead()),
  'JobQueue.retry': queueing((queue) => queue.retry('a')),
  'JobQueue.purge': queueing((queue) => queue.purge()),
  'JobQueue.counts': queueing((queue) => queue.counts()),
  'JobQueue.pause': queueing((queue) => queue.pause()),
  'JobQueue.resume': queueing((queue) => queue.resume()),
  'Worker.run': async (options) => {
    const queue = crypto.randomUUID()
    await admin.putQueue('input', queue, { from: 'earliest' })
    const worker = new Worker({ ...options, topic: 'input', queue })
    await worker.run(() => void worker.close())
  },
}

test('every public call has an entry', () => {
  const names = Object.entries(client).flatMap(([name, type]) =>
    /^[a-z]/.test(name) ? [name] : methodsOf(type).map((method) => `${name}.${method}`),
  )
  expect([...Object.keys(CALLS), ...LOCAL_CALLS].toSorted()).toEqual(names.toSorted())
})

test.each([...FAULTS])(
  'every call reaches the second broker if the first is %s',
  async (fault) => {
    // A broker with a hung disk still describes topics and passes health checks.
    const refuse = (request: Request): Response | Promise<Response> => {
      const { pathname } = new URL(request.url)
      const isServed = /^\/(healthz|v1\/producers|v1\/topics\/output)$/.test(pathname)
      return isServed ? fetch(fixture.url + pathname, { method: request.method }) : shuttingDownResponse()
    }
    const respond = fault === 'hung' ? () => new Promise<never>(() => {}) : refuse
    using first = Bun.serve({ hostname: '127.0.0.1', port: 0, idleTimeout: 0, fetch: respond })
    const options = { brokers: [first.url.origin, fixture.url], onWarning() {} }
    if (fault === 'dead') await first.stop(true)
    const failures: string[] = []
    const calls = Object.entries(CALLS)
    await Promise.all(calls.map(([name, call]) => call(options).catch((error) => failures.push(`${name}: ${error}`))))
    expect(failures).toEqual([])
  },
  TEST_TIMEOUT_MS,
)
