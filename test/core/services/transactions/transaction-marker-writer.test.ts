// Tests that a coordinator that has lost records stops retrying a transaction marker that the partition can never
// accept.

import { expect, test } from 'bun:test'
import type { RemoteAppendStreamContext } from '../../../../src/core/data/forwarding/remote-append-stream.ts'
import { TransactionMarkerWriter } from '../../../../src/core/services/transactions/marker-writer.ts'
import type { TopicRouter } from '../../../../src/core/data/replicas/topic-router.ts'
import { createTransactionMarker } from '../../../../src/core/storage/record/index.ts'
import type { TransactionStateRecord } from '../../../../src/core/services/transactions/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { RemotePartitionRig } from '../../data/forwarding/remote-partition-rig.ts'

test.each([
  ['a later transaction of the same producer has ended', 7],
  ['the transaction was committed', 5],
])("stops retrying an abort marker if the partition's log shows that %s", (_, epoch) => {
  const rig = new RemotePartitionRig().create('t')
  const { routes } = rig.leader
  const { id: topicId } = rig.topic('t')
  const marker = createTransactionMarker(bunCodec, { producerId: 3, producerEpoch: epoch, isCommitted: true, atMs: 0 })
  expect(routes.route(topicId)!.replica(0)!.append(marker, null).kind).toBe('appended')
  rig.pass(10)
  const teller = new TransactionMarkerWriter({
    clock: rig.clock,
    codec: bunCodec,
    timers: rig.leader.timers,
    routes: routes as TopicRouter,
    pipes: {} as RemoteAppendStreamContext,
    isUpToDate: () => Promise.resolve(true),
    settleGroup: () => Promise.resolve(true),
  })
  const aborted = { producerId: 3, producerEpoch: 5, state: 'aborting', groups: [] }
  const partitions = [{ topicId, partitions: [0] }]
  let isTold = false
  void teller
    .notifyParticipants({ ...aborted, partitions } as unknown as TransactionStateRecord, () => false)
    .then(() => (isTold = true))
  rig.pass(10_000)
  expect(isTold).toBe(true)
})
