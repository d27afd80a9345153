// Tests that raising the feature level rejects and loses no write.

import { expect, test } from 'bun:test'
import { ClusterProcesses } from '../../support/cluster.ts'

const TOPIC_COUNT = 12
/** Enough produce rounds to outlast the first heartbeats at the new feature level. */
const ROUNDS = 200

test('raising the feature level under produce load rejects and loses no writes', async () => {
  await ClusterProcesses.run(
    3,
    async (cluster) => {
      const topics = Array.from({ length: TOPIC_COUNT }, (_, n) => `t${n}`)
      for (const topic of topics) await cluster.broker(1).call('PUT', `/v1/topics/${topic}`, { replicationFactor: 1 })
      await cluster.broker(1).call('POST', '/v1/cluster/upgrade', {})
      for (let round = 0; round < ROUNDS; round++) {
        const posts = topics.map((topic, n) =>
          cluster.broker((n % 3) + 1).call('POST', `/v1/topics/${topic}/records`, { value: round }),
        )
        await Promise.all(posts)
      }
      for (const topic of topics) {
        const { records } = await cluster
          .broker(2)
          .call<{ records: { value: number }[] }>('GET', `/v1/topics/${topic}/records`)
        expect(records.map(({ value }) => value)).toEqual(Array.from({ length: ROUNDS }, (_, round) => round))
      }
    },
    ['--feature-level', 'hold'],
  )
})
