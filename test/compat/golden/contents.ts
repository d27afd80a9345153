// The contents of the golden data folders: `writeContents` stores them, and `expectContents` checks them after a
// restart. No check depends on the date. Retention is off, and a scheduled record is checked for both of its
// outcomes.

import { expect } from 'bun:test'
import { waitUntilArchived, fillArchivedTopic, readRecordNumbers } from '../../e2e/archive/archived-topic.ts'
import { type BrokerProcess, pollUntilTrue } from '../../support/broker-process.ts'
import { expectLevel6Contents, type Level6Manifest, writeLevel6Contents } from './level-6-contents.ts'
import { writeLevel7Contents } from './level-7-contents.ts'
import { writeLevel8Contents } from './level-8-contents.ts'
import { type Level9Manifest, writeLevel9Contents } from './level-9-contents.ts'
import { writeLevel10Contents } from './level-10-contents.ts'
import { writeLevel11Contents } from './level-11-contents.ts'
import { type Level12Manifest, writeLevel12Contents } from './level-12-contents.ts'
import { type Level13Manifest, writeLevel13Contents } from './level-13-contents.ts'
import { type Level14Manifest, writeLevel14Contents } from './level-14-contents.ts'
import { type Level15Manifest, writeLevel15Contents } from './level-15-contents.ts'
import { expectEventually, readValues, type Records, WITHIN_MS } from './reading.ts'

/** Values that the broker chose while the contents were written. */
export interface Manifest {
  key: string
  revokedKey: string
  /** Absent if the release does not support feature level 6. */
  level6?: Level6Manifest | undefined
  level9?: Level9Manifest | undefined
  level12?: Level12Manifest | undefined
  level13?: Level13Manifest | undefined
  level14?: Level14Manifest | undefined
  level15?: Level15Manifest | undefined
}

const ARCHIVED_RECORDS = 500

export async function writeContents(brokers: BrokerProcess[], featureLevel: number): Promise<Manifest> {
  const [broker] = brokers
  const produce = (topic: string, values: unknown[], query = '') =>
    broker.call(
      'POST',
      `/v1/topics/${topic}/records${query}`,
      values.map((value) => ({ value })),
    )
  for (const topic of ['orders', 'jobs', 'jobs.dead', 'delayed', 'ticks', 'ledger']) {
    await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1, config: { retentionMs: -1 } })
  }

  await fillArchivedTopic(broker, 'history', 0, ARCHIVED_RECORDS)
  await broker.call('PATCH', '/v1/topics/history', { config: { retentionMs: -1, archiveRetentionMs: -1 } })
  await waitUntilArchived(broker, 'history', 250)

  await produce('orders', ['a', 'b', 'c'])
  await broker.call('PUT', '/v1/groups/billing/offsets', {
    offsets: [{ topic: 'orders', partition: 0, nextOffset: 2, metadata: 'checkpoint' }],
  })

  const queue = '/v1/topics/jobs/queues/send'
  await broker.call('PUT', queue, { from: 'earliest', attemptsMax: 7, backoffMs: [0], deadLetter: 'jobs.dead' })
  await produce('jobs', ['done', 'dead', 'leased', 'ready'])
  const [done, dead] = (await broker.call<Records>('POST', `${queue}/receive?limit=2&wait=5s`)).records
  await broker.call('POST', `${queue}/ack`, { receipts: [done.receipt] })
  await broker.call('POST', `${queue}/nack`, { receipts: [dead.receipt], dead: true })
  await pollUntilTrue(Date.now() + WITHIN_MS, async () => (await readValues(broker, 'jobs.dead')).length === 1)

  await produce('delayed', ['delivered'], '?delay=1ms')
  await pollUntilTrue(Date.now() + WITHIN_MS, async () => (await readValues(broker, 'delayed')).length === 1)
  await produce('delayed', ['cancelled'], '?delay=1h&scheduleId=cancelled')
  await broker.call('DELETE', '/v1/topics/delayed/scheduled/cancelled')
  await produce('delayed', ['distant'], '?delay=364d')
  const schedule = { cron: '0 3 1 1 *', timeZone: 'Asia/Seoul', topic: 'ticks', record: { value: 'tick' } }
  for (const name of ['yearly', 'paused']) await broker.call('PUT', `/v1/schedules/${name}`, schedule)
  await broker.call('POST', '/v1/schedules/paused/pause')

  const grants = [{ actions: ['read'], topics: ['orders'] }]
  const key = await broker.call<{ id: string; key: string }>('POST', '/v1/keys', { name: 'reader', grants })
  const revoked = await broker.call<typeof key>('POST', '/v1/keys', { name: 'revoked', grants })
  await broker.call('DELETE', `/v1/keys/${revoked.id}`)

  const level6 = featureLevel >= 6 ? await writeLevel6Contents(broker) : undefined
  if (featureLevel >= 7) await writeLevel7Contents(broker)
  if (featureLevel >= 8) await writeLevel8Contents(broker)
  const level9 = featureLevel >= 9 ? await writeLevel9Contents(brokers) : undefined
  if (featureLevel >= 10) await writeLevel10Contents(brokers)
  if (featureLevel >= 11) await writeLevel11Contents(broker)
  const level12 = featureLevel >= 12 ? await writeLevel12Contents(broker) : undefined
  const level13 = featureLevel >= 13 ? await writeLevel13Contents(broker, featureLevel) : undefined
  const level14 = featureLevel >= 14 ? await writeLevel14Contents(broker) : undefined
  const level15 = featureLevel >= 15 ? await writeLevel15Contents(broker) : undefined

  const { cursor } = await broker.call<{ cursor: string }>('GET', '/v1/topics/orders/records?limit=1')
  for (const end of ['commit', 'abort', 'open']) {
    const { transaction } = await broker.call<{ transaction: string }>('POST', '/v1/transactions', {
      timeoutMs: 10_000,
    })
    await produce('ledger', [end], `?transaction=${transaction}`)
    if (end === 'commit')
      await broker.call('POST', `/v1/transactions/${transaction}/offsets`, { group: 'copier', cursor })
    if (end !== 'open') await broker.call('POST', `/v1/transactions/${transaction}/${end}?wait=10s`)
  }

  // The open transaction, the lease and the delayed record are still pending when the broker exits. All three deadlines
  // have passed by the time the folder is opened.
  await produce('ledger', ['behind the open transaction'])
  await broker.call('POST', `${queue}/receive?limit=1&lease=10s`)
  await produce('delayed', ['overdue'], '?delay=10s')
  return { key: key.key, revokedKey: revoked.key, level6, level9, level12, level13, level14, level15 }
}

/**
 * Checks the stored contents through `broker`. The check is read-only, so it can be repeated for each broker of a
 * cluster.
 */
export async function expectContents(
  broker: BrokerProcess,
  { key, revokedKey, level6, level12 }: Manifest,
): Promise<void> {
  const get = (path: string) => () => broker.call('GET', path)
  await expectEventually(() => readValues(broker, 'orders'), ['a', 'b', 'c'])
  await expectEventually(() => readRecordNumbers(broker, 'history'), [...Array(ARCHIVED_RECORDS).keys()])
  await waitUntilArchived(broker, 'history', 250)

  await expectEventually(() => readValues(broker, 'ledger'), ['commit', 'behind the open transaction'])

  await expectEventually(get('/v1/topics/jobs/queues/send'), { attemptsMax: 7, deadLetter: 'jobs.dead' })
  await expectEventually(() => readValues(broker, 'jobs.dead'), ['dead'])

  // The distant record is either still scheduled or delivered, depending on the date.
  await expectEventually(
    async () => {
      const delivered = await readValues(broker, 'delayed')
      const { scheduled } = await broker.call<{ scheduled: { value: unknown }[] }>(
        'GET',
        '/v1/topics/delayed/scheduled',
      )
      return { first: delivered.slice(0, 2), rest: [...delivered.slice(2), ...scheduled.map(({ value }) => value)] }
    },
    { first: ['delivered', 'overdue'], rest: ['distant'] },
  )
  await expectEventually(get('/v1/schedules/yearly'), { state: 'active', cron: '0 3 1 1 *', timeZone: 'Asia/Seoul' })
  await expectEventually(get('/v1/schedules/paused'), { state: 'paused', record: { value: 'tick' } })

  const whoami = async (text: string): Promise<number> => {
    let status = 0
    // A broker rejects a key only after the controller has confirmed its metadata, and returns 503 until then.
    await pollUntilTrue(Date.now() + WITHIN_MS, async () => {
      status = (await fetch(`${broker.url}/v1/whoami`, { headers: { authorization: `Bearer ${text}` } })).status
      return status !== 503
    })
    return status
  }
  expect([await whoami(key), await whoami(revokedKey)]).toEqual([200, 401])
  const reader = { name: 'reader', grants: [{ actions: ['read'], topics: ['orders'] }] }
  await expectEventually(
    async () => {
      const { keys } = await broker.call<{ keys: { name: string }[] }>('GET', '/v1/keys')
      return keys.toSorted((a, b) => a.name.localeCompare(b.name))
    },
    [reader, level6 && { name: 'writer' }, level12 && { name: level12.keyName }].filter(Boolean),
  )
  if (level6 !== undefined) await expectLevel6Contents(broker, level6)
}

/** Checks the committed group offsets. */
export async function expectGroups(broker: BrokerProcess): Promise<void> {
  const offsets = (group: string) => () => broker.call('GET', `/v1/groups/${group}/offsets`)
  await expectEventually(offsets('billing'), { offsets: [{ topic: 'orders', nextOffset: 2, metadata: 'checkpoint' }] })
  await expectEventually(offsets('copier'), { offsets: [{ topic: 'orders', nextOffset: 1 }] })
}

/** Checks that the broker redelivers the unfinished jobs and accepts an append to an existing topic. */
export async function expectWorkContinues(broker: BrokerProcess): Promise<void> {
  const queue = '/v1/topics/jobs/queues/send'
  const received = new Set<unknown>()
  await expectEventually(async () => {
    // The lease is short, because a leader change can fail a receive request that has leased a job.
    const { records } = await broker.call<Records>('POST', `${queue}/receive?limit=10&lease=10s`)
    for (const { value } of records) received.add(value)
    return [...received].toSorted((a, b) => String(a).localeCompare(String(b)))
  }, ['leased', 'ready'])
  const request = { method: 'POST', body: 'd', headers: { 'content-type': 'text/plain', 'idempotency-key': 'd' } }
  await pollUntilTrue(
    Date.now() + WITHIN_MS,
    async () => (await fetch(`${broker.url}/v1/topics/orders/records`, request)).ok,
  )
  await expectEventually(() => readValues(broker, 'orders'), ['a', 'b', 'c', 'd'])
}
