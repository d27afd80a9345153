// Backs up three brokers under load, and restores the backup to one broker and to three.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, pollUntilTrue, type StoredRecord } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { backupJson, readTopic, startProxy } from './support.ts'

const PARTITIONS = [0, 1, 2]
const INPUT_RECORDS = 5_000
const TOPICS = ['plain', 'debits', 'credits']

const scratch = createScratchFolder('backup-cluster')
const location = join(scratch.folder, 'backup')
/** For each load, the number of its steps that were acknowledged before the last backup began. */
let acknowledged: Record<string, number>
/** The records of the original cluster after the load has stopped, by topic. */
const original = new Map<string, StoredRecord[]>()

beforeAll(async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const broker = (n: number): BrokerProcess => cluster.broker((n % 3) + 1)
    for (const topic of [...TOPICS, 'input', 'timed'])
      await broker(0).call('PUT', `/v1/topics/${topic}`, { partitions: 3 })
    const input = Array.from({ length: INPUT_RECORDS }, (_, value) => ({ value }))
    for (const p of PARTITIONS) await broker(0).call('POST', `/v1/topics/input/partitions/${p}/records`, input)

    /** Copies record `n` of an input partition to two topics, and commits its offset in the same transaction. */
    const transfer = async (p: number, n: number): Promise<void> => {
      const offsets = { group: `copier-${p}`, offsets: [{ topic: 'input', partition: p, nextOffset: n + 1 }] }
      for (const end of n % 4 === 1 ? ['abort', 'commit'] : ['commit']) {
        const { transaction } = await broker(n).call<{ transaction: string }>('POST', '/v1/transactions', {})
        const write = (topic: string, partition: number): Promise<unknown> =>
          broker(n).call('POST', `/v1/topics/${topic}/partitions/${partition}/records?transaction=${transaction}`, {
            value: { p, n, end },
          })
        await Promise.all([write('debits', n % 3), write('credits', (n + p) % 3)])
        await broker(n).call('POST', `/v1/transactions/${transaction}/offsets`, offsets)
        await broker(n).call('POST', `/v1/transactions/${transaction}/${end}`)
      }
    }
    const loads: Record<string, (n: number) => Promise<unknown>> = {
      ...Object.fromEntries(PARTITIONS.map((p) => [`copier-${p}`, (n: number) => transfer(p, n)])),
      plain: (n) => broker(n).call('POST', '/v1/topics/plain/records', { value: n }),
      timed: (n) => broker(n).call('POST', '/v1/topics/timed/records?delay=50ms', { value: n }),
    }
    const done = Object.fromEntries(Object.keys(loads).map((name) => [name, 0]))
    const stop = new AbortController()
    const running = Promise.all(
      Object.entries(loads).map(async ([name, step]) => {
        for (; !stop.signal.aborted; done[name]++) await step(done[name])
      }),
    )
    // During the second backup, a partition gets a new leader after the cut.
    const moveLeader = async (): Promise<void> => {
      const path = '/v1/topics/input/partitions/0'
      const { leader } = await broker(0).call<{ leader: number }>('GET', path)
      await broker(0).call('POST', `${path}/leader`, { broker: (leader % 3) + 1 })
    }
    let move: Promise<void> | null = null
    let cuts = 0
    using proxy = startProxy(broker(2), async (method, { pathname }) => {
      if (pathname === '/v1/backup/cut') cuts++
      if (method === 'GET') await (move ??= moveLeader())
      return null
    })
    const backUpTwice = async (): Promise<void> => {
      for (const server of [broker(1).url, proxy.url.href]) {
        const before = { ...done }
        await pollUntilTrue(Date.now() + 60_000, async () =>
          Object.keys(done).every((name) => done[name] > before[name] + 2),
        )
        acknowledged = { ...done }
        await backupJson('create', location, '--server', server)
      }
    }
    await Promise.all([running, backUpTwice().finally(() => stop.abort())])
    expect(cuts).toBeGreaterThan(1)
    for (const topic of TOPICS) original.set(topic, await readTopic(broker(0), topic))
  })
})
afterAll(() => scratch.remove())

test('a backup of three brokers under load restores to one broker, and survives a crash of that broker', async () => {
  const data = join(scratch.folder, 'single')
  let broker = await BrokerProcess.start({ data })
  try {
    await backupJson('restore', location, '--server', broker.url)
    await broker.kill()
    broker = await BrokerProcess.start({ data })
    await expectConsistent(broker)
  } finally {
    await broker.kill()
  }
})

test('a backup of three brokers under load restores to three brokers, and survives the loss of one', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    await backupJson('restore', location, '--server', cluster.urlOf(1))
    const { partitions } = await cluster.broker(2).call<{ partitions: { isr: number[] }[] }>('GET', '/v1/topics/debits')
    expect(partitions.map(({ isr }) => isr.length)).toEqual([3, 3, 3])
    await cluster.stop(3)
    await expectConsistent(cluster.broker(2))
  })
})

async function expectConsistent(broker: BrokerProcess): Promise<void> {
  // Every restored record has its original offset, time and content.
  const restored = new Map<string, StoredRecord[]>()
  for (const topic of TOPICS) {
    const records = await readTopic(broker, topic)
    const positions = new Set(records.map(({ partition, offset }) => `${partition}/${offset}`))
    expect(records).toEqual(
      original.get(topic)!.filter(({ partition, offset }) => positions.has(`${partition}/${offset}`)),
    )
    restored.set(topic, records)
  }
  expectSequence(
    restored.get('plain')!.map(({ value }) => value as number),
    acknowledged['plain'],
  )

  // Both records and the offset of a transaction are restored, or none of them.
  for (const p of PARTITIONS) {
    const group = `copier-${p}`
    const { offsets } = await broker.call<{ offsets: { nextOffset: number }[] }>('GET', `/v1/groups/${group}/offsets`)
    expect(offsets).toMatchObject([{ pending: null }])
    for (const topic of ['debits', 'credits']) {
      const values = restored.get(topic)!.map(({ value }) => value as { p: number; n: number; end: string })
      expect(values.filter(({ end }) => end !== 'commit')).toEqual([])
      const copied = values.filter((value) => value.p === p).map(({ n }) => n)
      expectSequence(copied, acknowledged[group])
      expect(copied.length).toBe(offsets[0].nextOffset)
    }
  }

  // Every delayed record is delivered exactly once, either before the backup or after the restore.
  await pollUntilTrue(Date.now() + 60_000, async () => {
    return (await broker.call<{ scheduled: unknown[] }>('GET', '/v1/topics/timed/scheduled')).scheduled.length === 0
  })
  expectSequence(
    (await readTopic<number>(broker, 'timed')).map(({ value }) => value),
    acknowledged['timed'],
  )

  await broker.call('POST', '/v1/records', { records: [{ topic: 'debits', value: 'after the restore' }] })
  expect((await readTopic(broker, 'debits')).length).toBe(restored.get('debits')!.length + 1)
}

/** Asserts that `numbers` are 0, 1, 2 and so on in any order, and that there are at least `countMin`. */
function expectSequence(numbers: readonly number[], countMin: number): void {
  expect(numbers.toSorted((a, b) => a - b)).toEqual(numbers.map((_, n) => n))
  expect(numbers.length).toBeGreaterThanOrEqual(countMin)
}
