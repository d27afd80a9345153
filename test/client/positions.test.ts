// Pages a history backwards through every broker of a cluster.

import { afterAll, expect, test } from 'bun:test'
import { Admin, Consumer, history, Producer } from '../../src/client/index.ts'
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
