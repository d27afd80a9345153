// Measures the writes to one topic while another topic keeps the disk busy.

import { expect } from 'bun:test'
import { BrokerHost } from '../support/broker-host.ts'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { testRequiring } from '../support/requirements.ts'

/** Writes to the topic `other` during `work` and for a second afterwards. */
async function measureWrites(title: string, broker: BrokerProcess, work: () => Promise<unknown>) {
  const state = { isDone: false }
  const working = work()
    .then(() => Bun.sleep(1_000))
    .finally(() => (state.isDone = true))
  const times: number[] = []
  while (!state.isDone) {
    const startMs = performance.now()
    await broker.call('POST', '/v1/topics/other/records', { value: 1 })
    times.push(Math.round(performance.now() - startMs))
  }
  await working
  const result = { longestMs: Math.max(...times), writes: times.length }
  console.log(title, JSON.stringify(result))
  return result
}

for (const brokers of [1, 3]) {
  testRequiring('C compiler')(
    `new segments in 200 partitions on ${brokers} brokers do not stall another topic`,
    async () => {
      await using cleanups = new AsyncDisposableStack()
      const cluster = await ClusterProcesses.startUnder({ syncMs: 5 }, brokers)
      cleanups.defer(() => cluster.end())
      const broker = cluster.broker(1)
      await broker.produce('other', [{ value: 1 }])
      await broker.call('PUT', '/v1/topics/wide', { partitions: 200, config: { segmentMs: 2_000 } })
      await Bun.sleep(5_000)
      const records = Array.from({ length: 2_000 }, (_, i) => ({ key: `${i}`, value: i }))
      const first = await measureWrites('first write', broker, () => broker.produce('wide', records))
      const roll = await measureWrites('roll', broker, () =>
        Bun.sleep(2_000).then(() => broker.produce('wide', records)),
      )
      expect(Math.max(first.longestMs, roll.longestMs)).toBeLessThan(250)
    },
  )
}

testRequiring('C compiler', 'seccomp')('syncs do not wait for the cold reads of 16 consumers', async () => {
  await using cleanups = new AsyncDisposableStack()
  const { folder, remove } = createScratchFolder('cold')
  cleanups.defer(remove)
  const host = new BrokerHost({ syncMs: 5, readMs: 0 })
  cleanups.defer(() => host.end())
  let broker = await BrokerProcess.start({ data: folder, host })
  cleanups.defer(() => broker.kill().then(() => {}))
  const topics = Array.from({ length: 16 }, (_, i) => `cold${i}`)
  const records = Array.from({ length: 20 }, () => ({ value: 'x'.repeat(100_000) }))
  for (const topic of topics) await broker.produce(topic, records)
  await broker.stop()
  broker = await BrokerProcess.start({ data: folder, host })
  await broker.produce('other', [{ value: 1 }])
  host.set({ coldReadMs: 100 })
  const readAll = (): Promise<unknown> => Promise.all(topics.map((topic) => broker.readAll(topic)))
  expect((await measureWrites('cold reads', broker, readAll)).longestMs).toBeLessThan(250)
})
