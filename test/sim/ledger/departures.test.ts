// Hides each kind of departure from the check of the queue simulations, which must then fail.

import { expect, test } from 'bun:test'
import type { DepartureCause } from '../../../src/core/services/queues/machine/decisions/departures.ts'
import { GuardRig, REJECT, RELEASE } from '../../core/services/queues/guards/guard-rig.ts'
import { QueueMachineRig, TEST_QUEUE_NAME } from '../../core/services/queues/machine/queue-machine-rig.ts'
import { JOBS_QUEUE } from '../../core/services/queues/queue-rig.ts'
import { withDepartureCheck } from '../queue/departure-check.ts'
import { simulateEndings } from './endings.ts'

/** The search ends at the first seed that reaches the cause, so a change to the simulation needs no new seeds. */
const SEARCHED_SEEDS = Array.from({ length: 100 }, (_, i) => i + 1)
const FIRST_JOB = { partition: 0, offset: 0 }

function cancelDeadJob(more: { isErased?: true } = {}): GuardRig {
  const rig = GuardRig.with().add(2)
  rig.settle(rig.receive(1), REJECT)
  rig.run(rig.broker.queues.cancel({ ...JOBS_QUEUE, job: FIRST_JOB, ...more }))
  return rig
}

/** Changes the metadata under a queue that has leased jobs. */
function refreshAfter(change: (rig: QueueMachineRig) => void): void {
  const rig = new QueueMachineRig().put()
  rig.take(3)
  change(rig)
  rig.ask({ kind: 'refresh' })
  rig.ask({ kind: 'merge', ...TEST_QUEUE_NAME, partition: 0, offsets: [] })
}

/** A scenario for each cause that the simulation of endings seldom or never reaches. */
const SCENARIOS: Record<DepartureCause, 'simulated' | (() => unknown)> = {
  completed: 'simulated',
  moved: 'simulated',
  delivered: 'simulated',
  'dead-lettered': 'simulated',
  discarded: 'simulated',
  purged: 'simulated',
  'purged-waiting': 'simulated',
  ttl: 'simulated',
  skipped: 'simulated',
  truncation: 'simulated',
  unreadable: 'simulated',
  cancelled: () => cancelDeadJob(),
  erased: () => cancelDeadJob({ isErased: true }),
  forgotten() {
    const rig = cancelDeadJob()
    rig.settle(rig.receive(1))
    rig.run(rig.broker.trim('jobs', 0, 2))
    rig.add(1).receive(1)
    rig.pass(60_000)
  },
  merged() {
    const rig = GuardRig.with({ order: 'key', merge: true, mergeKeepsLast: false }).add(2)
    rig.settle(rig.receive(1))
    rig.receive(1)
  },
  deletion() {
    const rig = GuardRig.with().add(2)
    rig.settle(rig.receive(1), RELEASE)
    rig.run(rig.broker.trim('jobs', 0, 1))
    rig.receive(2)
  },
  compaction() {
    const rig = GuardRig.with({}, { cleanup: 'compact', keep: 'recent', segmentBytes: 65_536 }).add(1)
    rig.settle(rig.receive(1), RELEASE)
    for (let i = 0; i < 6; i++) rig.produce('jobs', [{ key: 'job', value: 'x'.repeat(40_000) }])
    rig.pass(60_000)
    rig.receive(9)
  },
  withdrawn() {
    const rig = new QueueMachineRig().put()
    const gaps = [{ from: 0, until: 1, cause: 'withdrawn' }] as const
    const next = { from: 0, nextOffset: 1, offsets: [], keyHashes: [], gaps, scan: { tags: [], missed: [] } }
    const lease = { lease: 'lease', leaseMs: 1_000, isDone: false, recordsMax: 1 }
    const read = { redeliveries: [], gone: [], logStartOffset: 0, expired: [], next }
    rig.ask({ kind: 'take', ...TEST_QUEUE_NAME, partition: 0, ...lease, ...read })
  },
  recovery: () => refreshAfter((rig) => rig.losses.push({ epoch: 5, offset: 1 })),
  'partition-removal': () => refreshAfter((rig) => rig.removed.add(0)),
}

test.each(Object.entries(SCENARIOS) as [DepartureCause, (typeof SCENARIOS)[DepartureCause]][])(
  'the ledger detects a decision that omits its %s departures',
  (cause, scenario) => {
    if (scenario === 'simulated')
      return expect(() => SEARCHED_SEEDS.map((seed) => simulateEndings(seed, cause))).toThrow('L13:')
    withDepartureCheck(scenario)
    expect(() => withDepartureCheck(scenario, cause)).toThrow('L13:')
  },
  120_000,
)
