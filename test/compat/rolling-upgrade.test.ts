// Tests a rolling upgrade of three brokers from each release to this build while clients use every broker.

import { expect } from 'bun:test'
import { NEWEST_FEATURE_LEVEL } from '../../src/core/cluster/metadata/index.ts'
import { pollUntilTrue } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { releasedBinary } from '../support/released.ts'
import { CLUSTER_RELEASES, type Release } from '../support/releases.ts'
import { testRequiring } from '../support/requirements.ts'
import { CLIENT_TOPICS, ClientLoad } from './client-load.ts'
import { expectNothingLost, MixedLoad, PARTITIONS, TOPICS } from './mixed-load.ts'
import { KAFKA_TOPIC, ProtocolLoad } from './protocol-load.ts'
import { findListeners } from '../support/smoke-test.ts'
import { TEST_TIMEOUT_MS } from '../support/test-timeout.ts'

const test = testRequiring('git history')

const BROKERS = [1, 2, 3]
const WITHIN_MS = 90_000
/** The first feature level whose release serves both SQS and Kafka clients. */
const KAFKA_LEVEL = 9
/** The first feature level whose release has batches and erasures. From it on, no client may see a repeat. */
const ERASURE_LEVEL = 14
const ALL_TOPICS = [...TOPICS, KAFKA_TOPIC, ...CLIENT_TOPICS]

/** Requests that an upgraded broker must reject until the cluster is at their feature level. */
const GATED_REQUESTS = [
  {
    level: 15,
    method: 'PUT',
    path: '/v1/topics/jobs/queues/last',
    body: { order: 'key', merge: true, mergeKeepsLast: true },
  },
  { level: 15, method: 'PUT', path: '/v1/topics/jobs/queues/stalling', body: { stallsMax: 1 } },
  { level: 15, method: 'POST', path: '/v1/tickets/revoke', body: { subject: 'ann' } },
  { level: 15, method: 'PATCH', path: '/v1/topics/jobs', body: { config: { tickets: 'filtered' } } },
  { level: 14, method: 'PATCH', path: '/v1/topics/jobs', body: { config: { protected: 'data' } } },
  { level: 14, method: 'PUT', path: '/v1/topics/levels', body: { config: { priorities: 3 } } },
  { level: 14, method: 'PUT', path: '/v1/topics/jobs/queues/merging', body: { order: 'key', merge: true } },
  { level: 14, method: 'PUT', path: '/v1/topics/jobs/queues/reporting', body: { progress: 'progress' } },
  { level: 14, method: 'POST', path: '/v1/topics/jobs/records', body: { value: 1, attemptsMax: 1 } },
  { level: 14, method: 'POST', path: '/v1/topics/jobs/records', body: { value: 1, backoffMs: [1] } },
  { level: 14, method: 'POST', path: '/v1/topics/jobs/erasures', body: { keys: ['ann'] } },
  { level: 11, method: 'PATCH', path: '/v1/topics/jobs', body: { config: { protected: 'on' } } },
  { level: 8, method: 'PUT', path: '/v1/topics/jobs/queues/work', body: { fair: true } },
  { level: 7, method: 'POST', path: '/v1/topics/jobs/queues/work/purge' },
  { level: 7, method: 'POST', path: '/v1/topics/jobs/queues/work/visibility', body: { receipts: [], leaseMs: 0 } },
  { level: 7, method: 'POST', path: '/v1/topics/jobs/queues/work/postpone', body: { receipts: [], delayMs: 0 } },
  { level: 7, method: 'PUT', path: '/v1/topics/jobs/queues/work', body: { keepDead: false } },
  { level: 7, method: 'PUT', path: '/v1/topics/jobs/queues/work', body: { results: 'results' } },
  { level: 7, method: 'POST', path: '/v1/topics/jobs/queues/work/ack', body: { receipts: [], values: [] } },
  { level: 7, method: 'POST', path: '/v1/topics/jobs/queues/work/pause?until=2999-01-01T00:00:00Z' },
  { level: 7, method: 'PATCH', path: '/v1/topics/jobs', body: { config: { keyIndex: 'on' } } },
  { level: 7, method: 'POST', path: '/v1/topics/jobs/records?debounce=u&delay=1h', body: { value: 1 } },
  { level: 6, method: 'POST', path: '/v1/topics/jobs/queues/work/pause' },
  { level: 6, method: 'PUT', path: '/v1/topics/jobs/queues/work', body: { ratePerS: 1 } },
  { level: 7, method: 'PUT', path: '/v1/topics/jobs/webhooks/limited', body: { ratePerS: 1 } },
  { level: 7, method: 'PUT', path: '/v1/topics/jobs/webhooks/events', body: { cloudEvents: { origins: ['*'] } } },
]

/** Makes broker N the leader of partition N - 1 of every topic, so that both versions lead and follow. */
async function spreadLeaders(cluster: ClusterProcesses): Promise<void> {
  const broker = cluster.broker(1)
  for (const topic of ALL_TOPICS) {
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

async function upgradeFrom({ commit, featureLevel }: Release): Promise<void> {
  const released = await releasedBinary(commit)
  const hasKafka = featureLevel >= KAFKA_LEVEL
  const cluster = new ClusterProcesses(hasKafka ? ['--kafka-port', '0'] : [])
  const httpLoads: MixedLoad[] = []
  const protocolLoads: ProtocolLoad[] = []
  const clientLoads: ClientLoad[] = []
  // A restarted broker has another Kafka port, and none while it starts.
  const kafkaAddresses = (): string[] =>
    cluster.up.flatMap((id) => findListeners(cluster.broker(id).output)?.[1] ?? []).map((port) => `127.0.0.1:${port}`)
  const levelAt = async (id: number) =>
    (await cluster.broker(id).call<{ featureLevel: number }>('GET', '/v1/cluster')).featureLevel
  const settingNamesAt = async (id: number) =>
    Object.keys((await cluster.broker(id).call('GET', '/v1/topics/jobs')).config)
  try {
    await cluster.startBroker(1, [], released)
    await Promise.all([2, 3].map((id) => cluster.startBroker(id, [], released)))
    await cluster.settled(3)
    for (const topic of ALL_TOPICS)
      await cluster.broker(1).setUp('PUT', `/v1/topics/${topic}`, { partitions: PARTITIONS })
    const queue = { from: 'earliest', attemptsMax: 100, backoffMs: [0] }
    await pollUntilTrue(Date.now() + WITHIN_MS, () =>
      cluster
        .broker(1)
        .call('PUT', '/v1/topics/jobs/queues/work', queue)
        .then(() => true),
    )

    httpLoads.push(...BROKERS.map((id) => new MixedLoad(`client-${id}`, cluster.urlOf(id))))
    if (hasKafka) protocolLoads.push(new ProtocolLoad(cluster.urlOf(2), kafkaAddresses, featureLevel >= ERASURE_LEVEL))
    if (featureLevel >= ERASURE_LEVEL) {
      await ClientLoad.setUp(cluster.broker(1))
      clientLoads.push(new ClientLoad(BROKERS.map((id) => cluster.urlOf(id))))
    }
    const loads = [...httpLoads, ...protocolLoads, ...clientLoads]
    const running = Promise.all(loads.map((load) => load.run()))
    running.catch(() => {})
    const runRounds = async (): Promise<void> => {
      await spreadLeaders(cluster)
      const targets = loads.map(({ rounds }) => rounds + PARTITIONS + 1)
      const progress = pollUntilTrue(Date.now() + WITHIN_MS, async () =>
        loads.every(({ rounds }, i) => rounds >= targets[i]),
      )
      await Promise.race([progress, running])
      for (const load of clientLoads) await load.beginErasure()
    }

    await runRounds()
    const releasedSettingNames = await settingNamesAt(1)
    for (const [id, binary] of [[3], [2], [3, released], [1], [3]] as [number, string?][]) {
      await cluster.stop(id)
      await cluster.startBroker(id, [], binary)
      await cluster.settled(3)
      await runRounds()
      expect(await levelAt(id)).toBe(featureLevel)
      // A program may copy a topic's settings through a broker of the release.
      if (featureLevel >= 10) expect(await settingNamesAt(id)).toEqual(releasedSettingNames)
      if (binary !== undefined || featureLevel >= 7) continue
      // An older coordinator or follower could not read a debounced record.
      const debounce = (): Promise<unknown> =>
        cluster.broker(id).call('POST', '/v1/topics/jobs/records', { value: 1, debounce: 'u', delayMs: 1 })
      await pollUntilTrue(Date.now() + WITHIN_MS, async () =>
        String(await debounce().catch(String)).includes('requires feature level 7'),
      )
      // An upgraded broker accepts `detail`, even if it forwards the request to an older coordinator.
      const nack = { receipts: ['0.0.stale'], detail: 'a stack' }
      await pollUntilTrue(Date.now() + WITHIN_MS, async () =>
        String(await cluster.broker(id).call('POST', '/v1/topics/jobs/queues/work/nack', nack).catch(String)).includes(
          'lease-lost',
        ),
      )
    }
    for (const { level, method, path, body } of GATED_REQUESTS) {
      if (level <= featureLevel) continue
      const call = (): Promise<unknown> => cluster.broker(1).call(method, path, body)
      await pollUntilTrue(Date.now() + WITHIN_MS, async () =>
        new RegExp(`requires? feature level ${level}.*naru cluster upgrade`).test(await call().then(String, String)),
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
    for (const load of clientLoads) expect(await load.countPendingErasures()).toBeGreaterThan(0)
    await runRounds()
    for (const id of BROKERS) expect(await levelAt(id)).toBe(NEWEST_FEATURE_LEVEL)

    for (const load of loads) load.stop()
    await running
    await expectNothingLost(httpLoads)
    for (const load of [...protocolLoads, ...clientLoads]) await load.expectDelivered()
    for (const load of clientLoads) await load.expectErased((topic) => httpLoads[0].read(topic))
  } finally {
    for (const load of [...httpLoads, ...protocolLoads, ...clientLoads]) load.stop()
    for (const load of [...protocolLoads, ...clientLoads]) await load.close()
    await cluster.end()
  }
}

test.each(CLUSTER_RELEASES)(
  'loses no acknowledged record under load during a rolling upgrade from $version, a rollback of one broker and a feature level upgrade',
  upgradeFrom,
  2 * TEST_TIMEOUT_MS,
)
