// Tests the early freeing of received buffers. A buffer must be freed after its last use, and never before it.

import { expect, spyOn, test } from 'bun:test'
import {
  BufferOwners,
  concatBytes,
  InvariantViolationError,
  RetainedBuffers,
} from '../../../../src/core/foundation/base/index.ts'
import { ProduceService } from '../../../../src/core/data/produce/produce-service.ts'
import { TopicRoutingTable } from '../../../../src/core/data/replicas/index.ts'
import { isPoisoned, POISONING } from '../../../sim/buffer-poisoning.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimDisk } from '../../../sim/disk.ts'
import { BrokerRig, buildProduceRequest } from '../../../support/broker-rig.ts'
import { RemotePartitionRig } from '../../data/forwarding/remote-partition-rig.ts'
import { buildLogBatch, decodeBatchValues, LogRig, TEST_LOG_CONFIG } from './log-rig.ts'

const LARGE = 30_000

function openRig(recentBytesMax: number): LogRig {
  const rig = new LogRig(new SimDisk(new SimClock()), { ...TEST_LOG_CONFIG, segmentBytes: 1 << 20 })
  rig.recentBytesMax = recentBytesMax
  return rig.open()
}

/** Appends one batch for each value from a single buffer, as the handler of a replication response does. */
function receive(rig: LogRig, ...values: string[]): Uint8Array {
  const { endOffset } = rig.log
  const bytes = concatBytes(values.map((value, i) => buildLogBatch([value], endOffset + i, rig.clock.now(), 0)))
  rig.commits.buffers.adopt(bytes)
  expect(rig.log.appendReplicated(bytes).kind).toBe('appended')
  rig.commits.buffers.release(bytes)
  return bytes
}

/** Reads and writes until the cache has evicted all earlier entries. */
function evictAll(rig: LogRig): void {
  for (let i = 0; i < 5; i++) {
    void rig.log.readBorrowed(rig.log.endOffset, rig.log.endOffset, 1, () => undefined)
    receive(rig, 'e'.repeat(LARGE))
    rig.settle()
  }
}

test('a buffer with several batches is freed only after all of them are written', () => {
  const rig = openRig(0)
  const values = ['a', 'b'.repeat(LARGE), 'c', 'd'.repeat(LARGE), 'e']
  const bytes = receive(rig, ...values)
  rig.settle()
  expect(isPoisoned(bytes)).toBe(true)
  expect([...rig.next(rig.disk).open().readAll().values.values()]).toEqual(values)
})

test('a cached buffer is freed when it is evicted, even if a consumer has borrowed it', () => {
  const rig = openRig(100_000)
  const bytes = receive(rig, 'a'.repeat(LARGE), 'b'.repeat(LARGE))
  rig.settle()
  let values: string[] = []
  void rig.log.readBorrowed(0, 2, 1 << 20, (lent): undefined => {
    values = decodeBatchValues(lent).map(({ value }) => value)
  })
  expect(values).toEqual(['a'.repeat(LARGE), 'b'.repeat(LARGE)])
  evictAll(rig)
  expect(isPoisoned(bytes)).toBe(true)
})

test('bytes returned by a read stay valid after their eviction', () => {
  const rig = openRig(100_000)
  receive(rig, 'a'.repeat(LARGE))
  rig.settle()
  const read = rig.read(0) as { bytes: Uint8Array }
  evictAll(rig)
  expect(decodeBatchValues(read.bytes)).toEqual([{ offset: 0, value: 'a'.repeat(LARGE) }])
})

test('bytes retained for a follower stay valid after their eviction, until they are released', async () => {
  const rig = openRig(100_000)
  const bytes = receive(rig, 'a'.repeat(LARGE))
  rig.settle()
  const retained = new RetainedBuffers()
  const read = rig.log.read(0, 1, 1 << 20, retained) as { bytes: Uint8Array }
  evictAll(rig)
  expect(decodeBatchValues(read.bytes)).toEqual([{ offset: 0, value: 'a'.repeat(LARGE) }])
  retained.releaseAll()
  await Promise.resolve()
  expect(isPoisoned(bytes)).toBe(true)
})

test('a batch that must be appended again after a reset is not freed', async () => {
  const rig = openRig(0)
  rig.clock.run(rig.log.resetTo(1))
  const bytes = buildLogBatch(['a', 'b'], 0, rig.clock.now(), 0).slice()
  rig.commits.buffers.adopt(bytes)
  expect(rig.log.appendReplicated(bytes).kind).toBe('begins-within')
  rig.commits.buffers.release(bytes)
  await Promise.resolve()
  expect(decodeBatchValues(bytes)).toHaveLength(2)
})

test('a view of a larger buffer is never freed', async () => {
  const owners = new BufferOwners(POISONING)
  const pool = new Uint8Array(1_000)
  owners.adopt(pool.subarray(0, 500))
  owners.release(pool.subarray(0, 500))
  await Promise.resolve()
  expect(pool).toEqual(new Uint8Array(1_000))
})

test.each(['adopt', 'retain', 'release', 'disown'] as const)('%s fails an assertion for a freed buffer', (use) => {
  const owners = new BufferOwners(POISONING)
  const bytes = new Uint8Array(100)
  owners.adopt(bytes)
  owners.release(bytes)
  expect(() => owners[use](bytes)).toThrow(InvariantViolationError)
})

test.each(['all', '1', '0'] as const)('a produced body is stored whole and then freed with acks=%s', (acks) => {
  const rig = new BrokerRig().start().create('t')
  const body = concatBytes(['a', 'b', 'c'].map((value) => buildLogBatch([value], 0, 0, 0)))
  const request = { ...buildProduceRequest('t', { acks }), partition: 0 }
  expect(rig.run(rig.broker.produceBatches(request, body, true))).toMatchObject({ count: 3, refusal: null })
  rig.pass(100)
  expect(isPoisoned(body)).toBe(true)
  expect(rig.restart().values('t')).toEqual(['a', 'b', 'c'])
})

test('a forwarded batch stays valid in the send queue after its request has timed out', () => {
  const rig = new BrokerRig().start().create('t')
  const writer = new RemotePartitionRig().create('t').pipe('t')
  const refusal = { kind: 'ack-timeout', timeoutMs: 1 } as const
  using append = spyOn(writer, 'append').mockImplementation(async () => ({ kind: 'refused', refusal }))
  using _replica = spyOn(TopicRoutingTable.prototype, 'replica').mockReturnValue(null)
  using _writer = spyOn(ProduceService.prototype, 'openRemoteWriter').mockReturnValue(writer)
  const request = { ...buildProduceRequest('t'), partition: 0 }
  expect(rig.run(rig.broker.produceBatches(request, buildLogBatch(['a'], 0, 0, 0).slice(), true))).toMatchObject({
    refusal,
  })
  rig.pass(100)
  const [queued] = append.mock.calls[0]
  expect(isPoisoned(queued)).toBe(false)
})
