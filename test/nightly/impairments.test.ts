// Checks the bounds for slow and hung disks on three compiled brokers under the `cloud` profile, and that second
// faults, bulk work and saturation do no harm. NARU_SATURATION_S shortens the last test.

import { expect } from 'bun:test'
import { statfsSync } from 'node:fs'
import type { EventListView } from '../../src/edge/wire/index.ts'
import { PROFILES } from '../support/broker-host.ts'
import { binaryPath, pollUntilTrue, waitUntil } from '../support/broker-process.ts'
import { type ClusterProcesses, FailoverCluster } from '../support/cluster.ts'
import { testRequiring } from '../support/requirements.ts'
import { CheckedTraffic, PARTITIONS } from './checked-traffic.ts'

const test = testRequiring('C compiler')
const SATURATION_S = Number(process.env['NARU_SATURATION_S'] ?? 600)

interface Run {
  readonly cluster: ClusterProcesses
  readonly traffic: CheckedTraffic
  readonly victim: number
  readonly other: number
}

/** Runs `use` under traffic and then checks the history. Every broker leads one partition and follows two. */
async function runUnderTraffic(role: 'controller' | 'member', use: (run: Run) => Promise<void>): Promise<void> {
  await using cleanups = new AsyncDisposableStack()
  const cluster = await FailoverCluster.startUnder(PROFILES.cloud, 3)
  cleanups.defer(() => cluster.end())
  const controller = await cluster.controller()
  const victim = role === 'controller' ? controller : (controller % 3) + 1
  const other = (victim % 3) + 1
  const traffic = cleanups.use(await CheckedTraffic.start(cluster, other))
  await Bun.sleep(5_000)
  await use({ cluster, traffic, victim, other })
  await traffic.checkHistory()
}

/** Returns the broker of each timeline event with this name. */
async function subjectsOf({ cluster, other }: Run, name: string): Promise<unknown[]> {
  const { events } = await cluster.broker(other).call<EventListView>('GET', '/v1/events?timeline=true&limit=1000')
  return events.filter(({ event }) => event === name).map(({ fields }) => fields['nodeId'])
}

async function pauseAll(cluster: ClusterProcesses, pauseMs: number, runMs: number): Promise<void> {
  const pids = cluster.up.map((id) => cluster.broker(id).pid)
  for (const pid of pids) process.kill(pid, 'SIGSTOP')
  await Bun.sleep(pauseMs)
  for (const pid of pids) process.kill(pid, 'SIGCONT')
  await Bun.sleep(runMs)
}

for (const role of ['controller', 'member'] as const) {
  test(`all partitions and queues work within 6 s after the disk of a ${role} hangs`, () =>
    runUnderTraffic(role, async (run) => {
      const { cluster, traffic, victim, other } = run
      const fromMs = performance.now()
      cluster.host(victim).set({ isDiskHung: true })
      await Bun.sleep(15_000)
      const gapsMs = traffic.longestGapsMs(fromMs)
      console.log(gapsMs, await Bun.$`${binaryPath()} cluster events --server ${cluster.urlOf(other)}`.text())
      expect(Math.max(...Object.values(gapsMs))).toBeLessThan(6_000)
      expect(await subjectsOf(run, 'broker-impaired')).toEqual([victim])
      expect((await fetch(`${cluster.urlOf(victim)}/readyz`)).status).toBe(503)
      cluster.host(victim).set({ isDiskHung: false })
      await pollUntilTrue(Date.now() + 30_000, async () => (await subjectsOf(run, 'broker-recovered')).length > 0)
    }))

  test(`median latency is within twice the normal one 20 s after the syncs of a ${role} begin to take 300 ms`, () =>
    runUnderTraffic(role, async ({ cluster, traffic, victim }) => {
      // The round trip of the client would hide most of the difference.
      for (const id of cluster.up) cluster.host(id).set({ clientRoundTripMs: 0 })
      const normalMs = await traffic.measureMediansMs(4_000)
      cluster.host(victim).set({ syncMs: 300 })
      await Bun.sleep(20_000)
      const laterMs = await traffic.measureMediansMs(4_000)
      console.log({ normalMs, laterMs })
      for (const partition of PARTITIONS) expect(laterMs[partition]).toBeLessThan(2 * normalMs[partition])
    }))
}

test('pausing all brokers for 4 s, four times, fences none of them', () =>
  runUnderTraffic('controller', async (run) => {
    for (let i = 0; i < 4; i++) await pauseAll(run.cluster, 4_000, 2_000)
    expect([await subjectsOf(run, 'broker-fenced'), await subjectsOf(run, 'broker-impaired')]).toEqual([[], []])
  }))

test('a broker whose disk stalls for 2 s of every 3 is impaired', () =>
  runUnderTraffic('member', async (run) => {
    for (let second = 0; second < 24; second++) {
      run.cluster.host(run.victim).set({ isDiskHung: second % 3 < 2 })
      await Bun.sleep(1_000)
    }
    expect(await subjectsOf(run, 'broker-impaired')).toEqual([run.victim])
  }))

test('a controller is elected although one of the two remaining disks has 500 ms syncs', () =>
  runUnderTraffic('controller', async ({ cluster, traffic, victim, other }) => {
    cluster.host(6 - victim - other).set({ syncMs: 500 })
    const fromMs = performance.now()
    await cluster.kill(victim)
    await Bun.sleep(20_000)
    console.log(traffic.longestGapsMs(fromMs))
    expect(Math.max(...Object.values(traffic.longestGapsMs(fromMs)))).toBeLessThan(18_000)
    cluster.host(6 - victim - other).set(PROFILES.cloud)
    await cluster.startBroker(victim)
  }))

test('a restarted broker rejoins although all brokers run for only 6% of the time', () =>
  runUnderTraffic('member', async ({ cluster, traffic, victim }) => {
    const fromMs = performance.now()
    await cluster.kill(victim)
    const starting = cluster.startBroker(victim)
    while (Bun.peek.status(starting) === 'pending') await pauseAll(cluster, 94, 6)
    await starting
    console.log(Math.round(performance.now() - fromMs), traffic.longestGapsMs(fromMs))
  }))

test('a broker whose disk hangs exits after SIGTERM', () =>
  runUnderTraffic('member', async ({ cluster, victim }) => {
    cluster.host(victim).set({ isDiskHung: true })
    expect(await cluster.broker(victim).stop(20_000)).toBe(70)
    cluster.host(victim).set({ isDiskHung: false })
    await cluster.startBroker(victim)
  }))

test('a topic with flush: os returns by itself after all hosts have rebooted', () =>
  runUnderTraffic('controller', async ({ cluster }) => {
    await cluster.broker(1).call('PUT', '/v1/topics/lazy', { partitions: 6, config: { flush: 'os' } })
    await cluster.broker(1).produce('lazy', [{ value: 'before' }], { partition: 0 })
    await Promise.all(cluster.up.map((id) => cluster.kill(id)))
    for (const id of [1, 2, 3]) await Bun.write(`${cluster.folder}/${id}/running`, 'an earlier boot')
    await Promise.all([1, 2, 3].map((id) => cluster.startBroker(id)))
    await waitUntil(() =>
      cluster
        .broker(1)
        .produce('lazy', [{ value: 'after' }], { partition: 0 })
        .then(Boolean),
    )
    await waitUntil(async () => (await cluster.broker(2).readValues('lazy')).join() === 'before,after')
    expect((await cluster.broker(1).cli('topic', 'describe', 'lazy', '--json')).out).toContain('lostFrom')
  }))

test('a rebuild waits for room on the remaining disks, while writes continue', async () => {
  await using cleanups = new AsyncDisposableStack()
  const cluster = await FailoverCluster.startUnder({ freeBytes: null }, 3, ['--rebuild-after-ms', '2000'])
  cleanups.defer(() => cluster.end())
  const traffic = cleanups.use(await CheckedTraffic.start(cluster, 1))
  const { blocks, bsize } = statfsSync(cluster.folder)
  cluster.host(4).set({ freeBytes: Math.min(1.5 * 2 ** 30, 0.08 * blocks * bsize) })
  await cluster.startBroker(4)
  await cluster.kill(3)
  const health = async (): Promise<string> => JSON.stringify(await cluster.broker(1).call('GET', '/v1/health'))
  await waitUntil(async () => (await health()).includes('move-blocked'))
  await cluster.broker(1).produce('plain', [{ value: 1 }])
  cluster.host(4).set({ freeBytes: null })
  await waitUntil(async () => !/move-blocked|under-replicated/.test(await health()))
  await traffic.checkHistory()
})

test('creating and deleting 1,000 partitions causes no error on other topics', () =>
  runUnderTraffic('controller', async (run) => {
    const { cluster, traffic, other } = run
    const fromMs = performance.now()
    const writing = cluster.up.map(async (id) => {
      // Unlike the client library, these requests are not retried.
      for (let i = 0; performance.now() < fromMs + 35_000; i++)
        await cluster.broker(id).call('POST', `/v1/topics/plain/partitions/${i % 3}/records`, { value: i })
    })
    const createAndDelete = async (): Promise<void> => {
      await cluster.broker(other).call('PUT', '/v1/topics/large', { partitions: 1_000 })
      await Bun.sleep(18_000)
      await cluster.broker(other).call('DELETE', '/v1/topics/large')
    }
    await Promise.all([createAndDelete(), ...writing])
    console.log(traffic.longestGapsMs(fromMs))
    expect(await subjectsOf(run, 'broker-impaired')).toEqual([])
  }))

test(`no broker is called impaired during ${SATURATION_S} s at saturation`, () =>
  runUnderTraffic('controller', async (run) => {
    const { cluster, other } = run
    const config = { retentionBytes: 32 << 20, segmentBytes: 8 << 20 }
    await cluster.broker(other).call('PUT', '/v1/topics/flood', { partitions: 6, config })
    const server = cluster.broker(other).url
    for (const id of cluster.up) cluster.host(id).set({ clientRoundTripMs: 0 })
    // Fewer clients would mostly wait for the profile's delays, and leave the cores idle.
    const options = ['--clients', '256', '--batch', '100', '--duration', `${SATURATION_S}s`]
    const load = await Bun.$`${binaryPath()} bench produce --server ${server} --topic flood ${options}`.nothrow()
    await Bun.$`${binaryPath()} cluster events --server ${server}`
    expect(await subjectsOf(run, 'broker-impaired')).toEqual([])
    expect(load.exitCode).toBe(0)
  }))
