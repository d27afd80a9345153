// Writes and reads the largest records while each broker can send only 50 Mbit/s to the others. Run this file with
// `unshare --net`, so that it neither uses nor changes the network of the host.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { Producer } from '../../../src/client/index.ts'
import type { TopicView } from '../../../src/edge/wire/index.ts'
import { createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { NamespacedCluster } from '../network-cuts/namespaced-cluster.ts'
import { hashOf, ignoreLeaderHints, randomValue, readHashes, recordBytesMax } from './values.ts'

const scratch = createScratchFolder('slow-links')
const cluster = new NamespacedCluster(scratch.folder, 3)

beforeAll(async () => {
  await cluster.start()
  await waitUntil(async () => (await cluster.ask<{ voters: number[] }>(1, 'GET', '/v1/cluster'))!.voters.length === 3)
  cluster.throttle(50)
})

afterAll(async () => {
  await cluster.end()
  scratch.remove()
})

/** Returns the brokers' log lines about their connections, the controller, leaders and in-sync replicas. */
function readChanges(): string[] {
  const lines = cluster.ids.flatMap((id) => readFileSync(`${scratch.folder}/${id}.log`, 'utf8').split('\n'))
  return lines.filter((line) => /"event":"[^"]*(peer-down|lead|isr|in-sync|controller|elect|fenced|quorum)/.test(line))
}

test.each([
  ['the leader', 1],
  ['a follower', 1],
  ['any broker', 6],
])(
  'a writer through %s, with %d partitions, causes no election and no change of the ISR',
  async (through, partitions) => {
    using _ = ignoreLeaderHints()
    const topic = through.replace(' ', '-')
    const path = `/v1/topics/${topic}`
    const describe = async () => (await cluster.ask<TopicView>(1, 'GET', path))!.partitions
    await cluster.ask(1, 'PUT', path, { partitions, replicationFactor: 3, config: { recordBytesMax } })
    await waitUntil(async () =>
      (await describe()).every(({ isr, highWatermark }) => isr.length === 3 && highWatermark === 0),
    )
    const leader = (await describe())[0].leader!
    const follower = { brokers: cluster.urlOf((leader % 3) + 1), key: cluster.adminKey }
    const before = readChanges()

    const values = Array.from({ length: 8 }, randomValue)
    const brokers = through === 'the leader' ? cluster.urlOf(leader) : follower.brokers
    const producer = new Producer({ ...follower, brokers, recordBytesMax })
    const reading = readHashes({ ...follower, topics: topic, transports: ['poll'] }, values.length)
    await Promise.all(values.map((value) => producer.send(topic, { value })))
    await producer.close()

    expect((await reading).sort()).toEqual(values.map(hashOf).sort())
    expect(readChanges()).toEqual(before)
  },
)
