// Runs the Python client against an ordered queue while jobs are cancelled, brokers and workers are killed, and proxies
// lose responses.

import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { range, sorted } from '../../client/contract/stage.ts'
import { FaultyProxy } from '../../client/faulty-proxy.ts'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { PYTHON } from '../../support/python.ts'

const ROUNDS = Number(process.env['NARU_ROUNDS'] ?? 6)
const LEASE_MS = 6_000

interface JobEvent {
  kind: 'started' | 'ended'
  run: string
  key: string
  value: number
  reason: string | null
  at: number
}

const until = (probe: () => Promise<boolean>) => pollUntilTrue(Date.now() + 300_000, probe, 200)

function expectKeyOrder(items: readonly { key: string; value: number }[]): void {
  for (const ofKey of Map.groupBy(items, ({ key }) => key).values()) {
    const values = ofKey.map(({ value }) => value)
    expect(values).toEqual(sorted(values))
  }
}

test('each record is stored once and in key order, and no cancelled handler overlaps its successor', async () => {
  await using cleanup = new AsyncDisposableStack()
  const cluster = cleanup.adopt(await ClusterProcesses.start(3), (started) => started.end())
  const queue = '/v1/topics/jobs/queues/work'
  await cluster.broker(1).call('PUT', '/v1/topics/jobs', { partitions: 3 })
  await cluster.broker(1).call('PUT', queue, { order: 'key', leaseMs: LEASE_MS, attemptsMax: 0, backoffMs: [0] })
  const proxies = cluster.up.map((id) =>
    cleanup.adopt(new FaultyProxy(() => cluster.urlOf(id)), (proxy) => proxy.end()),
  )
  // A lost delivery blocks its keys for a whole lease, so those are rarer.
  for (const proxy of proxies)
    proxy.fault = ({ url }, nth) => (nth % (url.includes('/receive') ? 70 : 10) === 9 ? { kind: 'lose-answer' } : null)
  const env = { ...process.env, NARU_SERVER: proxies.map(({ url }) => url).join() }
  const start = (role: string) =>
    cleanup.adopt(
      Bun.spawn([PYTHON, join(import.meta.dir, 'ordered_jobs.py'), role], { cwd: cluster.folder, env }),
      (child) => child.kill('SIGKILL'),
    )
  const readEvents = async (): Promise<JobEvent[]> =>
    (await Bun.file(join(cluster.folder, 'events')).text())
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line))

  const kinds = ['threads', 'tasks']
  const [producer, ...workers] = ['producer', ...kinds].map(start)
  for (let round = 0; round < ROUNDS; round++) {
    const { length } = await readEvents().catch(() => [])
    await until(async () => (await readEvents()).length > length + 200)
    workers[round % 2].kill('SIGKILL')
    workers[round % 2] = start(kinds[round % 2])
    await cluster.kill((round % 3) + 1)
    await cluster.startBroker((round % 3) + 1)
    await cluster.settled(3)
  }
  await Bun.write(join(cluster.folder, 'stop'), '')
  expect(await producer.exited).toBe(0)
  const all = range(0, Number(await producer.stdout.text()))
  await until(async () =>
    Object.values((await cluster.broker(1).call<{ jobs: object }>('GET', queue)).jobs).every((count) => count === 0),
  )
  expect(workers.map(({ exitCode }) => exitCode)).toEqual([null, null])

  const { records } = await cluster
    .broker(1)
    .call<{ records: JobEvent[] }>('GET', '/v1/topics/jobs/records?limit=100000&maxBytes=8MiB')
  expect(sorted(records.map(({ value }) => value))).toEqual(all)
  expectKeyOrder(records)
  const events = await readEvents()
  const starts = events.filter(({ kind }) => kind === 'started')
  expect(sorted(new Set(starts.map(({ value }) => value)))).toEqual(all)
  // A lease begins some time before its handler, so only an end in its first half was certainly in time.
  const startTimes = new Map(starts.map(({ run, at }) => [run, at]))
  const timelyEvents = events.filter(({ run, at }) => at - startTimes.get(run)! < LEASE_MS / 2)
  expect(timelyEvents.filter(({ reason }) => reason === 'cancelled').length).toBeGreaterThan(ROUNDS)
  expectKeyOrder(timelyEvents)
}, 900_000)
