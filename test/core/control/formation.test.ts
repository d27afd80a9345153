import { drainMicrotasks } from 'bun:jsc'
import { expect, test } from 'bun:test'
import { findCluster, type Formation, FORMATION_LISTEN_MS, type SeedStatus } from '../../../src/core/control/index.ts'
import { SimClock } from '../../sim/clock.ts'

const empty = (processId: string, hasSameSeeds = true): SeedStatus => ({ kind: 'empty', processId, hasSameSeeds })
const member = (clusterId: string): SeedStatus => ({ kind: 'member', clusterId })
const SILENT: SeedStatus = { kind: 'unavailable' }
const SELF = empty('self')

interface Situation {
  readonly seeds?: Readonly<Record<string, SeedStatus>>
  /** Members that contact the broker shortly before it stops listening. */
  readonly callers?: Readonly<Record<string, SeedStatus>>
  readonly mayForm?: boolean
}

/**
 * Runs cluster discovery for ten seconds. Returns the decision (null if the broker is still waiting) and the reported
 * reasons for waiting.
 */
function run({ seeds = {}, callers = {}, mayForm = true }: Situation): [Formation | null, string[]] {
  const clock = new SimClock()
  const startMs = clock.monotonic()
  const reasons = new Set<string>()
  let formation: Formation | null = null
  void findCluster({
    clock,
    processId: 'self',
    seeds: Object.keys(seeds),
    mayForm,
    probe: (address) => Promise.resolve({ ...seeds, ...callers }[address]),
    callers: () => (clock.monotonic() - startMs < FORMATION_LISTEN_MS - 50 ? [] : Object.keys(callers)),
    onBlocked: (address, why) => reasons.add(`${address}: ${why}`),
  }).then((decided) => (formation = decided))
  for (let step = 0; step < 1_000; step++) {
    drainMicrotasks()
    clock.pass(10)
  }
  return [formation, [...reasons]]
}

test.each<[string, Situation, Formation | null]>([
  ['forms if it has no seeds and no member calls', {}, { kind: 'form' }],
  ['forms if all seeds are empty and it sorts first', { seeds: { b: empty('b'), a: SELF } }, { kind: 'form' }],
  ['waits if another empty seed sorts first', { seeds: { b: SELF, a: empty('a') } }, null],
  ['waits if it is not in the list', { seeds: { a: empty('a') } }, null],
  ['waits if a seed is silent', { seeds: { a: SELF, b: empty('b'), c: SILENT } }, null],
  ['never forms with --join', { seeds: { a: SELF }, mayForm: false }, null],
  [
    'joins a member although a seed is silent',
    { seeds: { a: SELF, b: SILENT, c: member('x') } },
    { kind: 'join', clusterId: 'x' },
  ],
  ['joins a member that calls', { callers: { m: member('x') } }, { kind: 'join', clusterId: 'x' }],
  [
    'joins a caller that is not a seed',
    { seeds: { a: SELF }, callers: { m: member('x') } },
    { kind: 'join', clusterId: 'x' },
  ],
  ['waits if a member called and then fell silent', { callers: { m: SILENT } }, null],
])('an empty broker %s', (_, situation, expected) => {
  expect(run(situation)[0]).toEqual(expected)
})

test.each<[Situation['seeds'] & {}, string]>([
  [{ a: SELF, b: empty('b', false) }, 'b: its data directory is empty, but its --seeds list differs'],
  [{ a: SELF, b: SELF }, 'b: it is the same broker as a'],
  [{ a: member('x'), b: member('y') }, 'b: it belongs to cluster y, but a belongs to cluster x'],
])('an empty broker waits and reports a contradictory seed list (%#)', (seeds, reason) => {
  expect(run({ seeds })).toEqual([null, [expect.stringContaining(reason)]])
})
