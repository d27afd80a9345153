// Puts the clock of one of three brokers 30 days ahead, under the `cloud` profile.

import { expect } from 'bun:test'
import { PROFILES } from '../support/broker-host.ts'
import { pollUntilTrue } from '../support/broker-process.ts'
import { FailoverCluster } from '../support/cluster.ts'
import { testRequiring } from '../support/requirements.ts'

const AHEAD_MS = 30 * 86_400_000
const WAIT_TIMEOUT_MS = 60_000
/** Long enough for retention to visit every log, and for delivery to check the clock. */
const EXPOSURE_MS = 35_000
const PARTITIONS = [0, 1, 2]
/** Enough topics that every broker coordinates the delayed records of some. */
const DELAYED_TOPICS = Array.from({ length: 12 }, (_, i) => `delayed${i}`)

testRequiring('C compiler')('a clock that is 30 days ahead deletes nothing and delivers nothing early', async () => {
  await using cleanups = new AsyncDisposableStack()
  const cluster = await FailoverCluster.startUnder(PROFILES.cloud, 3)
  cleanups.defer(() => cluster.end())
  const produceOnce = (partition: number): Promise<void> =>
    pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const url = `${cluster.broker(1).url}/v1/topics/t/partitions/${partition}/records`
      return (await fetch(url, { method: 'POST', body: 'fresh', headers: { 'idempotency-key': `${partition}` } })).ok
    })
  const waitForWrongClocks = (...ids: number[]): Promise<void> =>
    pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const { findings } = await cluster
        .broker(2)
        .call<{ findings: { code: string; subject: { broker: number } }[] }>('GET', '/v1/health')
      return Bun.deepEquals(
        findings.filter(({ code }) => code === 'clock-off').map(({ subject }) => subject.broker),
        ids,
      )
    })
  const expectNoHarm = async (): Promise<void> => {
    for (const partition of PARTITIONS) {
      await produceOnce(partition)
      await cluster.broker(1).produce('t', [{ value: 'brief' }], { partition, query: 'ttl=2s' })
    }
    await Bun.sleep(3_000)
    for (const id of cluster.up)
      expect(await cluster.broker(id).readAll('t')).toMatchObject(PARTITIONS.map(() => ({ offset: 0 })))
    for (const topic of DELAYED_TOPICS) expect(await cluster.broker(2).readAll(topic)).toEqual([])
  }
  await cluster.broker(1).call('PUT', '/v1/topics/t', { partitions: PARTITIONS.length })
  for (const partition of PARTITIONS) await produceOnce(partition)
  for (const topic of DELAYED_TOPICS) await cluster.broker(1).produce(topic, [{ value: 1 }], { query: 'delay=1h' })

  cluster.host(1).set({ clockOffsetMs: AHEAD_MS })
  await waitForWrongClocks(1)
  await Bun.sleep(EXPOSURE_MS)
  await expectNoHarm()

  for (const id of cluster.up) await cluster.kill(id)
  await Promise.all([1, 2, 3].map((id) => cluster.startBroker(id)))
  await waitForWrongClocks(1)
  await Bun.sleep(EXPOSURE_MS)
  await expectNoHarm()

  cluster.host(1).set({ clockOffsetMs: 0 })
  await waitForWrongClocks()
  await expectNoHarm()
})
