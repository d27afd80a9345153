// A cancellation reaches a running handler long before its lease is next extended.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { JobQueue } from '../../../src/client/index.ts'
import { waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { PYTHON } from '../../support/python.ts'
import { BrokerFixture } from '../broker-fixture.ts'

/** The first extension would follow after the test has timed out. */
const LEASE_MS = 3_600_000
const PYTHON_WORKER = `
import sys, time
from naru_client import JobQueue
def handle(job):
    print("running", flush=True)
    while not job.signal.aborted: time.sleep(0.005)
    queue.close()
queue = JobQueue("python", brokers=sys.argv[1])
queue.work(handle)`

let world: BrokerFixture

beforeAll(async () => void (world = await BrokerFixture.start()))
afterAll(() => world.end())

async function open(name: string): Promise<JobQueue<string>> {
  const queue = new JobQueue<string>(name, { brokers: world.url })
  await queue.configure({ leaseMs: LEASE_MS })
  return queue
}

test('a cancellation aborts only its own job, even one that started during the watch, and a purge aborts the rest', async () => {
  await using queue = await open('typescript')
  const signals = new Map<string, AbortSignal>()
  await queue.work(
    ({ id }, signal) => new Promise((resolve) => (signals.set(id, signal), signal.addEventListener('abort', resolve))),
    { concurrency: 2 },
  )
  for (const id of ['a', 'b']) {
    await queue.add(id, { id })
    await waitUntil(async () => signals.has(id))
    // Lets the worker open its request.
    await Bun.sleep(200)
  }
  expect(await queue.cancel('b')).toMatchObject({ state: 'cancelled', wasRunning: true })
  await waitUntil(async () => signals.get('b')!.aborted)
  expect(signals.get('a')!.aborted).toBe(false)
  await Bun.sleep(200)
  await queue.purge()
  await waitUntil(async () => signals.get('a')!.aborted)
})

test('a cancellation aborts a Python handler', async () => {
  await using queue = await open('python')
  await queue.add('a', { id: 'a' })
  await using worker = Bun.spawn([PYTHON, '-c', PYTHON_WORKER, world.url])
  await worker.stdout.getReader().read()
  await queue.cancel('a')
  expect(await worker.exited).toBe(0)
})

test('a cancellation aborts a job whichever broker of a cluster its worker uses', () =>
  ClusterProcesses.run(3, async (cluster) => {
    for (const nodeId of cluster.up) {
      await using queue = new JobQueue<string>('mail', { brokers: cluster.broker(nodeId).url, followLeader: 'none' })
      await queue.configure({ leaseMs: LEASE_MS })
      const { id } = await queue.add('a')
      const started = Promise.withResolvers<AbortSignal>()
      await queue.work(
        (_, signal) => new Promise((resolve) => (started.resolve(signal), signal.addEventListener('abort', resolve))),
      )
      const signal = await started.promise
      await queue.cancel(id)
      await waitUntil(async () => signal.aborted)
    }
  }))
