// Tests how unsent entries of the attempt history are limited, retried and counted, on virtual time.

import { expect, test } from 'bun:test'
import { AttemptBuffer } from '../../../../src/core/services/attempts/attempt-buffer.ts'
import type { CoordinatorRefusal } from '../../../../src/core/data/contracts/index.ts'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import { SimClock } from '../../../sim/clock.ts'

class BufferRig {
  readonly clock = new SimClock()
  refusal: CoordinatorRefusal | null = null
  dropped = 0
  readonly stored: Record<string, number> = {}
  readonly #counter = { add: (count: number) => void (this.dropped += count) }
  readonly #buffer = new AttemptBuffer({
    timers: new Timers(this.clock),
    droppedCounters: { attempts: this.#counter, successes: this.#counter, rejections: this.#counter },
    ensureTopic: async () => null,
    partitionOf: () => 0,
    send: async ({ batches }) => {
      if (this.refusal !== null) return this.refusal
      for (const { stream, entries } of batches) this.stored[stream] = (this.stored[stream] ?? 0) + entries.length
      return { kind: 'attempts-added', dropped: [] }
    },
  })

  add(stream: string, count: number): void {
    for (let i = 0; i < count; i++) this.#buffer.add(stream, () => ({ at: 1, outcome: 'failed' }))
  }
}

test('floods are cut off and counted, while a quiet stream loses nothing', () => {
  const rig = new BufferRig()
  for (const name of ['a', 'b', 'c', 'd', 'e']) rig.add(`attempts/${name}`, 30_000)
  rig.add('rejections/hook', 30_000)
  rig.add('attempts/quiet', 100)
  rig.clock.pass(1_000)
  const stored = Object.values(rig.stored).reduce((sum, count) => sum + count)
  expect([stored + rig.dropped, rig.stored['attempts/quiet']]).toEqual([180_100, 100])
  expect(stored).toBeLessThan(50_000)
})

test('a stream that has used up its allowance accepts entries again later', () => {
  const rig = new BufferRig()
  rig.add('rejections/hook', 10_000)
  rig.clock.pass(5_000)
  const { dropped } = rig
  rig.add('rejections/hook', 50)
  expect([dropped > 9_000, rig.dropped]).toEqual([true, dropped])
})

test.each([
  ['coordinator-loading', 30_000, 3],
  ['coordinator-loading', 61_000, 0],
  ['unknown-outcome', 1_000, 0],
] as const)('after %s for %d ms, %d of 3 entries are stored and the others are counted', (kind, ms, stored) => {
  const rig = new BufferRig()
  rig.refusal = { kind }
  rig.add('attempts/q', 3)
  rig.clock.pass(ms)
  rig.refusal = null
  rig.clock.pass(1_000)
  expect([rig.stored['attempts/q'] ?? 0, rig.dropped]).toEqual([stored, 3 - stored])
})
