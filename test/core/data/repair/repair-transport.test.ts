// Tests repair replies on a channel that is occupied by another large message.

import { expect, test } from 'bun:test'
import { encodeRepairMessage } from '../../../../src/core/data/repair/repair-codec.ts'
import { NO_PAYLOAD, RepairTransport } from '../../../../src/core/data/repair/repair-transport.ts'
import { concatBytes, limits } from '../../../../src/core/foundation/base/index.ts'
import { NO_PEER_NETWORK } from '../../../../src/core/foundation/ports/index.ts'
import { RemotePartitionRig } from '../forwarding/remote-partition-rig.ts'

test.each([
  [1_000, 1],
  [60_000, 0],
])('if the channel is occupied for %d ms, a large reply is sent %d times', (occupiedMs, count) => {
  const rig = new RemotePartitionRig().create('t')
  const { timers } = rig.leader
  const freeAtMs = timers.nowMs() + occupiedMs
  let sentCount = 0
  const peers = { ...NO_PEER_NETWORK, send: () => timers.nowMs() >= freeAtMs && ++sentCount > 0 }
  const payload = new Uint8Array(limits.LARGE_BATCH_BYTES_MAX)
  const transport = new RepairTransport(peers, timers, 1, () =>
    Promise.resolve({ body: { kind: 'batches', anchorEpoch: 0 }, payload }),
  )
  const body = { kind: 'read', topicId: rig.topic('t').id, partition: 0, offset: 0 } as const
  const request = concatBytes(encodeRepairMessage({ id: 1, body, payload: NO_PAYLOAD }))
  rig.run(transport.onMessage({ nodeId: 2, directoryId: 'd' }, request))
  expect(sentCount).toBe(count)
})
