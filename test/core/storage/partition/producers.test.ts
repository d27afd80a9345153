import { describe, expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { lowestKafkaProducerIdAt } from '../../../../src/core/foundation/base/index.ts'
import { ProducerTable, type SequenceCheckResult } from '../../../../src/core/storage/partition/producers/producers.ts'

const HOUR_MS = 3_600_000
const EXPIRY_MS = 24 * HOUR_MS

/** Drives the producer state of one partition, assigns offsets as a log would, and returns each result as text. */
class ProducerRig {
  readonly producers: ProducerTable
  endOffset = 0
  nowMs = 0

  constructor(producersMax?: number) {
    this.producers = new ProducerTable(producersMax)
  }

  /** Sends a batch of `count` records, which is appended if it has the expected sequence number. */
  send(producerId: number, epoch: number, baseSequence: number, count = 1): string {
    const verdict = this.producers.check(producerId, epoch, baseSequence, count, this.nowMs, EXPIRY_MS)
    if (verdict.kind !== 'next') return formatVerdict(verdict)
    const baseOffset = this.endOffset
    this.endOffset += count
    this.producers.apply(producerId, epoch, { baseSequence, count, baseOffset, appendedAt: this.nowMs }, EXPIRY_MS)
    return `at ${baseOffset}`
  }
}

function formatVerdict(verdict: SequenceCheckResult): string {
  switch (verdict.kind) {
    case 'next':
      return 'next'
    case 'duplicate':
      return `duplicate of ${verdict.first.baseOffset}`
    case 'producer-fenced':
      return `fenced by ${verdict.currentEpoch}`
    case 'sequence-gap':
      return `${verdict.isAhead ? 'ahead' : 'behind'}, expected ${verdict.expectedSequence}`
    case 'producer-unknown':
      return 'unknown'
  }
}

describe('producer sequence validation', () => {
  test('accepts batches in sequence, detects a duplicate and rejects a sequence gap', () => {
    const story = new ProducerRig()
    expect(story.send(7, 0, 0, 10)).toBe('at 0')
    expect(story.send(7, 0, 10, 5)).toBe('at 10')
    expect(story.send(7, 0, 0, 10)).toBe('duplicate of 0')
    expect(story.send(7, 0, 20, 1)).toBe('ahead, expected 15')
    expect(story.send(7, 0, 15, 1)).toBe('at 15')
    expect(story.send(7, 0, 10, 4)).toBe('behind, expected 16')
    expect(story.endOffset).toBe(16)
  })

  test('captures the newest batch, whatever time an earlier expiry used', async () => {
    await fc.assert(
      fc.property(fc.array(fc.integer({ min: -100, max: 100 })), (clockHours) => {
        const story = new ProducerRig()
        for (const [id, hours] of clockHours.entries()) {
          story.producers.expire(hours * HOUR_MS - EXPIRY_MS)
          story.send(id, 0, 0)
          for (const { batches } of story.producers.capture()) expect(batches).toHaveLength(1)
        }
      }),
    )
  })

  test('detects duplicates of the last five batches and rejects an older one as out of sequence', () => {
    const story = new ProducerRig()
    for (let i = 0; i < 6; i++) story.send(7, 0, i)
    expect(story.send(7, 0, 1)).toBe('duplicate of 1')
    expect(story.send(7, 0, 5)).toBe('duplicate of 5')
    expect(story.send(7, 0, 0)).toBe('behind, expected 6')
  })

  test('a new producer epoch must start at sequence 0 and fences the old epoch', () => {
    const story = new ProducerRig()
    story.send(7, 3, 0)
    expect(story.send(7, 4, 1)).toBe('ahead, expected 0')
    expect(story.send(7, 4, 0)).toBe('at 1')
    expect(story.send(7, 3, 1)).toBe('fenced by 4')
    expect(story.send(7, 3, 0)).toBe('fenced by 4')
    expect(story.send(7, 4, 0)).toBe('duplicate of 1')
  })

  test('an unknown producer must start at sequence 0 but may use any epoch', () => {
    const story = new ProducerRig()
    expect(story.send(7, 0, 1)).toBe('unknown')
    expect(story.send(7, 9, 0)).toBe('at 0')
  })

  test('sequence numbers wrap around at 2^32', () => {
    const story = new ProducerRig()
    const last = 2 ** 32 - 2
    story.producers.apply(7, 0, { baseSequence: last - 4, count: 4, baseOffset: 0, appendedAt: 0 }, EXPIRY_MS)
    expect(story.send(7, 0, last, 5)).toBe('at 0')
    expect(story.send(7, 0, 3, 1)).toBe('at 5')
    expect(story.send(7, 0, last, 5)).toBe('duplicate of 0')
    expect(story.send(7, 0, 2 ** 32 - 1, 1)).toBe('behind, expected 4')
    expect(story.send(7, 0, 5, 1)).toBe('ahead, expected 4')
  })

  test('a producer expires after a day without a batch', () => {
    const story = new ProducerRig()
    story.send(7, 0, 0)
    story.nowMs += EXPIRY_MS
    expect(story.send(7, 0, 1)).toBe('at 1')
    story.nowMs += EXPIRY_MS + 1
    expect(story.send(7, 0, 2)).toBe('unknown')
    expect(story.send(7, 0, 0)).toBe('at 2')
  })

  test('evicts the least recently active producer when the limit is reached', () => {
    const story = new ProducerRig(2)
    story.send(1, 0, 0)
    story.send(2, 0, 0)
    story.send(1, 0, 1)
    story.send(3, 0, 0)
    expect(story.producers.count).toBe(2)
    expect(story.send(2, 0, 1)).toBe('unknown')
    expect(story.send(1, 0, 2)).toBe('at 4')
  })
})

/** Reference model that evaluates the sequence rules against the full history of batches. */
class ReferenceProducers {
  readonly #batches: { id: number; epoch: number; base: number; count: number; offset: number }[] = []

  send(id: number, epoch: number, base: number, count: number, offset: number): string {
    const own = this.#batches.filter((b) => b.id === id)
    const latest = Math.max(-1, ...own.map((b) => b.epoch))
    const inEpoch = own.filter((b) => b.epoch === epoch)
    if (own.length > 0 && epoch < latest) return `fenced by ${latest}`
    const repeat = inEpoch.slice(-5).find((b) => b.base === base && b.count === count)
    if (repeat !== undefined) return `duplicate of ${repeat.offset}`
    const expected = inEpoch.reduce((sum, b) => sum + b.count, 0)
    if (own.length === 0 && base !== 0) return 'unknown'
    if (base !== expected) return `${base > expected ? 'ahead' : 'behind'}, expected ${expected}`
    this.#batches.push({ id, epoch, base, count, offset })
    return `at ${offset}`
  }
}

test('sequence validation matches the reference model for any series of batches', async () => {
  const sending = fc.record({
    id: fc.integer({ min: 1, max: 3 }),
    epoch: fc.integer({ min: 0, max: 2 }),
    base: fc.integer({ min: 0, max: 12 }),
    count: fc.integer({ min: 1, max: 3 }),
  })
  await fc.assert(
    fc.property(fc.array(sending, { maxLength: 100, size: 'max' }), (sendings) => {
      const story = new ProducerRig()
      const historian = new ReferenceProducers()
      for (const { id, epoch, base, count } of sendings) {
        const expected = historian.send(id, epoch, base, count, story.endOffset)
        expect(story.send(id, epoch, base, count)).toBe(expected)
      }
    }),
    { numRuns: 300 },
  )
})

test('only the sequences of a Kafka producer wrap at 2^31', () => {
  const table = new ProducerTable()
  const results = [lowestKafkaProducerIdAt(0), 1].map((id) => {
    table.apply(id, 0, { baseSequence: 2 ** 31 - 2, count: 5, baseOffset: 0, appendedAt: 0 }, EXPIRY_MS)
    return table.check(id, 0, 3, 1, 0, EXPIRY_MS).kind
  })
  expect(results).toEqual(['next', 'sequence-gap'])
})
