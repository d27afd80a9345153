// A broker asks a leader only for the batches that it has room to keep, so a backlog crosses the network once per reader.

import { expect, test } from 'bun:test'
import type { FetchSession } from '../../../../src/core/data/fetch/index.ts'
import { memoryBudgetsFor } from '../../../../src/core/foundation/base/index.ts'
import { buildFetchRequest } from '../../../support/broker-rig.ts'
import { buildValueBatch, RemotePartitionRig } from './remote-partition-rig.ts'
import { byTier } from '../../../support/repetitions.ts'

const PARTITIONS = 48
const BATCH_BYTES = 250_000
const { placeReadBytesMax } = memoryBudgetsFor(2 ** 30)

function createBacklog(batchesEach: number): RemotePartitionRig {
  const rig = new RemotePartitionRig(1, {}, placeReadBytesMax).create('t', PARTITIONS)
  const route = rig.leader.routes.route(rig.topic('t').id)!
  for (let i = 0; i < PARTITIONS * batchesEach; i++) {
    route.replica(i % PARTITIONS)!.append(buildValueBatch(['x'.repeat(BATCH_BYTES)]), null)
    rig.pass(1)
  }
  rig.pass(100)
  return rig
}

function subscribe(rig: RemotePartitionRig, count: number): FetchSession[] {
  const opening = Array.from({ length: count }, async () => rig.fetchPath.open(buildFetchRequest('t')))
  return rig.run(Promise.all(opening)) as FetchSession[]
}

/** Lets each session read one batch every 50 ms. Returns the bytes between the brokers per byte that was read. */
function read(rig: RemotePartitionRig, sessions: FetchSession[], isDone: (session: FetchSession) => boolean): number {
  let [sentBytes, readBytes] = [0, 0]
  for (let round = 0; !sessions.every(isDone); round++) {
    expect(round).toBeLessThan(1_000)
    for (const session of sessions) {
      const position = session.ready()
      if (position === null) continue
      void session.read(position, 1, (bytes, nextOffset): undefined => {
        readBytes += bytes.length
        position.offset = nextOffset
      })
    }
    rig.pass(50)
    for (const { bytes } of rig.wire.sent.splice(0)) sentBytes += bytes.length
    expect(rig.reads.usedBytes).toBeLessThanOrEqual(placeReadBytesMax)
  }
  expect(rig.wire.refused).toEqual([])
  return sentBytes / readBytes
}

test.each(
  [
    [4, 4],
    [40, 2],
  ].slice(0, byTier(2, 1)),
)('sends a backlog once to each of %d readers of 48 partitions, at a limit of 1 GiB', (readers, batchesEach) => {
  const rig = createBacklog(batchesEach)
  expect(read(rig, subscribe(rig, readers), (session) => session.isCaughtUp)).toBeLessThan(1.1)
})

test('reads every partition in turn while stalled readers hold the memory for reading ahead', () => {
  const rig = createBacklog(3)
  subscribe(rig, 4)
  const [session] = subscribe(rig, 1)
  read(rig, [session], ({ positions }) => positions.every(({ offset }) => offset > 0))
  expect(Math.max(...session.positions.map(({ offset }) => offset))).toBeLessThan(3)
})
