// Tests the shared batches of records that have their own idempotency keys.

import { expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { addRecordsToSession, BrokerRig } from '../../../support/broker-rig.ts'

const rows = (length: number) =>
  Array.from({ length }, (_, i) => ({
    key: `k${i % 2}`,
    value: `an order with the number ${i}`,
    idempotencyKey: `${i}`,
  }))

test('overlapping requests store each key once, and report its position, also after a crash', async () => {
  const row = fc.record({ id: fc.option(fc.nat(25), { freq: 10 }), ttlMs: fc.constantFrom(0, 0, 0, 0, 0, 1e9) })
  const request = fc.record({
    rows: fc.array(row, { minLength: 1, maxLength: 20, size: 'max' }),
    streaming: fc.boolean(),
  })
  const rounds = fc.array(fc.array(request, { minLength: 1, maxLength: 3 }), { maxLength: 3 })
  const property = fc.property(
    rounds,
    fc.constantFrom(1, 3),
    fc.constantFrom('none', 'zstd'),
    (all, partitions, compression) => {
      const rig = new BrokerRig().start().create('t', partitions, { compression })
      const values = new Set<string>()
      let freshCount = 0
      for (const requests of all) {
        const finishing = requests.map(async ({ rows: given, streaming }) => {
          const records = given.map(({ id, ttlMs }) => {
            const value = `${id ?? `plain ${values.size}`} ${'x'.repeat(50)}`
            values.add(value)
            return { value, ttlMs, ...(id !== null && { idempotencyKey: `${id}` }) }
          })
          const session = rig.open('t', { streaming })
          addRecordsToSession(session, records)
          return { records, ...(await session.finish()) }
        })
        const outcomes = rig.run(Promise.all(finishing))
        const stored = rig.crash().records('t')
        for (const { records, refusal, count, deduplicated } of outcomes) {
          expect([refusal, count]).toEqual([null, records.length])
          freshCount += count - (deduplicated?.duplicates ?? 0)
          for (const { record, partition, offset } of deduplicated?.records ?? [])
            expect(stored[partition][offset].value).toBe(records[record].value)
        }
      }
      expect([freshCount, rig.values('t').sort()]).toEqual([values.size, [...values].sort()])
    },
  )
  await fc.assert(property)
})

test('a key adds at most 17 bytes to a compressed record', () => {
  const [keyed, plain] = [rows(1_000), rows(1_000).map(({ key, value }) => ({ key, value }))].map((records) => {
    const rig = new BrokerRig().start().create('t', 1, { compression: 'zstd' })
    rig.produce('t', records)
    return [...rig.broker.localPartitions()][0].live.bytes
  })
  expect(keyed - plain).toBeWithin(16_000, 17_000)
})

test('compaction keeps the keys of the records that it removes', () => {
  const rig = new BrokerRig().start().create('t', 1, { cleanup: 'compact', segmentMs: 60_000 })
  for (const length of [5, 10]) rig.produce('t', rows(length))
  rig.pass(300_000)
  expect(rig.values('t')).toHaveLength(2)
  expect([...rig.broker.localPartitions()][0].live.bytes).toBeGreaterThan(2 * 80 + 10 * 16)
  expect(rig.crash().produce('t', rows(11)).deduplicated).toMatchObject({ duplicates: 10 })
})
