// Tests that a broker's proof changes exactly when its files may have had the records again.

import { expect, test } from 'bun:test'
import type { ErasureContext } from '../../../../src/core/services/erasure/context.ts'
import { LocalFiles } from '../../../../src/core/services/erasure/local-files.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'

const createState = () => ({ eraser: { serial: 1, version: 0 }, replicas: [1], incarnationId: 'first' })

test.each<[string, boolean, (state: ReturnType<typeof createState>) => unknown]>([
  ['the log obeys a later order', true, ({ eraser }) => eraser.serial++],
  ['the log forgets and repeats its pass', false, ({ eraser }) => eraser.version++],
  ['the log is opened again', false, (state) => (state.eraser = { ...state.eraser })],
  ['the partition gains a replica', false, ({ replicas }) => replicas.push(2)],
  ['the broker restarts', false, (state) => (state.incarnationId = 'second')],
])('after %s, the proof is the same: %p', async (_, isSame, change) => {
  const state = createState()
  const orders = [{ topicId: 't', topic: 't', serial: 1, ends: [{ partition: 0, offset: 1, epoch: 1 }] }]
  const image = {
    erasures: { get: () => ({ round: 1, orders }) },
    broker: () => state,
    topicById: () => ({ partitions: [{ partition: 0, replicas: state.replicas }] }),
  }
  const files = new LocalFiles({
    nodeId: 1,
    codec: bunCodec,
    clock: { now: () => 0 },
    disk: { list: () => [] },
    image: () => image,
    isUpToDate: async () => true,
    replicas: { localPartition: () => ({ live: { folder: 'f', damage: null, eraser: state.eraser } }) },
  } as unknown as ErasureContext)
  const check = () => files.check({ kind: 'erasure-check', id: 'e', round: 1 })
  const before = await check()
  change(state)
  const after = await check()
  expect([before.kind, after.kind, Bun.deepEquals(before, after)]).toEqual([
    'erasure-confirmed',
    'erasure-confirmed',
    isSame,
  ])
})
