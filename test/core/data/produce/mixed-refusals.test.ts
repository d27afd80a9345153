// Tests a produce request whose batches fail differently on different partitions. The request must report the most
// severe error, and must never claim that nothing was stored if a batch may be in the log.

import { expect, test } from 'bun:test'
import type { ProduceRefusal } from '../../../../src/core/data/contracts/index.ts'
import type { PartitionWriter, PartitionAppendResult } from '../../../../src/core/data/contracts/partition-access.ts'
import { AppendQueue } from '../../../../src/core/data/produce/append-queue.ts'
import type { PartitionBuffer } from '../../../../src/core/data/produce/partition-buffers.ts'
import type { ProduceSessionDependencies, ProduceRequest } from '../../../../src/core/data/produce/request.ts'
import type { TopicImage } from '../../../../src/core/cluster/metadata/index.ts'
import { buildValueBatch } from '../forwarding/remote-partition-rig.ts'

const NOT_LEADER: ProduceRefusal = { kind: 'not-leader', topic: 't', leader: null }
const LEADER_LOST: ProduceRefusal = { kind: 'leader-lost', topic: 't', partition: 1 }
const ACK_TIMEOUT: ProduceRefusal = { kind: 'ack-timeout', timeoutMs: 50 }
const TIMEOUT_MS = 50

/**
 * Resolves the append for each partition with the given error, in order, and returns the error of the request. Null
 * makes that append time out.
 */
async function combineRefusals(fates: readonly (ProduceRefusal | null)[]): Promise<ProduceRefusal | null> {
  const offers = fates.map((refusal) => ({ refusal, ...Promise.withResolvers<PartitionAppendResult>() }))
  const lanes = offers.map(({ promise }, partition) => {
    const writer = { partition, isLocal: false, append: () => promise, end: () => {} } as unknown as PartitionWriter
    return {
      writer,
      batches: [buildValueBatch(['a'])],
      firstRecords: [partition],
      result: null,
    } as unknown as PartitionBuffer
  })
  const host = {
    appendRefusal: () => null,
    timesOut: async () => fates.includes(null),
  } as unknown as ProduceSessionDependencies
  const request = { acks: 'all', timeoutMs: TIMEOUT_MS, expectOffset: null } as ProduceRequest
  const queue = new AppendQueue(host, request, { name: 't' } as TopicImage, lanes)
  queue.start()
  for (const { refusal, resolve } of offers) {
    if (refusal !== null) resolve({ kind: 'refused', refusal })
    await Promise.resolve()
  }
  await Promise.resolve()
  await queue.acknowledged()
  return queue.refusal
}

test.each([
  ['both batches are rejected', [NOT_LEADER, { kind: 'closing' }], NOT_LEADER],
  ['one is rejected, then the other loses its leader', [NOT_LEADER, LEADER_LOST], LEADER_LOST],
  ['one loses its leader, then the other is rejected', [LEADER_LOST, NOT_LEADER], LEADER_LOST],
  ['one is rejected and the other times out', [NOT_LEADER, null], ACK_TIMEOUT],
] as const)('a produce to two partitions reports the most severe error: %s', async (_, fates, told) => {
  expect(await combineRefusals(fates)).toEqual(told)
})
