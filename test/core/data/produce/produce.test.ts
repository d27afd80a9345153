// Tests produce requests on a broker: partition selection, atomicity, acknowledgements, and the records that remain
// stored after an error.

import { describe, expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { ProduceSession } from '../../../../src/core/data/produce/index.ts'
import { TopicRoutingTable } from '../../../../src/core/data/replicas/index.ts'
import type { BatchBuilder } from '../../../../src/core/storage/record/index.ts'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { buildBatchFromRecords } from '../../storage/record/batch-draft.ts'
import { addRecordsToBuilder, createPlainRecord } from '../../storage/record/plain-record.ts'
import { addRecordsToSession, BrokerRig, buildProduceRequest } from '../../../support/broker-rig.ts'

const KIB = 1024

function encodeBatch(values: readonly string[], fields = {}): Uint8Array {
  return buildBatchFromRecords(
    values.map((value, offset) => createPlainRecord({ offset, value, timestamp: 1_700_000_000_000 })),
    fields,
  )
}

const valueOfKib = (kib: number): string => 'x'.repeat(kib * KIB)

describe('partition selection', () => {
  test('routes keyed records by key and all keyless records of a request to one partition', () => {
    const rig = new BrokerRig().start().create('t', 4)
    const keyed = Array.from({ length: 40 }, (_, i) => ({ key: `k${i % 10}`, value: `${i}` }))
    rig.produce('t', keyed)
    rig.produce('t', keyed)
    const homes = new Map<string, number>()
    for (const [partition, records] of rig.records('t').entries()) {
      for (const { key } of records) expect(homes.getOrInsertComputed(key!, () => partition)).toBe(partition)
    }
    expect(homes.size).toBe(10)
    expect(new Set(homes.values()).size).toBeGreaterThan(1)
    const { partitions } = rig.produce('t', ['a', 'b', 'c'])
    expect(partitions).toHaveLength(1)
  })

  test('distributes keyless requests over the partitions in round-robin order', () => {
    const rig = new BrokerRig().start().create('t', 3)
    const partitions = Array.from({ length: 6 }, (_, i) => rig.produce('t', [`${i}`]).partitions[0].partition)
    expect(new Set(partitions).size).toBe(3)
    expect(partitions.slice(0, 3)).toEqual(partitions.slice(3))
  })

  test('a keyless stream switches partition after each full batch', () => {
    const rig = new BrokerRig().start().create('t', 3)
    const { count, partitions } = rig.produce(
      't',
      Array.from({ length: 6 }, () => valueOfKib(900)),
      { streaming: true },
    )
    expect(count).toBe(6)
    expect(partitions.map((result) => result.count)).toEqual([2, 2, 2])
  })

  test('preserves the order of each key in a request that spans several batches', () => {
    const rig = new BrokerRig().start().create('t', 2)
    const records = Array.from({ length: 12 }, (_, i) => ({ key: `k${i % 4}`, value: `${i} ${valueOfKib(400)}` }))
    rig.produce('t', records)
    for (const read of rig.records('t')) {
      const numbers = read.map(({ value }) => Number.parseInt(value, 10))
      expect(numbers).toEqual([...numbers].sort((a, b) => a - b))
    }
    expect(rig.values('t')).toHaveLength(12)
  })
})

describe('topic auto-creation on produce', () => {
  test('a produce response has `created: true` only if that request auto-created the topic', () => {
    const rig = new BrokerRig().start()
    expect(rig.produce('new', ['a'])).toMatchObject({ created: true, count: 1 })
    expect(rig.produce('new', ['b'])).toMatchObject({ created: false, count: 1 })
  })

  test('does not auto-create a topic within a minute of its deletion', () => {
    const rig = new BrokerRig().start().create('t')
    rig.submit({ kind: 'delete-topic', name: 't' })
    expect(rig.tryOpen('t')).toMatchObject({ kind: 'unknown-topic', recentlyDeleted: true })
    rig.pass(61_000)
    expect(rig.produce('t', ['a'])).toMatchObject({ created: true })
  })

  test('enforces minInSyncReplicas for acks=all on an auto-created topic', () => {
    const config = { minInSyncReplicas: 2 }
    const settings = { topicDefaults: { partitions: 1, replicationFactor: 3, config } }
    const rig = new BrokerRig({ settings }).start()
    const refusal = { kind: 'not-enough-replicas', minInSyncReplicas: 2 }
    expect(rig.tryOpen('t')).toMatchObject(refusal)
    expect(rig.tryOpen('t')).toMatchObject(refusal)
    expect(rig.tryOpen('t', { acks: '1' })).toBeInstanceOf(ProduceSession)
  })
})

describe('produce errors', () => {
  test('a non-streaming request is rejected entirely if one of its records is too large', () => {
    const rig = new BrokerRig().start().create('t', 1, { recordBytesMax: 10 })
    const outcome = rig.produce('t', ['fits', 'does not fit', 'fits'])
    expect(outcome).toMatchObject({ count: 0, partitions: [], firstUnaccepted: 0 })
    expect(outcome.refusal).toMatchObject({ kind: 'record-too-large', record: 1, bytes: 12, bytesMax: 10 })
    expect(rig.values('t')).toEqual([])
  })

  test('if a record in a streaming request is too large, the records before it are stored and those after it are dropped', () => {
    const rig = new BrokerRig().start().create('t', 1, { recordBytesMax: 10 })
    const session = rig.open('t', { streaming: true })
    addRecordsToSession(session, ['a', 'b'])
    session.flush()
    addRecordsToSession(session, ['c', 'does not fit', 'd'])
    session.flush()
    addRecordsToSession(session, ['e'])
    expect(rig.run(session.finish())).toMatchObject({ count: 3, firstUnaccepted: 3 })
    expect(rig.values('t')).toEqual(['a', 'b', 'c'])
  })

  test('offset-mismatch reports the next offset, and a retry at that offset succeeds', () => {
    const rig = new BrokerRig().start().create('t')
    rig.produce('t', ['a'])
    const refused = rig.produce('t', ['b'], { partition: 0, expectOffset: 0 })
    expect(refused).toMatchObject({ count: 0, refusal: { kind: 'offset-mismatch', nextOffset: 1 } })
    expect(rig.produce('t', ['b'], { partition: 0, expectOffset: 1 })).toMatchObject({ count: 1, refusal: null })
  })

  test('an offset-mismatch error reports the next offset only after the records before that offset are committed', () => {
    const rig = new BrokerRig().start().create('t')
    const first = rig.open('t')
    addRecordsToSession(first, ['a'])
    void first.finish()
    const second = rig.open('t', { partition: 0, expectOffset: 0 })
    addRecordsToSession(second, ['b'])
    expect(rig.run(second.finish()).refusal).toMatchObject({ kind: 'offset-mismatch', nextOffset: 1 })
    const route = rig.broker.routeOf('t')
    expect('replicas' in route && route.replicas[0].highWatermark).toBe(1)
  })

  test('unknown-partition reports the partition count of the topic', () => {
    const rig = new BrokerRig().start().create('t', 2)
    const outcome = rig.produce('t', ['a'], { partition: 2 })
    expect(outcome.refusal).toMatchObject({ kind: 'unknown-partition', partition: 2, partitionCount: 2 })
  })

  test('a broker that is shutting down rejects new produce requests and further batches of streaming requests', () => {
    const rig = new BrokerRig().start().create('t')
    const session = rig.open('t', { streaming: true, timeoutMs: 100 })
    addRecordsToSession(session, ['a'])
    session.flush()
    rig.broker.stopTakingWork()
    expect(rig.tryOpen('t')).toEqual({ kind: 'closing' })
    rig.run(rig.broker.close())
    addRecordsToSession(session, ['b'])
    session.flush()
    expect(rig.run(session.finish())).toMatchObject({ count: 1, firstUnaccepted: 1, refusal: { kind: 'closing' } })
    rig.disk = rig.disk.kill()
    expect(rig.start().values('t')).toEqual(['a'])
  })
})

describe('produce acknowledgements', () => {
  test('acknowledges a produce only after the fsync', () => {
    let syncMs = 1
    const rig = new BrokerRig({ syncMs: () => syncMs }).start().create('t')
    syncMs = 40
    const session = rig.open('t')
    addRecordsToSession(session, ['a'])
    const before = rig.clock.monotonic()
    rig.run(session.finish())
    expect(rig.clock.monotonic() - before).toBeGreaterThanOrEqual(40)
  })

  test('a produce request with acks=0 returns without waiting for its records to be stored', () => {
    const rig = new BrokerRig().start().create('t')
    const session = rig.open('t', { acks: '0' })
    addRecordsToSession(session, ['a'])
    const before = rig.clock.monotonic()
    expect(rig.run(session.finish())).toMatchObject({ refusal: null, partitions: [] })
    expect(rig.clock.monotonic()).toBe(before)
    rig.pass(10)
    expect(rig.values('t')).toEqual(['a'])
  })

  test.each(['0', '1', 'all'] as const)(
    'a record produced with acks=%s survives a power loss unless acks is 0',
    (acks) => {
      const rig = new BrokerRig({ syncMs: () => 5 }).start().create('t')
      const session = rig.open('t', { acks })
      addRecordsToSession(session, ['a'])
      expect(rig.run(session.finish()).refusal).toBe(null)
      expect(rig.crash(loseAllUnsynced).values('t')).toEqual(acks === '0' ? [] : ['a'])
    },
  )

  test('ack-timeout reports the first unacknowledged record, which may still be stored', () => {
    let syncMs = 1
    const rig = new BrokerRig({ syncMs: () => syncMs }).start().create('t')
    const told: number[] = []
    const session = rig.open('t', { streaming: true, timeoutMs: 50 })
    session.onBatch = ({ firstRecord }) => told.push(firstRecord)
    addRecordsToSession(session, ['a', 'b'])
    session.flush()
    rig.run(session.drained())
    syncMs = 500
    addRecordsToSession(session, ['c'])
    const outcome = rig.run(session.finish())
    expect(outcome).toMatchObject({ count: 2, firstUnaccepted: 2, refusal: { kind: 'ack-timeout', timeoutMs: 50 } })
    expect(countCommitWaiters(rig)).toBe(0)
    rig.pass(1_000)
    expect(told).toEqual([0])
    expect(rig.values('t')).toEqual(['a', 'b', 'c'])
  })

  test('a streaming produce request is acknowledged batch by batch until no unacknowledged bytes remain', () => {
    const rig = new BrokerRig().start().create('t')
    const told: [number, number][] = []
    const session = rig.open('t', { streaming: true })
    session.onBatch = ({ firstRecord, count }) => told.push([firstRecord, count])
    addRecordsToSession(session, ['a', 'b'])
    session.flush()
    addRecordsToSession(session, ['c'])
    session.flush()
    expect(session.backlogBytes).toBeGreaterThan(0)
    rig.run(session.drained())
    expect(session.backlogBytes).toBe(0)
    expect(told).toEqual([
      [0, 2],
      [2, 1],
    ])
    rig.run(session.finish())
  })
})

describe('idempotent producers', () => {
  test('a retried request of several batches returns the original offsets', () => {
    const rig = new BrokerRig().start().create('t')
    const producer = rig.numbered()
    const records = Array.from({ length: 5 }, (_, i) => `${i} ${valueOfKib(900)}`)
    const first = rig.produce('t', records, producer(0))
    const repeat = rig.produce('t', records, producer(0))
    expect(first.count).toBe(5)
    expect(repeat.partitions).toEqual(first.partitions)
    expect(rig.values('t')).toHaveLength(5)
    expect(rig.produce('t', ['next'], producer(5))).toMatchObject({ refusal: null })
  })

  test('rejects an entire request if it has more batches than the deduplication window can hold', () => {
    const rig = new BrokerRig().start().create('t')
    const producer = rig.numbered()
    const values = Array.from({ length: limits.PRODUCER_BATCHES_KEPT * 2 + 1 }, (_, i) => `${i} ${valueOfKib(900)}`)
    const refused = rig.produce('t', values, producer(0))
    expect(refused).toMatchObject({ count: 0, refusal: { kind: 'too-many-batches', batches: 6, batchesMax: 5 } })
    expect(rig.values('t')).toEqual([])
    const fitting = values.slice(1)
    const first = rig.produce('t', fitting, producer(0))
    expect(rig.produce('t', fitting, producer(0)).partitions).toEqual(first.partitions)
    expect(rig.values('t')).toHaveLength(fitting.length)
  })

  test('a batch that arrives out of order waits for the preceding sequence number', () => {
    const rig = new BrokerRig().start().create('t')
    const producer = rig.numbered()
    rig.produce('t', ['0'], producer(0))
    const sessions = [3, 2, 1].map((sequence) => {
      const session = rig.open('t', producer(sequence))
      addRecordsToSession(session, [`${sequence}`])
      return session.finish()
    })
    for (const outcome of rig.run(Promise.all(sessions))) expect(outcome.refusal).toBeNull()
    expect(rig.values('t')).toEqual(['0', '1', '2', '3'])
  })

  test('reports sequence-gap after the gap timeout, or immediately when the broker stops', () => {
    const rig = new BrokerRig().start().create('t')
    const producer = rig.numbered()
    rig.produce('t', ['0'], producer(0))
    const before = rig.clock.monotonic()
    const refused = rig.produce('t', ['5'], producer(5))
    expect(refused.refusal).toMatchObject({ kind: 'sequence-gap', expectedSequence: 1 })
    expect(rig.clock.monotonic() - before).toBeGreaterThanOrEqual(limits.PRODUCER_GAP_WAIT_MS)

    const session = rig.open('t', producer(5))
    addRecordsToSession(session, ['5'])
    const waiting = session.finish()
    rig.pass(10)
    rig.broker.stopTakingWork()
    const stopped = rig.clock.monotonic()
    expect(rig.run(waiting).refusal).toMatchObject({ kind: 'sequence-gap' })
    expect(rig.clock.monotonic() - stopped).toBeLessThan(10)
  })

  test('a produce request fails with producer-unknown if the broker never issued its producer id or epoch, or if its first sequence number is not 0', () => {
    const rig = new BrokerRig().start().create('t')
    const producer = rig.numbered()
    rig.produce('t', ['0'], producer(0))
    const strangers = [
      producer(0, 1),
      producer(0, 0xffff_ffff),
      { partition: 0, producer: { id: 7, epoch: 0, sequence: 0 } },
    ]
    for (const stranger of strangers) expect(rig.tryOpen('t', stranger)).toMatchObject({ kind: 'producer-unknown' })
    expect(rig.produce('t', ['1'], producer(1)).refusal).toBeNull()
    expect(rig.produce('t', ['1'], rig.numbered()(4)).refusal).toMatchObject({ kind: 'producer-unknown' })
    expect(rig.values('t')).toEqual(['0', '1'])
  })
})

describe('producing pre-encoded batches', () => {
  const send = (rig: BrokerRig, bytes: Uint8Array, fields = {}) =>
    rig.run(rig.broker.produceBatches({ ...buildProduceRequest('t', fields), partition: 0 }, bytes))

  const joined = (...batches: Uint8Array[]) => Buffer.concat(batches)

  test('stores pre-encoded batches only if all of them are valid', () => {
    const rig = new BrokerRig().start().create('t')
    expect(send(rig, joined(encodeBatch(['a', 'b']), encodeBatch(['c'])))).toMatchObject({ count: 3, refusal: null })
    const bad = encodeBatch(['d'])
    bad[bad.length - 1] ^= 1
    expect(send(rig, joined(encodeBatch(['e']), bad))).toMatchObject({ kind: 'bad-batch', batch: 1 })
    expect(send(rig, new Uint8Array(0))).toMatchObject({ kind: 'bad-batch', batch: 0 })
    expect(rig.values('t')).toEqual(['a', 'b', 'c'])
  })

  test("enforces the topic's recordBytesMax on pre-encoded batches", () => {
    const rig = new BrokerRig().start().create('t', 1, { recordBytesMax: 10 })
    expect(send(rig, encodeBatch(['much too large']))).toMatchObject({ kind: 'bad-batch' })
  })

  const numberedIn = (rig: BrokerRig) => {
    const { producerId } = rig.run(rig.broker.newProducer()) as { producerId: number }
    return (value: string, baseSequence: number) => encodeBatch([value], { producerId, producerEpoch: 0, baseSequence })
  }

  test('rejects a request with more pre-encoded batches from one producer than the deduplication window can hold', () => {
    const rig = new BrokerRig().start().create('t')
    const numbered = numberedIn(rig)
    const six = Array.from({ length: 6 }, (_, i) => numbered(`${i}`, i))
    expect(send(rig, joined(...six))).toMatchObject({ kind: 'too-many-batches', batches: 6, batchesMax: 5 })
    expect(send(rig, joined(...six.slice(0, 5)))).toMatchObject({ count: 5 })
    expect(send(rig, joined(...six.slice(0, 5)))).toMatchObject({ count: 5 })
    expect(rig.values('t')).toHaveLength(5)
  })

  test('stops at the first rejected pre-encoded batch and keeps the earlier ones', () => {
    const rig = new BrokerRig().start().create('t')
    const numbered = numberedIn(rig)
    const outcome = send(rig, joined(numbered('0', 0), numbered('5', 5), numbered('1', 1)))
    expect(outcome).toMatchObject({ count: 1, firstUnaccepted: 1, refusal: { kind: 'sequence-gap' } })
    expect(rig.values('t')).toEqual(['0'])
  })

  test('waits for the fsync of a new batch even if the last batch of the request is a duplicate', () => {
    let syncMs = 1
    const rig = new BrokerRig({ syncMs: () => syncMs }).start().create('t')
    const numbered = numberedIn(rig)
    const repeated = () => numbered('old', 0)
    send(rig, repeated())
    syncMs = 40
    const before = rig.clock.monotonic()
    expect(send(rig, joined(encodeBatch(['new']), repeated()))).toMatchObject({ count: 2, refusal: null })
    expect(rig.clock.monotonic() - before).toBeGreaterThanOrEqual(40)
  })

  test('rejects all pre-encoded batches if the broker never issued the producer id or epoch of one of them', () => {
    const rig = new BrokerRig().start().create('t')
    const { producerId } = rig.run(rig.broker.newProducer()) as { producerId: number }
    const granted = { producerId, producerEpoch: 0, baseSequence: 0 }
    for (const fields of [{ producerId: 7 }, { producerId: producerId + 5_000 }, { producerEpoch: 1 }]) {
      const stranger = encodeBatch(['theirs'], { ...granted, ...fields })
      expect(send(rig, joined(encodeBatch(['first']), stranger))).toMatchObject({ kind: 'producer-unknown' })
    }
    expect(rig.values('t')).toEqual([])
  })

  test('a produce response does not count a client-encoded batch as accepted if its acknowledgement times out', () => {
    let syncMs = 1
    const rig = new BrokerRig({ syncMs: () => syncMs }).start().create('t')
    syncMs = 500
    const outcome = send(rig, encodeBatch(['a']), { timeoutMs: 50 })
    expect(outcome).toMatchObject({ count: 0, partitions: [], firstUnaccepted: 0, refusal: { kind: 'ack-timeout' } })
    expect(countCommitWaiters(rig)).toBe(0)
  })
})

describe('the batch builder pool', () => {
  test('a produce request that is abandoned twice returns its batch builder to the pool only once', () => {
    const rig = new BrokerRig().start().create('t')
    const session = rig.open('t')
    addRecordsToSession(session, ['a'])
    session.abandon()
    session.abandon()
    const taken = new Set<BatchBuilder>([rig.broker.builders.take(), rig.broker.builders.take()])
    expect(taken.size).toBe(2)
    expect(rig.values('t')).toEqual([])
  })

  test('the batch builder pool retains at most eight builders with large buffers', () => {
    const rig = new BrokerRig().start()
    const builders = Array.from({ length: 20 }, () => rig.broker.builders.take())
    for (const builder of builders) {
      addRecordsToBuilder(builder, [createPlainRecord({ value: valueOfKib(1000) })])
      builder.clear()
      rig.broker.builders.release(builder)
    }
    const kept = Array.from({ length: 20 }, () => rig.broker.builders.take()).filter(
      (b) => b.capacityBytes >= 1000 * KIB,
    )
    expect(kept.length).toBeGreaterThan(0)
    expect(kept.length).toBeLessThanOrEqual(8)
  })
})

/** Returns the number of requests that wait for a commit on the first partition of `t`. */
function countCommitWaiters(rig: BrokerRig): number {
  const route = rig.broker.routeOf('t')
  if (!(route instanceof TopicRoutingTable)) throw new Error(route.kind)
  return route.replicas[0].waiterCount
}
