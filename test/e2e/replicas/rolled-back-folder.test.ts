// Tests brokers whose data directory is replaced by an older copy, and reads while the high watermark is unknown.

import { expect, test } from 'bun:test'
import { cpSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { repetitions, SKIPS_REPETITIONS } from '../../support/repetitions.ts'

const WAIT_TIMEOUT_MS = 90_000

interface PartitionView {
  leader: number | null
  isr: number[]
  highWatermark: number | null
}

interface Page {
  status: number
  values: string[]
  caughtUp: boolean | undefined
}

function valuesBetween(from: number, to: number): string[] {
  return Array.from({ length: to - from }, (_, i) => `record ${from + i}`)
}

async function describePartition(cluster: ClusterProcesses, id = cluster.up[0]): Promise<PartitionView> {
  return (await cluster.broker(id).call<{ partitions: PartitionView[] }>('GET', '/v1/topics/t')).partitions[0]
}

/** Asks every broker, because the leader can learn of a change later than another one. */
async function waitForIsr(cluster: ClusterProcesses, size: number): Promise<void> {
  const deadlineMs = Date.now() + WAIT_TIMEOUT_MS
  for (const id of cluster.up)
    await pollUntilTrue(deadlineMs, async () => (await describePartition(cluster, id)).isr.length === size)
}

async function createTopic(cluster: ClusterProcesses, config: object = {}): Promise<void> {
  await cluster.broker(1).setUp('PUT', '/v1/topics/t', { replicationFactor: cluster.up.length, config })
  await waitForIsr(cluster, cluster.up.length)
}

async function produce(cluster: ClusterProcesses, values: readonly string[], query = ''): Promise<void> {
  for (const body of values) {
    const response = await fetch(`${cluster.urlOf(cluster.up[0])}/v1/topics/t/records${query}`, {
      method: 'POST',
      body,
    })
    expect([response.status, await response.text()]).toEqual([200, expect.any(String) as string])
  }
}

async function read(cluster: ClusterProcesses, id: number, from = '0'): Promise<Page> {
  const response = await fetch(`${cluster.urlOf(id)}/v1/topics/t/partitions/0/records?from=${from}&limit=1000`)
  const { records = [], caughtUp } = (await response.json()) as { records?: { value: string }[]; caughtUp?: boolean }
  return { status: response.status, values: records.map(({ value }) => value), caughtUp }
}

/** Returns the values of the first read that reports `caughtUp`. */
async function readToEnd(cluster: ClusterProcesses, id = cluster.up[0]): Promise<string[]> {
  let page!: Page
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (page = await read(cluster, id)).caughtUp === true)
  return page.values
}

/** Copies a file or directory of the cluster and returns a function that restores the copy. */
function backUp(cluster: ClusterProcesses, path: string): () => void {
  const folder = join(cluster.folder, path)
  cpSync(folder, `${folder}.copy`, { recursive: true })
  return () => {
    rmSync(folder, { recursive: true })
    renameSync(`${folder}.copy`, folder)
  }
}

async function startAll(cluster: ClusterProcesses, ids: readonly number[]): Promise<void> {
  await Promise.all(ids.map((id) => cluster.startBroker(id)))
}

test.each(repetitions(['kill', 'stop'] as const))(
  'a broker restored from an old backup catches up and logs a warning when all brokers restart after a %s',
  (end) =>
    ClusterProcesses.run(3, async (cluster) => {
      await createTopic(cluster)
      await produce(cluster, valuesBetween(0, 50))
      await cluster.stop(3)
      const restore = backUp(cluster, '3')
      await cluster.startBroker(3)
      await waitForIsr(cluster, 3)
      await produce(cluster, valuesBetween(50, 100))
      for (const id of [1, 2, 3]) await cluster[end](id)
      restore()
      await startAll(cluster, [3, 1, 2])
      expect(await readToEnd(cluster)).toEqual(valuesBetween(0, 100))
      await waitForIsr(cluster, 3)
      const warned = [1, 2, 3].filter((id) => cluster.broker(id).output.includes('data-folder-rolled-back'))
      expect(warned).toEqual([3])
    }),
)

/** Leaves broker 3 with 5 of 10 committed records and elected, while broker 2, which has all of them, is stopped. */
async function electStaleReplica(cluster: ClusterProcesses): Promise<void> {
  await createTopic(cluster)
  await cluster.broker(1).setUp('PUT', '/v1/topics/t/partitions/0/replicas', { replicas: [2, 3] })
  await waitForIsr(cluster, 2)
  await cluster.broker(1).call('POST', '/v1/topics/t/partitions/0/leader', { broker: 2 })
  await produce(cluster, valuesBetween(0, 5))
  // Only the record data is rolled back, so neither the registration nor the metadata log reveals the rollback.
  const restores = ['topics', 'journal'].map((name) => backUp(cluster, `3/${name}`))
  await produce(cluster, valuesBetween(5, 10))
  await cluster.stop(2)
  await cluster.kill(3)
  for (const restore of restores) restore()
  await cluster.startBroker(3)
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => cluster.broker(3).output.includes('leader-waits'))
  expect((await describePartition(cluster)).highWatermark).toBeNull()
}

// This repeats the first test of this file with a leader.
test.skipIf(SKIPS_REPETITIONS)(
  'a leader restored from an old snapshot serves no reads until a replica with all committed records takes over',
  () =>
    ClusterProcesses.run(3, async (cluster) => {
      await electStaleReplica(cluster)
      expect((await read(cluster, 3)).status).toBe(503)
      await cluster.startBroker(2)
      expect(await readToEnd(cluster)).toEqual(valuesBetween(0, 10))
      expect(cluster.broker(3).output).toContain('leader-lacks-records')
    }),
)

test('after an operator accepts data loss, a returning replica saves the discarded records to a file and rejoins the ISR', () =>
  ClusterProcesses.run(3, async (cluster) => {
    await electStaleReplica(cluster)
    const body = { broker: 3, acceptDataLoss: true }
    const recovered = await cluster.broker(1).call('POST', '/v1/topics/t/partitions/0/recover', body)
    expect(recovered).toMatchObject({ leader: 3, lostFrom: 5 })
    await cluster.startBroker(2)
    await waitForIsr(cluster, 2)
    await produce(cluster, ['new'])
    expect(await readToEnd(cluster)).toEqual([...valuesBetween(0, 5), 'new'])
    const folder = join(cluster.folder, '2', 'set-aside')
    const saved = readdirSync(folder).map((name) => readFileSync(join(folder, name), 'latin1'))
    expect([...(saved.join('').match(/record \d/g) ?? [])]).toEqual(valuesBetween(5, 10))
  }))

test('a leader restarted without its follower serves committed records, but returns 503 for offsets that may be uncommitted', () =>
  ClusterProcesses.run(2, async (cluster) => {
    await createTopic(cluster)
    await produce(cluster, valuesBetween(0, 100))
    await cluster.stop(2)
    await cluster.stop(1)
    await cluster.startBroker(1)
    expect(await readToEnd(cluster)).toEqual(valuesBetween(0, 100))

    await produce(cluster, ['uncommitted'], '?acks=1')
    await cluster.stop(1)
    await cluster.startBroker(1)
    const [all, end, latest] = await Promise.all(['0', '100', 'latest'].map((from) => read(cluster, 1, from)))
    expect(all).toEqual({ status: 200, values: valuesBetween(0, 100), caughtUp: false })
    expect([end.status, latest.status]).toEqual([503, 503])
    expect((await describePartition(cluster)).highWatermark).toBeNull()
  }))

// This repeats the previous test with three replicas.
test.skipIf(SKIPS_REPETITIONS)(
  'after all brokers are killed, two of them recover the partition and never report a high watermark that is too low',
  () =>
    ClusterProcesses.run(3, async (cluster) => {
      await createTopic(cluster)
      await produce(cluster, valuesBetween(0, 84))
      await Promise.all([1, 2, 3].map((id) => cluster.kill(id)))
      const seen = new Set<number | null>()
      const watch = async (id: number): Promise<void> => {
        await cluster.startBroker(id)
        const deadline = Date.now() + WAIT_TIMEOUT_MS
        while (!seen.has(84) && Date.now() < deadline) seen.add((await describePartition(cluster, id)).highWatermark)
      }
      await Promise.all([1, 2].map(watch))
      expect([...seen].filter((value) => value !== null)).toEqual([84])
      expect(await readToEnd(cluster)).toEqual(valuesBetween(0, 84))
    }),
)
