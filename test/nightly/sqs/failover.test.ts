// Runs a Celery producer and worker while the brokers are killed in turn.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { GuideCluster, WAIT_MS } from './guide-cluster.ts'

const TASKS = 5_000
const FIFO_EVERY = 5
const GROUPS = 10
const KILLS = 6

const cluster = new GuideCluster()
beforeAll(() => cluster.start())
afterAll(() => cluster.end())

function readRuns(): { group: string; number: number }[] {
  const lines = readFileSync(join(cluster.folder, 'completed'), 'utf8').split('\n').slice(0, -1)
  return lines.map((line) => line.split(' ')).map(([group, number]) => ({ group, number: Number(number) }))
}

const countCompleted = (): number => new Set(readRuns().map(({ number }) => number)).size

test('Celery completes every task, in order on a FIFO queue, while each broker is killed twice', async () => {
  cluster.write('shop.py', cluster.example('sqs-celery'))
  cluster.write('numbered_tasks.py', readFileSync(join(import.meta.dir, 'numbered_tasks.py'), 'utf8'))
  cluster.write('completed', '')
  const worker = cluster.run('exec celery -A numbered_tasks worker --concurrency 1 --queues celery,ordered.fifo')
  const producer = cluster.run(`exec python numbered_tasks.py ${TASKS} ${FIFO_EVERY} ${GROUPS}`)

  async function awaitCompleted(count: number): Promise<void> {
    for (let seen = countCompleted(); seen < count; seen = countCompleted()) {
      const isStalled = await pollUntilTrue(
        Date.now() + WAIT_MS,
        async () => !worker.isRunning || countCompleted() > seen,
        500,
      ).then(
        () => false,
        () => true,
      )
      if (!producer.isRunning) await producer.output()
      expect({ isStalled, isRunning: worker.isRunning }, `after ${seen} tasks:\n${worker.err.slice(-10_000)}`).toEqual({
        isStalled: false,
        isRunning: true,
      })
    }
  }

  // Tasks must complete both while a broker is down and after it has returned.
  const step = Math.floor(TASKS / (2 * KILLS + 2))
  for (let kill = 0; kill < KILLS; kill++) {
    const id = (kill % 3) + 1
    await awaitCompleted((2 * kill + 1) * step)
    expect(countCompleted()).toBeLessThan(TASKS)
    await cluster.brokers.kill(id)
    await awaitCompleted((2 * kill + 2) * step)
    await cluster.restart(id)
  }
  await producer.output()
  await awaitCompleted(TASKS)
  await Promise.all(['shop-celery', 'shop-ordered.fifo'].map((name) => cluster.drained(name)))
  expect(worker.isRunning, worker.err).toBe(true)

  const runs = readRuns()
  for (let group = 0; group < GROUPS; group++) {
    // A task whose deletion was lost runs again, so the order applies to first runs.
    const firstRuns = new Set(runs.filter((run) => run.group === `group-${group}`).map(({ number }) => number))
    expect([...firstRuns]).toEqual(
      Array.from({ length: TASKS / FIFO_EVERY / GROUPS }, (_, i) => (i * GROUPS + group) * FIFO_EVERY),
    )
  }
  console.log(`${countCompleted()} tasks completed, with ${runs.length - TASKS} repeated runs`)
})
