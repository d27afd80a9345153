// Tests the consumer group metrics: lag by group and topic, member activity, and the number of groups that exceed the
// limit on labelled series.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'

const WAIT_TIMEOUT_MS = 10_000
const TRACKED_GROUPS_MAX = 3

let scratch: ReturnType<typeof createScratchFolder>
let broker: BrokerProcess

async function start(): Promise<void> {
  broker = await BrokerProcess.start({ data: scratch.folder, flags: ['--metrics-top', String(TRACKED_GROUPS_MAX)] })
}

beforeEach(async () => {
  scratch = createScratchFolder('metrics-groups')
  await start()
})

afterEach(async () => {
  await broker.kill()
  scratch.remove()
})

/** Returns the values of a metric family, keyed by the label text of each series. */
async function fetchSeries(family: string): Promise<Record<string, number>> {
  const text = await (await fetch(`${broker.url}/metrics`, { proxy: '' })).text()
  const lines = text.split('\n').filter((line) => line.startsWith(`${family}{`) || line.startsWith(`${family} `))
  return Object.fromEntries(
    lines.map((line) => {
      const end = line.lastIndexOf(' ')
      return [line.slice(family.length, end), Number(line.slice(end + 1))]
    }),
  )
}

/**
 * Waits until the metric family has the expected values. The metrics page is cached for a second, so a change may
 * appear late.
 */
async function expectSeriesEventually(family: string, expected: Record<string, number>): Promise<void> {
  const isSo = async (): Promise<boolean> => Bun.deepEquals(await fetchSeries(family), expected)
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isSo, 100).catch(() => {})
  expect(await fetchSeries(family)).toEqual(expected)
}

async function produceRecords(topic: string, partition: number, count: number): Promise<void> {
  const records = Array.from({ length: count }, (_, value) => ({ value }))
  await broker.produce(topic, records, { partition })
}

const commit = (group: string, topic: string, partition: number, nextOffset: number): Promise<unknown> =>
  broker.call('PUT', `/v1/groups/${group}/offsets`, { offsets: [{ topic, partition, nextOffset }] })

test('the group lag metric reflects produced, committed and trimmed records', async () => {
  await broker.call('PUT', '/v1/topics/orders', { partitions: 2 })
  for (const partition of [0, 1]) await produceRecords('orders', partition, 10)
  await commit('billing', 'orders', 0, 4)
  await commit('billing', 'orders', 1, 10)
  await expectSeriesEventually('naru_group_lag_records', { '{group="billing",topic="orders"}': 6 })
  await produceRecords('orders', 1, 5)
  await expectSeriesEventually('naru_group_lag_records', { '{group="billing",topic="orders"}': 11 })
  await broker.call('POST', '/v1/topics/orders/trim', { partition: 0, beforeOffset: 8 })
  await expectSeriesEventually('naru_group_lag_records', { '{group="billing",topic="orders"}': 7 })
  // The lag is also reported after a restart, before the group receives any request.
  await broker.kill()
  await start()
  await expectSeriesEventually('naru_group_lag_records', { '{group="billing",topic="orders"}': 7 })
  await broker.call('DELETE', '/v1/topics/orders')
  await expectSeriesEventually('naru_group_lag_records', {})
})

test('metrics count group members, rebalances, commits and fenced requests', async () => {
  await broker.call('PUT', '/v1/topics/orders', { partitions: 1 })
  await produceRecords('orders', 0, 3)
  const member = '/v1/groups/billing/members/a'
  await broker.call('PUT', member, { topics: ['orders'] })
  const { cursor } = await broker.call<{ cursor: string }>('POST', `${member}/poll`)
  await broker.call('POST', `${member}/poll?commit=${cursor}`)
  await fetch(`${broker.url}/v1/groups/billing/members/nobody/poll`, { method: 'POST', proxy: '' })
  await expectSeriesEventually('naru_groups', {
    '{state="empty"}': 0,
    '{state="assigning"}': 0,
    '{state="reconciling"}': 0,
    '{state="stable"}': 1,
  })
  await expectSeriesEventually('naru_group_members', { '{group="billing"}': 1 })
  await expectSeriesEventually('naru_group_commits_total', { '': 1 })
  await expectSeriesEventually('naru_group_fenced_total', { '': 1 })
  await broker.call('DELETE', member)
  await expectSeriesEventually('naru_group_rebalances_total', { '': 2 })
  await expectSeriesEventually('naru_group_members', { '{group="billing"}': 0 })
})

test('the --metrics-top flag limits how many groups get their own metric series, and deleting a group frees a slot', async () => {
  await broker.call('PUT', '/v1/topics/orders', { partitions: 1 })
  await produceRecords('orders', 0, 10)
  for (let i = 0; i < TRACKED_GROUPS_MAX + 2; i++) await commit(`g${i}`, 'orders', 0, i)
  const lagOf = (group: number): [string, number] => [`{group="g${group}",topic="orders"}`, 10 - group]
  await expectSeriesEventually('naru_group_lag_records', Object.fromEntries([0, 1, 2].map(lagOf)))
  await expectSeriesEventually('naru_metrics_untracked', {
    '{kind="groups"}': 2,
    '{kind="group_topics"}': 0,
    '{kind="group_offsets"}': 0,
    '{kind="queues"}': 0,
    // The internal `__groups` topic.
    '{kind="topics"}': 1,
  })
  // The total lag includes the untracked groups.
  await expectSeriesEventually('naru_groups_lag_records', { '': 10 + 9 + 8 + 7 + 6 })
  await broker.call('DELETE', '/v1/groups/g1')
  await commit('g4', 'orders', 0, 4)
  await expectSeriesEventually('naru_group_lag_records', Object.fromEntries([0, 2, 4].map(lagOf)))
  await expectSeriesEventually('naru_metrics_untracked', {
    '{kind="groups"}': 1,
    '{kind="group_topics"}': 0,
    '{kind="group_offsets"}': 0,
    '{kind="queues"}': 0,
    // The internal `__groups` topic.
    '{kind="topics"}': 1,
  })
})
