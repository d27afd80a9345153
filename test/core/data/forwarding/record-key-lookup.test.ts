// Tests a leader's response to another broker's lookup of record idempotency keys.

import { expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { RemoteKeyHandler } from '../../../../src/core/data/produce/remote-key-handler.ts'
import { RemotePartitionRig } from './remote-partition-rig.ts'

test.each([
  [2, 2, 'record-keys-told'],
  [3, 3, 'refused'],
  [2, 1, 'refused'],
])(
  'a leader of two partitions answers a sender that knows of %d, with %d active: %s',
  (partitionCount, activeCount, kind) => {
    const rig = new RemotePartitionRig()
    rig.create('t', 2)
    const sent: object[] = []
    const peers = { send: (_: number, item: object) => sent.push(item) }
    const { routes, producePath: host } = rig.leader
    const handler = new RemoteKeyHandler({ peers, routes, host, isReady: () => true } as never)
    const lookup = { id: 1, topicId: rig.topic('t').id, keyHashes: [], targets: [], partitionCount, activeCount }
    rig.run(handler.lookUpRecordKeys(2, { kind: 'ask-record-keys', ...lookup }))
    expect(sent).toMatchObject([{ kind }])
  },
)

test('a leader answers simultaneous lookups whose keys exceed the header of one message', () => {
  const rig = new RemotePartitionRig()
  rig.create('t', 1)
  const keyHashes = Array.from({ length: limits.IDEMPOTENCY_LOOKUP_KEYS_MAX }, (_, i) => String(i).padStart(32, '0'))
  const targets = keyHashes.map(() => null)
  const lookup = { topicId: rig.topic('t').id, keyHashes, targets, partitionCount: 1, activeCount: 1 }
  const requests = Array.from({ length: 30 }, () =>
    rig.peers.request(rig.leaderId!, 1_000, (id) => ({ kind: 'ask-record-keys', id, ...lookup })),
  )
  const responses = rig.run(Promise.all(requests))
  expect(rig.wire.refused).toEqual([])
  expect(responses).not.toContain(null)
})
