// If two causes hold back different jobs, a queue names the one with more jobs, or both.

import { expect, test } from 'bun:test'
import type { QueueLimit } from '../../../../src/core/services/queues/index.ts'
import { explainLimit } from '../../../../src/edge/wire/queues/explanations.ts'
import { QueueRig } from './queue-rig.ts'

const BATCH = JSON.stringify({ topic: 'jobs', queue: 'q', results: 'r', id: 'b', count: 1, deadlineMs: 3_600_000 })
const repeat = <T>(count: number, record: T): T[] => Array.from({ length: count }, () => record)

/** Each makes the queue hold back some jobs. A cause that hides or leaves jobs must follow those that receive. */
const CAUSES = {
  backoff: (rig: QueueRig, count: number) =>
    rig.settle(rig.add(count).receive(count), { kind: 'nack', delayMs: 3_600_000, isDead: false, reason: null }),
  batch(rig: QueueRig, count: number) {
    rig.produce('jobs', repeat(count, { value: 'final', headers: { 'naru-job-after': BATCH } }))
    rig.receive(count)
  },
  'no-receivers': (rig: QueueRig, count: number) => rig.add(count),
  transaction(rig: QueueRig, count: number) {
    const begin = { name: null, timeoutMs: 900_000, waitMs: 500, partitions: [], request: null }
    const begun = rig.run(rig.broker.transactions.begin(begin))
    if (begun.kind !== 'begun') throw new Error(begun.kind)
    rig.produce('jobs', repeat(count, 'hidden'), { transaction: begun.handle })
  },
} satisfies Partial<Record<QueueLimit, unknown>>
const PHRASES = { backoff: 'backoff', batch: 'Final jobs', 'no-receivers': 'a worker', transaction: 'transaction' }
const NAMES = Object.keys(CAUSES) as (keyof typeof CAUSES)[]
const PAIRS = NAMES.flatMap((large) => NAMES.filter((small) => small !== large).map((small) => [large, small] as const))

test.each(PAIRS)('names %s for 500 jobs, although %s holds back another', (large, small) => {
  const rig = new QueueRig().start().create('jobs').put()
  for (const name of NAMES) if (name === large || name === small) CAUSES[name](rig, name === large ? 500 : 1)
  rig.pass(600_000)
  const described = rig.describe()
  const { otherLimits = [] } = described
  // Recent failures replace the backoff as the name of their cause.
  const limitedBy = described.limitedBy === 'failing' ? 'backoff' : described.limitedBy
  expect([limitedBy, ...otherLimits]).toContain(large)
  if (small !== 'no-receivers') expect(limitedBy).toBe(large)
  expect(explainLimit(described.limitedBy!, described)).toContain(PHRASES[large])
})
