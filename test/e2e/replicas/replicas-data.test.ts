// Tests replica state other than records on three broker processes: idempotency keys and the log start offset across
// leader changes, recovery of corrupt or missing replicas, and the high watermark.

import { expect, test } from 'bun:test'
import { closeSync, existsSync, openSync, readdirSync, rmSync, statSync, writeFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { SKIPS_REPETITIONS } from '../../support/repetitions.ts'

const WAIT_TIMEOUT_MS = 90_000

interface PartitionView {
  leader: number | null
  replicas: number[]
  isr: number[]
  logStartOffset: number
  highWatermark: number | null
}

async function partitionOf(cluster: ClusterProcesses): Promise<PartitionView> {
  const asked = cluster.broker(cluster.up[0])
  return (await asked.call<{ partitions: PartitionView[] }>('GET', '/v1/topics/t')).partitions[0]
}

/** Produces one record and returns its partition and offset from the response. */
async function produce(cluster: ClusterProcesses, value: string, headers: Record<string, string>): Promise<object> {
  const url = `${cluster.urlOf(cluster.up[0])}/v1/topics/t/records`
  const answer = await fetch(url, { method: 'POST', body: value, headers })
  expect(answer.status).toBe(200)
  return ((await answer.json()) as { partitions: object }).partitions
}

test('a replica that was added after old records were deleted still deduplicates retries of those records when it becomes leader', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const first = cluster.broker(1)
    await first.call('POST', '/v1/cluster/upgrade', {})
    await first.call('PUT', '/v1/topics/t', { replicationFactor: 1, config: { minInSyncReplicas: 1 } })
    const keyed = { 'idempotency-key': 'order-17' }
    const answered = await produce(cluster, 'an order', keyed)
    for (let i = 0; i < 5; i++) await produce(cluster, `later ${i}`, {})
    await first.call('POST', '/v1/topics/t/trim', { partition: 0, beforeOffset: 4 })
    const { leader: before } = await partitionOf(cluster)
    const others = [1, 2, 3].filter((id) => id !== before)
    await first.call('PUT', '/v1/topics/t/partitions/0/replicas', { replicas: others })
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const { replicas, isr } = await partitionOf(cluster)
      return replicas.join() === others.join() && isr.length === 2
    })
    expect(await partitionOf(cluster)).toMatchObject({ logStartOffset: 4, highWatermark: 6 })
    expect(await produce(cluster, 'an order', keyed)).toEqual(answered)
    expect((await partitionOf(cluster)).highWatermark).toBe(6)
    // The trim is acknowledged only after the other in-sync replica has stored the new log start offset.
    await first.call('POST', '/v1/topics/t/trim', { partition: 0, beforeOffset: 6 })
    const { leader } = await partitionOf(cluster)
    await first.call('POST', '/v1/topics/t/partitions/0/leader', { broker: others.find((id) => id !== leader) })
    expect(await produce(cluster, 'an order', keyed)).toEqual(answered)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await partitionOf(cluster)).highWatermark !== null)
    expect(await partitionOf(cluster)).toMatchObject({ logStartOffset: 6, highWatermark: 6 })
  }))

/** Makes the broker the partition leader and returns all record values that it serves. */
async function readAsLeader(cluster: ClusterProcesses, id: number): Promise<string[]> {
  await cluster.broker(id).call('POST', '/v1/topics/t/partitions/0/leader', { broker: id })
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await partitionOf(cluster)).highWatermark !== null)
  const url = `${cluster.urlOf(id)}/v1/topics/t/partitions/0/records?from=0&limit=1000`
  const { records = [] } = (await (await fetch(url)).json()) as { records?: { value: string }[] }
  return records.map(({ value }) => value)
}

/**
 * Makes the broker the partition leader and reads `count` values with `clamp=true`, which would skip unreadable
 * records.
 */
async function readAsLeaderWithClamp(cluster: ClusterProcesses, id: number, count: number): Promise<string[]> {
  await cluster.broker(id).call('POST', '/v1/topics/t/partitions/0/leader', { broker: id })
  const values: string[] = []
  let place = 'from=0'
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const answer = await fetch(
      `${cluster.urlOf(id)}/v1/topics/t/partitions/0/records?${place}&clamp=true&wait=1s&limit=1000`,
    )
    if (answer.status !== 200) return false
    const { records, cursor } = (await answer.json()) as { records: { value: string }[]; cursor: string }
    values.push(...records.map(({ value }) => value))
    place = `cursor=${cursor}`
    return values.length >= count
  })
  return values
}

// repair.test.ts also repairs corrupt replicas.
test.skipIf(SKIPS_REPETITIONS)(
  'a corrupt replica is repaired in place, a replica without its folder is rebuilt, and both rejoin the ISR',
  () =>
    ClusterProcesses.run(3, async (cluster) => {
      const first = cluster.broker(1)
      await first.call('POST', '/v1/cluster/upgrade', {})
      await first.call('PUT', '/v1/topics/t', { replicationFactor: 3 })
      const values = Array.from({ length: 40 }, (_, i) => `${i} ${'x'.repeat(200)}`)
      for (const value of values) await produce(cluster, value, {})
      const inSync = (): Promise<void> =>
        pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await partitionOf(cluster)).isr.length === 3)
      await inSync()
      const foldersOf = (id: number): string => {
        const topics = join(cluster.folder, String(id), 'topics')
        const named = readdirSync(topics).find((name) => existsSync(join(topics, name, '0', 'durable')))!
        return join(topics, named)
      }

      const { leader } = await partitionOf(cluster)
      const folder = foldersOf(leader!)
      const segment = join(
        folder,
        '0',
        readdirSync(join(folder, '0')).find((name) => name.endsWith('.log'))!,
      )
      // Recent writes are served from memory, so the corruption is detected only by a read after a restart.
      await cluster.stop(leader!)
      const file = openSync(segment, 'r+')
      writeSync(file, 'damage', Math.floor(statSync(segment).size / 2))
      closeSync(file)
      await cluster.startBroker(leader!)
      await inSync()
      // The batch is repaired in place from another replica, so no record is skipped and the folder is kept.
      expect(await readAsLeaderWithClamp(cluster, leader!, values.length)).toEqual(values)
      await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () =>
        cluster.broker(leader!).output.includes('log-repaired'),
      )
      await inSync()
      expect(readdirSync(folder)).toEqual(['0'])
      expect(await readAsLeader(cluster, leader!)).toEqual(values)

      const other = [1, 2, 3].find((id) => id !== leader)!
      const lost = join(foldersOf(other), '0')
      await cluster.stop(other)
      rmSync(lost, { recursive: true })
      await cluster.startBroker(other)
      await inSync()
      expect(await readAsLeader(cluster, other)).toEqual(values)

      // A process kill loses no written data. A host reboot can, so the broker then logs `unclean-start`.
      await cluster.kill(other)
      expect((await cluster.startBroker(other)).output).not.toContain('unclean-start')
      await cluster.kill(other)
      writeFileSync(join(cluster.folder, String(other), 'running'), 'another start of the machine')
      expect((await cluster.startBroker(other)).output).toContain('unclean-start')
      await inSync()
    }),
)

test('a leader does not serve uncommitted records while the ISR is smaller than minInSyncReplicas', () =>
  ClusterProcesses.run(3, async (cluster) => {
    await cluster.broker(3).call('POST', '/v1/cluster/upgrade', {})
    await cluster.broker(3).setUp('PUT', '/v1/topics/t', { replicationFactor: 2, config: { minInSyncReplicas: 2 } })
    await cluster.broker(3).setUp('PUT', '/v1/topics/t/partitions/0/replicas', { replicas: [1, 2] })
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const { replicas, isr } = await partitionOf(cluster)
      return replicas.join() === '1,2' && isr.length === 2
    })
    await produce(cluster, 'committed', {})
    const records = `${cluster.urlOf(1)}/v1/topics/t/partitions/0/records`
    const read = async (): Promise<string[]> => {
      const answer = await fetch(`${records}?from=0`)
      const text = await answer.text()
      expect([answer.status, text]).toEqual([200, expect.stringContaining('records') as never])
      return (JSON.parse(text) as { records: { value: string }[] }).records.map(({ value }) => value)
    }
    // Broker 3 has no replica and keeps the metadata quorum available. Make broker 1 the leader and wait until it
    // knows the high watermark.
    await cluster
      .broker(3)
      .call('POST', '/v1/topics/t/partitions/0/leader', { broker: 1 })
      .catch(() => {})
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await read()).length === 1)
    await cluster.kill(2)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await partitionOf(cluster)).isr.join() === '1')
    const post = (acks: string): Promise<Response> => fetch(`${records}?acks=${acks}`, { method: 'POST', body: acks })
    expect((await post('all')).status).toBe(503)
    expect((await post('1')).status).toBe(200)
    expect(await read()).toEqual(['committed'])
    expect((await fetch(`${records}?from=2`)).status).toBe(200)

    await cluster.kill(1)
    await cluster.startBroker(1)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await partitionOf(cluster)).leader === 1)
    // The restarted leader does not yet know how much of its log is committed.
    for (const place of ['from=latest', 'from=-1', 'from=0&until=latest']) {
      expect([place, (await fetch(`${records}?${place}`)).status]).toEqual([place, 503])
    }
    expect((await fetch(`${records}?from=1`)).status).toBe(503)
    await cluster.startBroker(2)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await read()).length === 2)
    expect(await read()).toEqual(['committed', '1'])
    expect((await fetch(`${records}?from=latest`)).status).toBe(200)
  }))
