// Runs Celery against one broker of a cluster. A proxy that repeats requests would hide that broker's errors.

import { afterAll, afterEach, beforeAll, expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import type { ClientProgram } from './client-programs.ts'
import { GuideCluster, WAIT_MS } from './guide-cluster.ts'

const WORKER = 'exec celery -A shop worker --concurrency 1'

const cluster = new GuideCluster()
let worker: ClientProgram
beforeAll(async () => {
  await cluster.start({ hasProxy: false })
  cluster.write('shop.py', cluster.example('sqs-celery'))
})
afterEach(() => worker.end())
afterAll(() => cluster.end())

async function expectTaskToRun(): Promise<void> {
  const name = crypto.randomUUID()
  await cluster.run(`python -c 'import shop; shop.greet.delay("${name}")'`).output()
  await pollUntilTrue(Date.now() + WAIT_MS, async () => !worker.isRunning || worker.err.includes(name)).catch(() => {})
  expect(worker.err).toContain(name)
  expect(worker.isRunning, worker.err).toBe(true)
  await cluster.drained('shop-celery')
}

test('a worker continues while the other brokers are killed in turn', async () => {
  worker = cluster.run(WORKER)
  await expectTaskToRun()
  for (const id of [2, 3]) {
    await cluster.brokers.kill(id)
    await cluster.restart(id)
    await expectTaskToRun()
  }
})

test('a worker continues after it has exceeded a quota', async () => {
  worker = cluster.run(WORKER)
  await expectTaskToRun()
  // One task exhausts this quota for several seconds.
  await cluster.setQuota({ fetchBytesPerS: 200 })
  for (let i = 0; i < 3; i++) await expectTaskToRun()
  await cluster.setQuota({})
})

// kombu 5.7.0 stops polling after a lost connection.
test('a Celery 5.6 worker continues after its own broker is killed and restarted', async () => {
  worker = cluster.run(`PYTHONPATH="$NARU_SQS_TOOLS/celery-5.6" ${WORKER}`)
  await expectTaskToRun()
  await cluster.brokers.kill(1)
  await cluster.restart(1)
  await expectTaskToRun()
})
