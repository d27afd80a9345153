// Pages a history backwards, and starts groups at a time, through every broker of a cluster.

import { afterAll, expect, test } from 'bun:test'
import { Admin, Consumer, history, Producer } from '../../src/client/index.ts'
import { waitUntil } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'

const cluster = new ClusterProcesses([])
afterAll(() => cluster.end())
for (const id of [1, 2, 3]) await cluster.startBroker(id)
await cluster.settled(3)
const urls = [1, 2, 3].map((id) => cluster.urlOf(id))
const admin = new Admin({ brokers: urls })
const producer = new Producer({ brokers: urls })
const range = (length: number) => Array.from({ length }, (_, n) => n)

test('the client and the command line page through large records of a resized topic', async () => {
  await admin.createTopic('rooms', { partitions: 3 })
  for (const n of range(25)) {
    if (n === 12) await admin.resizeTopic('rooms', { count: 2 })
    await producer.send('rooms', { key: 'deck', value: { n, text: 'x'.repeat(300_000) } })
    await producer.add('rooms', { key: `other-${n}`, value: { n: -1 } })
  }
  const printed: number[] = []
  for (let until: string | undefined = 'latest'; until !== undefined;) {
    const { out, err } = await cluster
      .broker(1)
      .cli('consume', 'rooms', '--record-key', 'deck', '--from', 'last:10', '--until', until)
    printed.unshift(...Array.from(out.matchAll(/"n":(-?\d+)/g), ([, n]) => Number(n)))
    until = /--until (\S+)/.exec(err)?.[1]
  }
  expect(printed).toEqual(range(25))
  expect(
    (await cluster.broker(1).cli('consume', 'rooms', '--from', 'last:3', '--until', 'latest', '--limit', '1')).err,
  ).toBe('')

  const options = { topic: 'rooms', recordKeys: ['deck'], limit: 10 }
  const pages = [await history<{ n: number }>({ ...options, brokers: urls[0] })]
  await producer.send('rooms', { key: 'deck', value: { n: 25 } })
  while (pages[0].before !== null)
    pages.unshift(await history({ ...options, brokers: urls[pages.length % 3], before: pages[0].before }))
  expect(pages.flatMap(({ records }) => records.map(({ value }) => value.n))).toEqual(range(25))
  const earlier = await history<{ n: number }>({
    ...options,
    brokers: urls,
    limit: 2,
    before: `@${pages.at(-1)!.records[0].appendedAt}`,
  })
  expect(earlier.records.map(({ value }) => value.n)).toEqual([13, 14])
  for await (const { value } of new Consumer({
    brokers: urls,
    topics: 'rooms',
    recordKeys: ['deck'],
    cursor: pages.at(-1)!.cursor,
  })) {
    expect(value).toEqual({ n: 25 })
    break
  }
})

test('a new group starts where a fetch from its time starts, and a later join does not move it', async () => {
  await admin.createTopic('orders', { partitions: 3 })
  const sendRound = async (value: number) => {
    const sent = await Promise.all(range(3).map((partition) => producer.send('orders', { partition, value })))
    await Bun.sleep(50)
    return `@${Math.min(...sent.map(({ appendedAt }) => appendedAt))}`
  }
  const times = [await sendRound(0), await sendRound(1), await sendRound(2)]
  const broker = cluster.broker(1)
  const { records } = await broker.call('GET', `/v1/topics/orders/records?from=${times[1]}`)
  const fetched = records.map(({ value }) => value).sort()
  expect(fetched).toEqual([1, 1, 1, 2, 2, 2])
  const consume = async (group: string, ...flags: string[]) =>
    (await broker.cli('consume', 'orders', '--group', group, ...flags)).out
      .trim()
      .split('\n')
      .map(Number)
      .sort((a, b) => a - b)

  for (const [n, brokers] of urls.entries())
    for (const transport of ['websocket', 'poll'] as const) {
      const group = `${transport}-${n}`
      for (const from of [times[1], times[2], '@-1h']) {
        await using consumer = new Consumer({ brokers, topics: 'orders', group, from, transports: [transport] })
        await consumer.open()
      }
      expect(await consume(group), group).toEqual(fetched)
    }
  expect(await consume('command', '--from', times[1])).toEqual(fetched)

  const reset = (...flags: string[]) => broker.cli('group', 'reset', 'prepared', '--to', times[1], '--yes', ...flags)
  expect((await reset('--topic', 'orders', '--create', '--dry-run')).code).toBe(0)
  for (const flags of [['--create'], ['--topic', 'orders']]) expect((await reset(...flags)).code).toBe(1)
  expect((await reset('--topic', 'orders', '--create')).code).toBe(0)
  expect(await consume('prepared')).toEqual(fetched)

  await broker.call('PUT', '/v1/groups/running/members/a', { topics: ['orders'] })
  await broker.call('PUT', '/v1/groups/running/members/b', { topics: ['orders'], startAt: times[2] })
  for (const member of ['a', 'b']) await broker.call('DELETE', `/v1/groups/running/members/${member}`)
  expect(await consume('running')).toHaveLength(9)
  const invalid = new Consumer({ brokers: urls, topics: 'orders', group: 'invalid', from: '@yesterday' })
  expect(await invalid.open().catch(String)).toContain('must be a time')
})

test('the command line reads a resized topic to its end as a member of a new group', async () => {
  const times: string[] = []
  for (const value of range(3)) {
    await (value === 0 ? admin.createTopic('grown') : admin.resizeTopic('grown', { count: value + 1 }))
    times.push(`@${(await producer.send('grown', { value })).appendedAt}`)
  }
  for (const [n, from] of ['earliest', times[1], times[2]].entries()) {
    const { out } = await cluster.broker(1).cli('consume', 'grown', '--group', `grown-${n}`, '--from', from)
    expect(out.trim().split('\n').map(Number)).toEqual(range(3).slice(n))
  }

  let hasExited = false
  const consuming = cluster
    .broker(1)
    .cli('consume', 'grown', '--group', 'busy')
    .finally(() => (hasExited = true))
  await waitUntil(() => producer.send('grown', { value: 3 }).then(() => hasExited))
  expect((await consuming).code).toBe(0)
})
