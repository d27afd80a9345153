// Puts the clock of one of three brokers 30 days ahead, under the `cloud` profile.

import { expect } from 'bun:test'
import { PROFILES } from '../support/broker-host.ts'
import { pollUntilTrue } from '../support/broker-process.ts'
import { FailoverCluster } from '../support/cluster.ts'
import { testRequiring } from '../support/requirements.ts'
import { CheckedTraffic, PARTITIONS } from './checked-traffic.ts'

const AHEAD_MS = 30 * 86_400_000
const WAIT_TIMEOUT_MS = 60_000
/** Long enough for retention to visit every log, and for delivery to check the clock. */
const EXPOSURE_MS = 35_000
/** Enough topics that every broker coordinates the delayed records of some. */
const DELAYED_TOPICS = Array.from({ length: 12 }, (_, i) => `delayed${i}`)

/** Every broker leads one partition of `t` and follows two. */
async function checkWrongClock(role: 'controller' | 'member'): Promise<void> {
  await using cleanups = new AsyncDisposableStack()
  const cluster = await FailoverCluster.startUnder(PROFILES.cloud, 3)
  cleanups.defer(() => cluster.end())
  const controller = await cluster.controller()
  const victim = role === 'controller' ? controller : (controller % 3) + 1
  const other = (victim % 3) + 1
  const traffic = cleanups.use(await CheckedTraffic.start(cluster, other))
  const produceOnce = (partition: number): Promise<void> =>
    pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const url = `${cluster.broker(victim).url}/v1/topics/t/partitions/${partition}/records`
      return (await fetch(url, { method: 'POST', body: 'fresh', headers: { 'idempotency-key': `${partition}` } })).ok
    })
  const waitForWrongClocks = (...ids: number[]): Promise<void> =>
    pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const { findings } = await cluster
        .broker(other)
        .call<{ findings: { code: string; subject: { broker: number } }[] }>('GET', '/v1/health')
      return Bun.deepEquals(
        findings.filter(({ code }) => code === 'clock-off').map(({ subject }) => subject.broker),
        ids,
      )
    })
  const expectNoHarm = async (): Promise<void> => {
    for (const partition of PARTITIONS) {
      await produceOnce(partition)
      await cluster.broker(victim).produce('t', [{ value: 'brief' }], { partition, query: 'ttl=2s' })
    }
    await Bun.sleep(3_000)
    for (const id of cluster.up)
      expect(await cluster.broker(id).readAll('t')).toMatchObject(PARTITIONS.map(() => ({ offset: 0 })))
    for (const topic of DELAYED_TOPICS) expect(await cluster.broker(other).readAll(topic)).toEqual([])
  }
  await cluster.broker(victim).call('PUT', '/v1/topics/t', { partitions: PARTITIONS.length })
  for (const partition of PARTITIONS) await produceOnce(partition)
  for (const topic of DELAYED_TOPICS) await cluster.broker(victim).produce(topic, [{ value: 1 }], { query: 'delay=1h' })

  cluster.host(victim).set({ clockOffsetMs: AHEAD_MS })
  await waitForWrongClocks(victim)
  await Bun.sleep(EXPOSURE_MS)
  await expectNoHarm()
  await traffic.checkHistory()

  for (const id of cluster.up) await cluster.kill(id)
  await Promise.all([1, 2, 3].map((id) => cluster.startBroker(id)))
  await waitForWrongClocks(victim)
  await Bun.sleep(EXPOSURE_MS)
  await expectNoHarm()

  cluster.host(victim).set({ clockOffsetMs: 0 })
  await waitForWrongClocks()
  await expectNoHarm()
  await traffic.checkHistory()
}

for (const role of ['controller', 'member'] as const) {
  testRequiring('C compiler')(`a ${role} whose clock is 30 days ahead deletes nothing and delivers nothing early`, () =>
    checkWrongClock(role),
  )
}
