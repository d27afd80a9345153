// Tests retries under an Idempotency-Key. A retry returns the original result, completes an interrupted attempt, or
// fails with a conflict. It never stores a record twice or acknowledges one that could still be lost.

import { describe, expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { BatchBuilder } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import {
  addRecordsToSession,
  BrokerRig,
  type TestRecordInput,
  buildProduceRequest,
  buildIdempotencyKey,
} from '../../../support/broker-rig.ts'

const HOUR_MS = 3_600_000

const hashText = (text: string): bigint => bunCodec.xxHash64(new TextEncoder().encode(text), 0n)

/**
 * Builds the key options as the HTTP layer does for a fully buffered body: the digest is seeded with the entire body.
 */
const bufferedKeyOptions = (name: string, records: readonly (TestRecordInput | string)[]) => ({
  idempotency: buildIdempotencyKey(name, hashText(JSON.stringify(records))),
})
const streamedKeyOptions = (name: string) => ({ idempotency: buildIdempotencyKey(name), streaming: true })

const RECORDS: TestRecordInput[] = Array.from({ length: 30 }, (_, i) =>
  i % 3 === 0 ? { value: `v${i}` } : { key: `k${i % 7}`, value: `v${i}` },
)

class BrokenBuilder extends BatchBuilder {
  override finish(): never {
    throw new Error('planted')
  }
}

test('if the broker throws while handling a request, the idempotency key is released so that the request can be retried', () => {
  const rig = new BrokerRig().start().create('t')
  const { builders } = rig.broker
  builders.release(new BrokenBuilder(bunCodec))
  const session = rig.open('t', bufferedKeyOptions('k', ['a']))
  addRecordsToSession(session, ['a'])
  expect(() => rig.run(session.finish())).toThrow('planted')
  expect(builders.take()).toBeInstanceOf(BrokenBuilder)
  expect(rig.produce('t', ['a'], bufferedKeyOptions('k', ['a']))).toMatchObject({ count: 1, replayed: false })
})

describe('a retry under the same idempotency key', () => {
  test.each([1, 4])(
    'a retry returns the original result and stores no duplicates in a topic with %d partitions',
    (partitions) => {
      const rig = new BrokerRig().start().create('t', partitions)
      const first = rig.produce('t', RECORDS, bufferedKeyOptions('a', RECORDS))
      expect(first).toMatchObject({ count: 30, replayed: false })
      const repeat = rig.produce('t', RECORDS, bufferedKeyOptions('a', RECORDS))
      expect(repeat).toMatchObject({ count: 30, replayed: true, partitions: first.partitions })
      expect(rig.values('t')).toHaveLength(30)
    },
  )

  test('a retry is deduplicated after a restart and after a crash', () => {
    const rig = new BrokerRig().start().create('t', 3)
    const first = rig.produce('t', RECORDS, bufferedKeyOptions('a', RECORDS))
    rig.restart()
    expect(rig.produce('t', RECORDS, bufferedKeyOptions('a', RECORDS)).partitions).toEqual(first.partitions)
    rig.crash()
    expect(rig.produce('t', RECORDS, bufferedKeyOptions('a', RECORDS)).partitions).toEqual(first.partitions)
  })

  test('a retry returns the original partitions after partitions have been added', () => {
    const rig = new BrokerRig().start().create('t', 2)
    const first = rig.produce('t', RECORDS, bufferedKeyOptions('a', RECORDS))
    rig.submit({ kind: 'add-partitions', name: 't', count: 8 })
    const repeat = rig.produce('t', RECORDS, bufferedKeyOptions('a', RECORDS))
    expect(repeat).toMatchObject({ replayed: true, partitions: first.partitions })
  })

  test('a retry is stored as a new request after its key has expired', () => {
    const rig = new BrokerRig().start().create('t', 1, { idempotencyMs: HOUR_MS })
    rig.produce('t', ['a'], bufferedKeyOptions('a', ['a']))
    rig.pass(2 * HOUR_MS)
    expect(rig.produce('t', ['a'], bufferedKeyOptions('a', ['a']))).toMatchObject({ replayed: false, count: 1 })
  })

  test('a retry waits for the original request that is still in progress', () => {
    const rig = new BrokerRig().start().create('t')
    const first = rig.open('t', bufferedKeyOptions('a', ['a']))
    const second = rig.broker.openProduce(buildProduceRequest('t', bufferedKeyOptions('a', ['a'])))
    let isOpen = false
    void Promise.resolve(second).then(() => (isOpen = true))
    rig.pass(100)
    expect(isOpen).toBe(false)
    addRecordsToSession(first, ['a'])
    const outcome = rig.run(first.finish())
    const session = rig.run(Promise.resolve(second))
    if (!('finish' in session)) throw new Error(session.kind)
    addRecordsToSession(session, ['a'])
    expect(rig.run(session.finish())).toMatchObject({ replayed: true, partitions: outcome.partitions })
  })

  test('a retry stores its records if the original request was abandoned', () => {
    const rig = new BrokerRig().start().create('t')
    rig.open('t', bufferedKeyOptions('a', ['a'])).abandon()
    expect(rig.produce('t', ['a'], bufferedKeyOptions('a', ['a']))).toMatchObject({ replayed: false, count: 1 })
  })

  test('a retry is not acknowledged before the original records are durable', () => {
    let syncMs = 1
    const rig = new BrokerRig({ syncMs: () => syncMs }).start().create('t')
    syncMs = 300
    const first = rig.produce('t', ['a'], { ...bufferedKeyOptions('a', ['a']), timeoutMs: 10 })
    expect(first.refusal).toMatchObject({ kind: 'ack-timeout' })
    const from = rig.clock.monotonic()
    expect(rig.produce('t', ['a'], bufferedKeyOptions('a', ['a']))).toMatchObject({ replayed: true, count: 1 })
    expect(rig.clock.monotonic() - from).toBeGreaterThan(100)
    rig.crash()
    expect(rig.values('t')).toEqual(['a'])
  })

  test('a retry stores its records if the original write failed on a full disk', () => {
    let syncMs = 1
    const rig = new BrokerRig({ syncMs: () => syncMs }).start().create('t')
    rig.fill()
    syncMs = 100
    const first = rig.produce('t', ['a'], { ...bufferedKeyOptions('a', ['a']), timeoutMs: 10 })
    expect(first.refusal?.kind).toBe('ack-timeout')
    const repeat = rig.tryOpen('t', bufferedKeyOptions('a', ['a']))
    expect(repeat).toEqual({ kind: 'loading' })
    syncMs = 1
    rig.makeRoom()
    expect(rig.produce('t', ['a'], bufferedKeyOptions('a', ['a']))).toMatchObject({ replayed: false, count: 1 })
    expect(rig.values('t')).toEqual(['a'])
  })

  test('a retry returns the original result even if the disk is full', () => {
    const rig = new BrokerRig().start().create('t')
    const first = rig.produce('t', ['a'], bufferedKeyOptions('a', ['a']))
    rig.fill()
    rig.pass(1_500)
    expect(rig.broker.status.disk.isLow).toBe(true)
    expect(rig.produce('t', ['b'], {}).refusal).toMatchObject({ kind: 'disk-low' })
    const repeat = rig.produce('t', ['a'], bufferedKeyOptions('a', ['a']))
    expect(repeat).toMatchObject({ replayed: true, partitions: first.partitions, refusal: null })
  })
})

describe('a different body under the same idempotency key', () => {
  const others: [string, (TestRecordInput | string)[]][] = [
    ['changed', RECORDS.with(29, { value: 'other' })],
    ['shorter', RECORDS.slice(0, 29)],
    ['longer', [...RECORDS, { value: 'more' }]],
    ['unrelated', [{ key: 'elsewhere', value: 'x' }]],
  ]

  test.each(others)(
    'rejects a different body (%s) with a key-conflict error that includes the original result, and stores none of its records',
    (_, records) => {
      const rig = new BrokerRig().start().create('t', 3)
      const first = rig.produce('t', RECORDS, bufferedKeyOptions('a', RECORDS))
      const outcome = rig.produce('t', records, bufferedKeyOptions('a', records))
      expect(outcome.refusal).toEqual({
        kind: 'key-conflict',
        first: expect.arrayContaining(first.partitions) as never,
      })
      expect(rig.values('t')).toHaveLength(30)
    },
  )
})

describe('an interrupted request under an idempotency key', () => {
  /** Sends only the first `count` records, in batches of the given sizes, and ends the request. */
  function broken(rig: BrokerRig, count: number, sizes: readonly number[]): void {
    const session = rig.open('t', streamedKeyOptions('a'))
    let sent = 0
    for (const size of sizes) {
      addRecordsToSession(session, RECORDS.slice(sent, Math.min(sent + size, count)))
      sent = Math.min(sent + size, count)
      session.flush()
    }
    addRecordsToSession(session, RECORDS.slice(sent, count))
    rig.run(session.finish())
  }

  test('a retry stores exactly the missing records for any interruption point and batch sizes', async () => {
    await fc.assert(
      fc.property(
        fc.record({
          partitions: fc.constantFrom(1, 2, 5),
          count: fc.nat(30),
          sizes: fc.array(fc.integer({ min: 1, max: 9 }), { maxLength: 6 }),
          restart: fc.constantFrom('none', 'clean', 'kill'),
          grown: fc.boolean(),
        }),
        ({ partitions, count, sizes, restart, grown }) => {
          const rig = new BrokerRig().start().create('t', partitions)
          broken(rig, count, sizes)
          if (restart === 'clean') rig.restart()
          if (restart === 'kill') rig.crash()
          if (grown) rig.submit({ kind: 'add-partitions', name: 't', count: 7 })
          const outcome = rig.produce('t', RECORDS, streamedKeyOptions('a'))
          expect(outcome).toMatchObject({ count: 30, refusal: null, replayed: count === 30 })
          expect(rig.values('t').sort()).toEqual(RECORDS.map(({ value }) => value).sort())
          const again = rig.produce('t', RECORDS, streamedKeyOptions('a'))
          expect(again).toMatchObject({ replayed: true, partitions: outcome.partitions })
        },
      ),
      { numRuns: 60, seed: 7 },
    )
  })

  test('a retry with different records fails with key-conflict', () => {
    const rig = new BrokerRig().start().create('t')
    broken(rig, 10, [4])
    const outcome = rig.produce('t', RECORDS.with(2, { value: 'other' }), streamedKeyOptions('a'))
    expect(outcome.refusal).toMatchObject({ kind: 'key-conflict' })
    expect(rig.values('t')).toHaveLength(10)
  })
})

test('deduplicates a streamed request that spans several full batches, and detects a changed record', () => {
  const rig = new BrokerRig().start().create('t')
  const records = Array.from({ length: 7 }, (_, i) => `${i} ${'x'.repeat(700 * 1024)}`)
  expect(rig.produce('t', records, streamedKeyOptions('a'))).toMatchObject({ count: 7, replayed: false })
  expect(rig.produce('t', records, streamedKeyOptions('a'))).toMatchObject({ count: 7, replayed: true, refusal: null })
  expect(rig.produce('t', records.with(1, 'other'), streamedKeyOptions('a')).refusal?.kind).toBe('key-conflict')
  expect(rig.values('t')).toHaveLength(7)
})

test('the same idempotency key can be used independently in two topics', () => {
  const rig = new BrokerRig().start().create('t').create('u')
  const open = rig.open('t', bufferedKeyOptions('a', ['a']))
  expect(rig.produce('u', ['b'], bufferedKeyOptions('a', ['b']))).toMatchObject({ replayed: false, count: 1 })
  open.abandon()
})

test('a request that waits for an earlier request with the same idempotency key uses the partitions added during the wait', () => {
  const rig = new BrokerRig().start().create('t', 2)
  const first = rig.open('t', bufferedKeyOptions('a', RECORDS))
  const second = rig.broker.openProduce(buildProduceRequest('t', bufferedKeyOptions('a', RECORDS)))
  rig.submit({ kind: 'add-partitions', name: 't', count: 5 })
  first.abandon()
  const session = rig.run(Promise.resolve(second))
  if (!('finish' in session)) throw new Error(session.kind)
  addRecordsToSession(session, RECORDS)
  rig.run(session.finish())
  expect(rig.produce('t', RECORDS, bufferedKeyOptions('a', RECORDS))).toMatchObject({ replayed: true, count: 30 })
  expect(rig.records('t').filter((records) => records.length > 0).length).toBeGreaterThan(2)
})

test('a request that waits for an earlier request with the same idempotency key fails with unknown-topic if the topic is deleted', () => {
  const rig = new BrokerRig({ settings: { autoCreateTopics: false } }).start().create('t')
  const first = rig.open('t', bufferedKeyOptions('a', ['a']))
  const second = rig.broker.openProduce(buildProduceRequest('t', bufferedKeyOptions('a', ['a'])))
  rig.submit({ kind: 'delete-topic', name: 't' })
  addRecordsToSession(first, ['a'])
  expect(rig.run(first.finish()).refusal).toEqual({ kind: 'unknown-topic', topic: 't', recentlyDeleted: true })
  expect(rig.run(Promise.resolve(second))).toMatchObject({ kind: 'unknown-topic' })
})

test('a topic that fills the table of keys shortens only its own window, which is reported', () => {
  const rig = new BrokerRig({ settings: { budgets: { idempotencyRangesMax: 3_000 } } })
    .start()
    .create('busy')
    .create('payments')
  for (let i = 0; i < 3_000; i++) rig.produce('busy', ['a'], bufferedKeyOptions(`k${i}`, ['a']))
  rig.pass(60_000)
  for (let i = 0; i <= 1_100; i++) rig.produce('payments', ['a'], bufferedKeyOptions(`k${i % 1_100}`, ['a']))
  const [busy, payments] = ['busy', 'payments'].map((name) => rig.broker.statsOf(rig.broker.image.topicNamed(name)!))
  expect(payments).toMatchObject({ records: 1_100, effectiveIdempotencyMs: Infinity })
  expect(busy.effectiveIdempotencyMs).toBeWithin(60_000, HOUR_MS)
})
