// Restarts and replaces the brokers of the rendered Helm chart while producers write to the pods that are ready.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { pollUntilTrue } from '../support/broker-process.ts'
import { ChartPods } from '../support/chart-pods.ts'

const TOPIC = '/v1/topics/orders'
const PARTITIONS = 6
const PADDING = 'x'.repeat(2000)

let pods: ChartPods
/** The pods to which the client service routes requests. */
const endpoints = new Set<number>()
const acknowledged: string[] = []
let nextKey = 0

beforeAll(async () => {
  // The throttle makes a restarted broker catch up slowly enough for its readiness to be observed.
  pods = await ChartPods.install('extraArgs={--replication-bytes-per-s=2000000}')
  await pods.startAll()
  await pods.exec(0, 'cluster', 'health', '--cluster-only', '--wait', '2m')
  await pods.exec(0, 'topic', 'create', 'orders', '--partitions', `${PARTITIONS}`)
  for (const ordinal of pods.ordinals) endpoints.add(ordinal)
})

afterAll(() => pods.uninstall())

/** Runs `disrupt` under load, and checks that no acknowledged record is lost. */
async function underLoad(disrupt: () => Promise<void>): Promise<void> {
  const load = { isRunning: true, requests: 0, failures: [] as string[], slowestMs: 0 }
  const produce = async (): Promise<void> => {
    while (load.isRunning) {
      const ordinal = [...endpoints][load.requests++ % endpoints.size]
      const records = Array.from({ length: 5 }, () => ({ key: `${nextKey++}`, value: PADDING }))
      const startMs = performance.now()
      const response = await pods.request(ordinal, 'POST', `${TOPIC}/records`, { records }).catch(() => null)
      load.slowestMs = Math.max(load.slowestMs, Math.round(performance.now() - startMs))
      if (response?.status === 200) acknowledged.push(...records.map(({ key }) => key))
      else load.failures.push(response === null ? 'no response' : ((await response.json()) as { code: string }).code)
      await Bun.sleep(50)
    }
  }
  const producers = Promise.all([produce(), produce(), produce()])
  try {
    await waitForProgress(1000)
    await disrupt()
    await waitForProgress(100)
  } finally {
    load.isRunning = false
    await producers
  }
  const stored = await readKeys()
  expect(acknowledged.filter((key) => !stored.has(key))).toEqual([])
  console.log(
    `${load.requests} requests, failed: [${load.failures.join()}], slowest ${load.slowestMs} ms; ${acknowledged.length} records checked`,
  )
}

function waitForProgress(records: number): Promise<void> {
  const target = acknowledged.length + records
  return pollUntilTrue(Date.now() + 120_000, async () => acknowledged.length >= target)
}

async function readKeys(): Promise<Set<string>> {
  const keys = new Set<string>()
  for (let query = ''; ;) {
    const response = await pods.request(0, 'GET', `${TOPIC}/records?limit=1000${query}`)
    const page = (await response.json()) as { records: { key: string }[]; cursor: string; caughtUp: boolean }
    for (const { key } of page.records) keys.add(key)
    if (page.caughtUp) return keys
    query = `&cursor=${page.cursor}`
  }
}

/** Waits for the readiness probe, and checks that the broker is then in the ISR of every partition. */
async function expectInSyncWhenReady(ordinal: number): Promise<void> {
  await pods.waitFor(ordinal, 'readinessProbe')
  const { partitions } = (await (await pods.request(ordinal, 'GET', TOPIC)).json()) as {
    partitions: { isr: number[] }[]
  }
  expect(partitions.filter(({ isr }) => isr.includes(ordinal + 1))).toHaveLength(PARTITIONS)
  endpoints.add(ordinal)
}

test('a rolling restart that follows the readiness probe loses no records', async () => {
  await underLoad(async () => {
    for (const ordinal of pods.ordinals.toReversed()) {
      endpoints.delete(ordinal)
      await waitForProgress(100)
      expect(await pods.pod(ordinal).stop()).toBe(0)
      await waitForProgress(500)
      await pods.start(ordinal)
      await expectInSyncWhenReady(ordinal)
    }
  })
})

test('a pod that lost its volume passes the liveness probe, but is not ready until its broker is replaced and has copied its replicas', async () => {
  await underLoad(async () => {
    endpoints.delete(0)
    await pods.loseVolume(0)
    await pods.start(0)
    await pollUntilTrue(Date.now() + 120_000, async () => pods.pod(0).output.includes('replacement-required'))
    expect([await pods.probe(0, 'livenessProbe'), await pods.probe(0, 'readinessProbe')]).toEqual([true, false])
    await waitForProgress(500)
    await pods.exec(1, 'cluster', 'replace', '1')
    await pollUntilTrue(Date.now() + 120_000, async () => (await pods.request(0, 'GET', '/readyz')).ok)
    expect(await pods.probe(0, 'readinessProbe')).toBe(false)
    await expectInSyncWhenReady(0)
    await pods.exec(0, 'cluster', 'health', '--cluster-only', '--wait', '2m')
  })
})
