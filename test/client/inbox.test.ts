// Tests that the consumer's prefetch buffer is bounded. It reports its free capacity, and a receiver waits while it is
// full.

import { expect, test } from 'bun:test'
import { PrefetchBuffer, type PrefetchItem } from '../../src/client/consumer/prefetch-buffer.ts'
import { BatchPacer } from '../../src/client/consumer/batch-pacer.ts'
import { fc } from '../fast-check.ts'

function buildReceivedBatch(count: number, bytes: number): PrefetchItem {
  const record = { topic: 't', partition: 0, offset: 0, timestamp: 0, appendedAt: 0, value: 0 }
  const batch = { topic: 't', records: Array.from({ length: count }, () => record), cursor: '0.1', caughtUp: false }
  return { kind: 'batch', batch, bytes, stamp: 0 }
}

test('the consumer prefetch buffer reports its free capacity in records and bytes, and never a negative value', async () => {
  const inbox = new PrefetchBuffer({ records: 10, bytes: 100 }, null)
  const taken: [number, number][] = []
  inbox.onTaken = (records, bytes) => void taken.push([records, bytes])
  inbox.push(buildReceivedBatch(4, 50))
  expect(inbox.freeCapacity).toEqual({ records: 6, bytes: 50 })
  inbox.push(buildReceivedBatch(8, 90))
  expect(inbox.freeCapacity).toEqual({ records: 0, bytes: 0 })
  await inbox.take()
  expect(inbox.freeCapacity).toEqual({ records: 2, bytes: 10 })
  expect(taken).toEqual([[4, 50]])
})

test('a wait for space in the prefetch buffer ends when a batch is removed or the abort signal fires', async () => {
  const inbox = new PrefetchBuffer({ records: 2, bytes: 100 }, null)
  const stopping = new AbortController()
  await inbox.waitForCapacity(stopping.signal)
  inbox.push(buildReceivedBatch(2, 1))
  let hasRoom = false
  const waiting = inbox.waitForCapacity(stopping.signal).then(() => (hasRoom = true))
  await Promise.resolve()
  expect(hasRoom).toBe(false)
  await inbox.take()
  await waiting
  inbox.push(buildReceivedBatch(2, 1))
  const stopped = inbox.waitForCapacity(stopping.signal)
  stopping.abort()
  await stopped
})

test('a prefetch buffer that is ended with an error delivers its buffered batches before it throws', async () => {
  const inbox = new PrefetchBuffer({ records: 2, bytes: 100 }, null)
  inbox.push(buildReceivedBatch(1, 1))
  inbox.end(new Error('over'))
  expect((await inbox.take())?.kind).toBe('batch')
  await expect(inbox.take()).rejects.toThrow('over')
})

test('merged batches keep each topic in order, respect the limit, and have exact cursors', async () => {
  const arrivals = fc.array(fc.constantFrom('a', 'b', 'c'), { minLength: 1, maxLength: 30, size: 'max' })
  const property = fc.property(arrivals, fc.boolean(), async (topics, isGroupMember) => {
    const inbox = new PrefetchBuffer({ records: 10, bytes: 100 }, null)
    let waiting = topics.map((topic, offset) => ({
      topic,
      partition: 0,
      offset,
      timestamp: 0,
      appendedAt: 0,
      value: 0,
    }))
    for (const record of waiting) {
      const batch = { topic: record.topic, records: [record], cursor: `${record.offset + 1}`, caughtUp: true }
      inbox.push({ kind: 'batch', batch, bytes: 1, stamp: 0 })
    }
    const cursors: string[] = []
    while (!inbox.isEmpty) {
      inbox.mergeWaiting(isGroupMember)
      const { topic, records, cursor } = ((await inbox.take()) as PrefetchItem & { kind: 'batch' }).batch
      expect(records).toEqual(waiting.filter((one) => one.topic === topic).slice(0, Math.min(records.length, 10)))
      waiting = waiting.filter((one) => !records.includes(one))
      if (!isGroupMember || cursor !== '')
        expect(waiting.map(({ offset }) => offset)).toEqual([...topics.keys()].slice(Number(cursor)))
      cursors.push(cursor)
    }
    expect([waiting, cursors.at(-1), inbox.freeCapacity]).toEqual([[], `${topics.length}`, inbox.bounds])
    if (isGroupMember || new Set(topics).size === 1)
      expect(cursors.length).toBeLessThanOrEqual(new Set(topics).size * Math.ceil(topics.length / 10))
  })
  await fc.assert(property)
})

test('paced batches end within pollMs, and grow if the time of the handler does not depend on their size', async () => {
  const ms = fc.integer({ min: 0, max: 70_000 })
  await fc.assert(
    fc.property(ms, fc.oneof(fc.constant(0), ms), (batchMs, recordMs) => {
      const pacer = new BatchPacer(300_000, 60_000)
      for (let round = 0; round < 12; round++)
        pacer.recordBatch(pacer.recordsMax, batchMs + pacer.recordsMax * recordMs)
      expect(pacer.hasTimedOut).toBe(false)
      if (recordMs === 0) expect(pacer.recordsMax).toBeGreaterThan(1_000)
    }),
  )
})

test('batches grow at any fixed cost below pollMs, also after a fast batch', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 299_000 }), fc.boolean(), (batchMs, startsFast) => {
      const pacer = new BatchPacer(300_000, 60_000)
      if (startsFast) pacer.recordBatch(1, 10)
      for (let round = 0; round < 30; round++) pacer.recordBatch(pacer.recordsMax, batchMs)
      expect(pacer.recordsMax).toBeGreaterThan(25)
    }),
  )
})

test('at most one batch times out at any cost per record below pollMs', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 299_000 }), (recordMs) => {
      const pacer = new BatchPacer(300_000, 60_000)
      let timeouts = 0
      for (let round = 0; round < 30; round++) {
        if (pacer.recordsMax * recordMs >= 300_000) timeouts++
        pacer.recordBatch(pacer.recordsMax, pacer.recordsMax * recordMs)
      }
      expect(timeouts).toBeLessThanOrEqual(recordMs < 150_000 ? 0 : 1)
    }),
  )
})

test('a batch that timed out returns in parts, of which only the last has the cursor', async () => {
  const pacer = new BatchPacer(300_000, 60_000)
  pacer.recordBatch(250, 500_000)
  expect(pacer.hasTimedOut).toBe(true)
  const inbox = new PrefetchBuffer({ records: 1_000, bytes: 1_000 }, null)
  inbox.push(buildReceivedBatch(250, 250))
  const parts: unknown[] = []
  while (!inbox.isEmpty) {
    const { batch } = (await inbox.take(pacer.recordsMax)) as PrefetchItem & { kind: 'batch' }
    parts.push([batch.records.length, batch.cursor !== ''])
  }
  expect(parts).toEqual([
    [75, false],
    [75, false],
    [75, false],
    [25, true],
  ])
  expect(inbox.freeCapacity).toEqual(inbox.bounds)
})
