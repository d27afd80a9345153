// Tests a rolling upgrade of three brokers from the last release to this build while clients use every broker.

import { expect } from 'bun:test'
import { pollUntilTrue } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { COMMIT_BEFORE_RECOVERY_LEVEL, releasedBinary } from '../support/released.ts'
import { testRequiring } from '../support/requirements.ts'
import { expectNothingLost, MixedLoad, PARTITIONS, TOPICS } from './mixed-load.ts'

const test = testRequiring('git history')

const BROKERS = [1, 2, 3]
const RELEASED_LEVEL = 5
const WITHIN_MS = 90_000

/** Makes broker N the leader of partition N - 1 of every topic, so that both versions lead and follow. */
async function spreadLeaders(cluster: ClusterProcesses): Promise<void> {
  const broker = cluster.broker(1)
  for (const topic of TOPICS) {
    await pollUntilTrue(
      Date.now() + WITHIN_MS,
      async () => {
        const { partitions } = await broker.call<{ partitions: { leader: number }[] }>('GET', `/v1/topics/${topic}`)
        const partition = partitions.findIndex(({ leader }, index) => leader !== index + 1)
        if (partition >= 0)
          await broker.call('POST', `/v1/topics/${topic}/partitions/${partition}/leader`, { broker: partition + 1 })
        return partition < 0
      },
      50,
    )
  }
}

test('loses no acknowledged record under load during a rolling upgrade from 0bb7eb0c, a rollback of one broker and a feature level upgrade', async () => {
  const released = await releasedBinary(COMMIT_BEFORE_RECOVERY_LEVEL)
  const cluster = new ClusterProcesses()
  const loads: MixedLoad[] = []
  const levelAt = async (id: number) =>
    (await cluster.broker(id).call<{ featureLevel: number }>('GET', '/v1/cluster')).featureLevel
  try {
    await cluster.startBroker(1, [], released)
    await Promise.all([2, 3].map((id) => cluster.startBroker(id, [], released)))
    await cluster.settled(3)
    for (const topic of TOPICS) await cluster.broker(1).call('PUT', `/v1/topics/${topic}`, { partitions: PARTITIONS })
    const queue = { from: 'earliest', attemptsMax: 100, backoffMs: [0] }
    await pollUntilTrue(Date.now() + WITHIN_MS, () =>
      cluster
        .broker(1)
        .call('PUT', '/v1/topics/jobs/queues/work', queue)
        .then(() => true),
    )

    loads.push(...BROKERS.map((id) => new MixedLoad(`client-${id}`, cluster.urlOf(id))))
    const running = Promise.all(loads.map((load) => load.run()))
    running.catch(() => {})
    const runRounds = async (): Promise<void> => {
      await spreadLeaders(cluster)
      const targets = loads.map(({ rounds }) => rounds + PARTITIONS + 1)
      const progress = pollUntilTrue(Date.now() + WITHIN_MS, async () =>
        loads.every(({ rounds }, i) => rounds >= targets[i]),
      )
      await Promise.race([progress, running])
    }

    await runRounds()
    for (const [id, binary] of [[3], [2], [3, released], [1], [3]] as [number, string?][]) {
      await cluster.stop(id)
      await cluster.startBroker(id, [], binary)
      await cluster.settled(3)
      await runRounds()
      expect(await levelAt(id)).toBe(RELEASED_LEVEL)
    }
    for (const [method, path, body] of [
      ['POST', '/pause'],
      ['PUT', '', { ratePerS: 1 }],
    ] as const) {
      const call = (): Promise<unknown> => cluster.broker(1).call(method, `/v1/topics/jobs/queues/work${path}`, body)
      await pollUntilTrue(Date.now() + WITHIN_MS, async () =>
        String(await call().catch(String)).includes('requires feature level 6'),
      )
    }

    await pollUntilTrue(
      Date.now() + WITHIN_MS,
      () =>
        cluster
          .broker(2)
          .call('POST', '/v1/cluster/upgrade', {})
          .then(() => true),
      100,
    )
    await runRounds()
    for (const id of BROKERS) expect(await levelAt(id)).toBeGreaterThan(RELEASED_LEVEL)

    for (const load of loads) load.stop()
    await running
    await expectNothingLost(loads)
  } finally {
    for (const load of loads) load.stop()
    await cluster.end()
  }
}, 280_000)
