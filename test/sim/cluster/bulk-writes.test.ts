// Tests that new segments in many partitions do not hold the event loop of a leader or a follower.

import { expect, test } from 'bun:test'
import type { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { addRecordsToSession, buildProduceRequest } from '../../support/broker-rig.ts'
import { startHealthyCluster } from './healthy-cluster.ts'

const PARTITIONS = 90

test('no broker starts more than 8 segments in one step, on the first write or on a roll', () => {
  const cluster = startHealthyCluster()
  const broker = cluster.brokers[0].life!.broker!
  const config = { segmentMs: 1_000 }
  cluster.finish(broker.submit({ kind: 'create-topic', name: 'wide', partitions: PARTITIONS, config }))
  const segments = new Set<string>()
  for (const { disk, nodeId } of cluster.brokers) {
    disk.onCall = ({ kind, path }) => {
      if (kind === 'write' && /^topics\/.*\.log$/.test(path)) segments.add(`${nodeId} ${path}`)
    }
  }
  const records = Array.from({ length: 1_000 }, (_, i) => ({ key: `${i}`, value: 'v' }))
  for (const round of [1, 2]) {
    cluster.pass(1_500)
    const session = broker.openProduce(buildProduceRequest('wide')) as ProduceSession
    addRecordsToSession(session, records)
    const finishing = session.finish()
    let before = segments.size
    let mostPerStep = 0
    cluster.until('every replica has a new segment', 100, () => {
      mostPerStep = Math.max(mostPerStep, segments.size - before)
      return (before = segments.size) === round * 3 * PARTITIONS
    })
    expect(mostPerStep).toBeLessThanOrEqual(8)
    expect(cluster.finish(finishing)).toMatchObject({ refusal: null, count: records.length })
  }
})
