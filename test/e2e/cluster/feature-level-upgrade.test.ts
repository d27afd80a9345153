// Tests that newer features are rejected below their feature level, and that an upgrade rejects and loses no write.

import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { PushEndpoint } from '../../support/push-endpoint.ts'
import { runBackup } from '../backup/support.ts'

const TOPIC_COUNT = 12
/** Enough produce rounds to outlast the first heartbeats at the new feature level. */
const ROUNDS = 200

test('upgrading to feature level 2 under produce load rejects and loses no writes', async () => {
  await ClusterProcesses.run(
    3,
    async (cluster) => {
      const topics = Array.from({ length: TOPIC_COUNT }, (_, n) => `t${n}`)
      const early = await fetch(`${cluster.urlOf(1)}/v1/brokers/2/drain`, { method: 'POST', proxy: '' })
      expect(await early.json()).toMatchObject({ code: 'operation-conflict', why: 'level-too-low' })
      for (const topic of topics) await cluster.broker(1).call('PUT', `/v1/topics/${topic}`, { replicationFactor: 1 })
      await cluster.broker(1).call('POST', '/v1/cluster/upgrade', { level: 2 })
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

test('at feature level 5, each feature of level 6 fails with advice to upgrade, and works after the upgrade', async () => {
  using endpoint = new PushEndpoint()
  const { folder, remove } = createScratchFolder('level')
  const broker = await BrokerProcess.start({ data: join(folder, 'data'), flags: ['--feature-level', 'hold'] })
  const queue = '/v1/topics/jobs/queues/work'
  const requests = [
    ['PUT', queue, { push: { url: endpoint.url } }],
    ['PUT', queue, { ratePerS: 1 }],
    ['PUT', queue, { inFlightMax: 1 }],
    ['POST', `${queue}/pause`, undefined],
    ['PUT', '/v1/topics/jobs/webhooks/shop', {}],
    ['POST', '/v1/tickets', { topics: ['jobs'], keys: ['user-1'] }],
    ['POST', '/v1/keys', { name: 'pusher', grants: [{ actions: ['push'], topics: ['jobs'] }] }],
  ] as const
  const createBackup = ['create', join(folder, 'backup'), '--server', broker.url]
  try {
    await broker.call('POST', '/v1/cluster/upgrade', { level: 5 })
    const declared = await broker.call('PUT', queue, {})
    for (const [method, path, body] of requests)
      await expect(broker.call(method, path, body)).rejects.toThrow(/feature level.*naru cluster upgrade/)
    expect(await broker.call('GET', queue)).toEqual(declared)
    expect(await runBackup(...createBackup)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('need level 6'),
    })
    await expect(broker.call('POST', '/v1/backup/restore', { backup: '0123456789abcdef' })).rejects.toThrow(
      'need level 6',
    )

    await broker.call('POST', '/v1/cluster/upgrade', { level: 6 })
    for (const [method, path, body] of requests) await broker.call(method, path, body)
    expect(await runBackup(...createBackup)).toMatchObject({ code: 0 })
  } finally {
    await broker.kill()
    remove()
  }
})
