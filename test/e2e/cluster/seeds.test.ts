// Tests cluster formation with `--seeds`, and replacement of a broker that lost its data directory.

import { afterEach, expect, test } from 'bun:test'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, pollUntilTrue, runCliCombined } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { findFreePort } from '../../support/free-port.ts'
import { SKIPS_REPETITIONS } from '../../support/repetitions.ts'

const WAIT_TIMEOUT_MS = 90_000

interface ClusterView {
  clusterId: string
  voters: number[]
  brokers: { id: number; state: string }[]
}

const cleanups: (() => Promise<void> | void)[] = []

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).toReversed()) await cleanup()
})

function track(broker: BrokerProcess): BrokerProcess {
  cleanups.push(() => broker.kill())
  return broker
}

function waitForLog(broker: BrokerProcess, pattern: RegExp): Promise<void> {
  return pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => pattern.test(broker.output))
}

/** Waits until the broker rejects requests with 503 `loading` and a detail that contains `text`. */
function waitUntilBlocked(url: string, text: string): Promise<void> {
  return pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const response = await fetch(`${url}/readyz`)
    const { code, detail } = (await response.json()) as { code: string; detail: string }
    return response.status === 503 && code === 'loading' && detail.includes(text)
  })
}

function clusterOf(broker: BrokerProcess): Promise<ClusterView> {
  return broker.call<ClusterView>('GET', '/v1/cluster')
}

function waitForThreeVoters(broker: BrokerProcess): Promise<void> {
  return pollUntilTrue(
    Date.now() + WAIT_TIMEOUT_MS,
    async () => (await clusterOf(broker)).voters.toSorted((a, b) => a - b).join() === '1,2,3',
  )
}

function waitUntilFenced(broker: BrokerProcess, nodeId: number): Promise<void> {
  return pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () =>
    (await clusterOf(broker)).brokers.some(({ id, state }) => id === nodeId && state === 'fenced'),
  )
}

test('brokers with the same --seeds wait for a missing seed, form one cluster and later accept a replacement for the founding broker', async () => {
  const { folder, remove } = createScratchFolder('seeds')
  cleanups.push(remove)
  const secret = join(folder, 'secret')
  writeFileSync(secret, 'a secret of this cluster only', { mode: 0o600 })
  const ports = [findFreePort(), findFreePort(), findFreePort()].map(String).toSorted()
  const seeds = ports.map((port) => `127.0.0.1:${port}`).join()
  const spawn = (id: number): BrokerProcess => {
    const flags = ['--seeds', seeds, '--cluster-secret-file', secret, '--node-id', `${id}`, '--port', ports[id - 1]]
    return track(BrokerProcess.spawn({ data: join(folder, `${id}`), flags }))
  }

  const [one, two] = [spawn(1), spawn(2)]
  for (const broker of [one, two]) await waitForLog(broker, new RegExp(`join-waiting.*127.0.0.1:${ports[2]}`))
  const urls = ports.map((port) => `http://127.0.0.1:${port}`)
  await waitUntilBlocked(urls[0], `waiting for its seeds (127.0.0.1:${ports[2]}). Start the seeds`)
  const brokers = [one, two, spawn(3)]
  const votersWhenReady = urls.map(async (url) => {
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fetch(`${url}/readyz`)).ok, 20)
    return ((await (await fetch(`${url}/v1/cluster`)).json()) as ClusterView).voters.length
  })
  expect(await Promise.all(votersWhenReady)).toEqual([3, 3, 3])
  await Promise.all(brokers.map((broker) => broker.ready()))
  const { clusterId } = await clusterOf(two)
  for (const broker of brokers) expect((await clusterOf(broker)).clusterId).toBe(clusterId)
  expect(brokers.map(({ output }) => output.includes('cluster-formed'))).toEqual([true, false, false])

  await two.call('PUT', '/v1/topics/t', { partitions: 6 })
  await two.call('POST', '/v1/topics/t/records', {
    records: Array.from({ length: 60 }, (_, i) => ({ key: `${i}`, value: i })),
  })
  const rejected = await runCliCombined('cluster', 'replace', '1', '--server', two.url)
  expect([rejected.code === 0, rejected.output]).toEqual([false, expect.stringContaining('operation-conflict')])
  expect((await clusterOf(two)).voters).toContain(1)

  await one.kill()
  rmSync(join(folder, '1'), { recursive: true })
  const replacement = spawn(1)
  await waitForLog(replacement, /replacement-required/)
  await waitUntilBlocked(urls[0], 'cluster replace 1` with --server set to another broker')
  await waitUntilFenced(two, 1)
  const command = /"command":"naru ([^"]+)"/.exec(replacement.output)![1]
  expect(await runCliCombined(...command.split(' '))).toMatchObject({ code: 0 })
  await replacement.ready()
  await waitForThreeVoters(replacement)
  await pollUntilTrue(
    Date.now() + WAIT_TIMEOUT_MS,
    async () => {
      const { partitions } = await two.call<{ partitions: { leader: number; isr: number[] }[] }>('GET', '/v1/topics/t')
      return (
        partitions.every(({ isr }) => isr.length === 3) && partitions.filter(({ leader }) => leader === 1).length === 2
      )
    },
    100,
  )
  const { records } = await replacement.call<{ records: unknown[] }>('GET', '/v1/topics/t/records?from=earliest')
  expect(records).toHaveLength(60)
  expect((await clusterOf(replacement)).clusterId).toBe(clusterId)

  // No broker is ready: the first waits to join, the second is down and the third has no controller.
  await Promise.all([replacement.kill(), two.kill()])
  rmSync(join(folder, '1'), { recursive: true })
  spawn(1)
  await waitUntilBlocked(urls[0], 'waiting')
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await fetch(`${urls[2]}/readyz`)).status === 503)
  const [health, replace, waiting] = await Promise.all([
    runCliCombined('cluster', 'health', '--server', urls.join()),
    runCliCombined('cluster', 'replace', '1', '--server', urls.join()),
    runCliCombined('topic', 'list', '--server', `${urls[1]},${urls[0]}`),
  ])
  expect(health).toEqual({ code: 3, output: expect.stringContaining('no-controller') })
  expect(replace).toEqual({ code: 5, output: expect.stringContaining('naru cluster recover-quorum') })
  expect(waiting).toEqual({ code: 5, output: expect.stringContaining('is waiting') })
})

// The previous test also replaces the founding broker.
test.skipIf(SKIPS_REPETITIONS)(
  'a founding broker that restarts with an empty data folder rejects writes until "cluster replace" is run',
  () =>
    ClusterProcesses.run(3, async (cluster) => {
      const { clusterId } = await clusterOf(cluster.broker(1))
      await cluster.kill(1)
      rmSync(join(cluster.folder, '1'), { recursive: true })
      await waitUntilFenced(cluster.broker(2), 1)
      const wiped = track(cluster.spawn(1))
      await waitForLog(wiped, /replacement-required.*naru cluster replace 1/)
      const write = await fetch(`${cluster.urlOf(1)}/v1/topics/t/records`, { method: 'POST', body: 'x' })
      expect(write.status).toBe(503)

      await cluster.stop(2)
      await cluster.startBroker(2)
      expect(await runCliCombined('cluster', 'replace', '1', '--server', cluster.urlOf(2))).toMatchObject({ code: 0 })
      await wiped.ready()
      await waitForThreeVoters(wiped)
      expect((await clusterOf(wiped)).clusterId).toBe(clusterId)
    }),
)

test('a broker with stored peers ignores and logs a seed that belongs to another cluster', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const { clusterId } = await clusterOf(cluster.broker(1))
    // With no member running, the wiped broker cannot discover that a cluster exists.
    for (const id of [1, 2, 3]) await cluster.kill(id)
    rmSync(join(cluster.folder, '1'), { recursive: true })
    expect((await clusterOf(await cluster.startBroker(1))).clusterId).not.toBe(clusterId)
    for (const broker of await Promise.all([cluster.startBroker(2), cluster.startBroker(3)])) {
      expect(broker.output).toContain('seed-ignored')
      expect((await clusterOf(broker)).clusterId).toBe(clusterId)
    }
  }))
