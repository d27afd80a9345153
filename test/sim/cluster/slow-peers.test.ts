// Tests that no timeout excludes a slow but working broker forever. Each operation must finish within a bound that is
// proportional to the slowness.

import { describe, test } from 'bun:test'
import type { Broker } from '../../../src/core/broker/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import type { ClusterSimulation } from './cluster.ts'
import { startHealthyCluster } from './healthy-cluster.ts'
import { LastingCutScenario, PROBE_TOPIC, receive } from './lasting-cuts.ts'

const BASE_BOUND_MS = 5_000

function start(syncMs: readonly number[]): ClusterSimulation {
  const cluster = startHealthyCluster()
  new LastingCutScenario(cluster).prepare()
  for (const [i, broker] of cluster.brokers.entries()) broker.extraSyncMs = syncMs[i]
  return cluster
}

/** Repeats an operation through the ready brokers until it succeeds. */
function retry(cluster: ClusterSimulation, withinMs: number, attempt: (broker: Broker) => Promise<boolean>): void {
  let isDone = false
  const repeat = async (broker: Broker): Promise<void> => {
    while (!isDone && !(await attempt(broker))) await cluster.sleep(500)
    isDone = true
  }
  for (const { life } of cluster.ready()) void repeat(life!.broker!)
  cluster.until(`${attempt.name} succeeds`, withinMs, () => isDone)
}

async function write(broker: Broker): Promise<boolean> {
  const session = await broker.openProduce(buildProduceRequest(PROBE_TOPIC, { timeoutMs: 30_000 }))
  if (!(session instanceof ProduceSession)) return false
  addRecordsToSession(
    session,
    Array.from({ length: 20 }, (_, i) => ({ key: `${i}`, value: 'v' })),
  )
  return (await session.finish()).refusal === null
}

async function resize(broker: Broker): Promise<boolean> {
  await broker.submit({ kind: 'resize-topic', name: PROBE_TOPIC, count: 4 })
  return broker.image.topicNamed(PROBE_TOPIC)!.partitions.length > 3
}

describe.each([
  [0, 0, 500],
  [0, 0, 5_000],
  [5_000, 5_000, 5_000],
])('with syncs of %d, %d and %d ms', (...syncMs) => {
  const boundMs = (syncs: number): number => BASE_BOUND_MS + syncs * Math.max(...syncMs)

  test('the controller is replaced, work resumes, and the old controller rejoins', () => {
    const cluster = start(syncMs)
    const [first, second] = cluster.brokers
    first.end(null)
    cluster.until('a controller is elected', boundMs(12), () => (second.life!.broker!.member.controller ?? 1) !== 1)
    retry(cluster, boundMs(20), write)
    retry(cluster, boundMs(20), receive)
    first.start()
    cluster.until('it is in sync', boundMs(100), () =>
      cluster.image!.topicNamed(PROBE_TOPIC)!.partitions.every(({ isr }) => isr.includes(1)),
    )
  })
})

test('a topic is resized although syncs take longer than the first timeout', () => {
  retry(start([12_000, 12_000, 12_000]), 400_000, resize)
})

test('records are replicated and delivered although each bulk message takes 3 seconds', () => {
  const cluster = start([0, 0, 0])
  cluster.links.extraBulkMs = 3_000
  retry(cluster, 90_000, write)
  retry(cluster, 90_000, receive)
})
