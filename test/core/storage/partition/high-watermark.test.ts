import { expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import {
  type CommitOutcome,
  type CommitWaiter,
  HighWatermark,
} from '../../../../src/core/storage/partition/high-watermark.ts'

test('every caller that waits for an offset to commit is notified of the success or failure, unless its wait has timed out', async () => {
  const step = fc.oneof(
    fc.record({ kind: fc.constant('append' as const), count: fc.integer({ min: 1, max: 3 }) }),
    fc.record({ kind: fc.constant('repeat' as const), back: fc.nat({ max: 8 }) }),
    fc.record({ kind: fc.constant('time out' as const), which: fc.nat() }),
    fc.record({ kind: fc.constant('advance' as const), by: fc.nat({ max: 4 }) }),
    fc.record({ kind: fc.constant('refuse' as const), by: fc.nat({ max: 4 }) }),
  )
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
      const highWatermark = new HighWatermark(0)
      let end = 0
      const waiting: {
        offset: number
        fate: CommitOutcome | 'forgotten' | null
        got: CommitOutcome | null
        waiter: CommitWaiter
      }[] = []
      const wait = (offset: number): void => {
        if (offset < highWatermark.value) {
          expect(highWatermark.wait(offset)).toBe('committed')
          return
        }
        const settle = (got: CommitOutcome): void => void (one.got = got)
        const one: (typeof waiting)[number] = { offset, fate: null, got: null, waiter: { lastOffset: offset, settle } }
        waiting.push(one)
        highWatermark.add(one.waiter)
      }
      for (const s of steps) {
        if (s.kind === 'append') {
          end += s.count
          wait(end - 1)
        } else if (s.kind === 'repeat') {
          if (end > 0) wait(Math.max(0, end - 1 - s.back))
        } else if (s.kind === 'time out') {
          const open = waiting.filter((w) => w.fate === null)
          if (open.length === 0) continue
          const one = open[s.which % open.length]
          one.fate = 'forgotten'
          highWatermark.forget(one.waiter)
        } else if (s.kind === 'advance') {
          const to = Math.min(end, highWatermark.value + s.by)
          highWatermark.advance(to)
          for (const w of waiting) if (w.offset < to) w.fate ??= 'committed'
        } else {
          end = Math.max(highWatermark.value, end - s.by)
          highWatermark.refuse(end)
          for (const w of waiting) if (w.offset >= end) w.fate ??= 'disk-full'
        }
        for (const w of waiting) expect(w.got).toBe(w.fate === 'forgotten' ? null : w.fate)
        expect(highWatermark.waiterCount).toBe(waiting.filter((w) => w.fate === null).length)
      }
    }),
    { numRuns: 300 },
  )
})
