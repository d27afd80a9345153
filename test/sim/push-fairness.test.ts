// Simulates a push queue under a random mix of records that always fail, slow responses, outages and restarts. It checks
// these invariants:
//
//   F1  Once the endpoint is up, each good record is delivered within a bound that depends only on the work to do. In a
//       key-ordered queue, this excludes the records that follow a bad record with the same key.
//   F2  An outage does not use up the attempts of a good record, however long it lasts.
//
// `NARU_PUSH_SEEDS` sets the number of seeds.

import { expect, test } from 'bun:test'
import type { PushResult } from '../../src/core/foundation/ports/index.ts'
import { PushRig, response, UNREACHABLE } from '../core/services/queues/push-rig.ts'
import { repetitionCount } from '../support/repetitions.ts'
import { SimRandom } from './random.ts'

const SEED_COUNT = Number(process.env['NARU_PUSH_SEEDS'] ?? repetitionCount(8, 3))
const TIMEOUT_MS = 2_000
const PROBE_INTERVAL_MS = 60_000
const TIMED_OUT = { kind: 'no-response', reason: 'timeout' } as const
const BAD_RESULTS = [response(400), response(500), response(502), response(503), TIMED_OUT]
const OUTAGE_RESULTS = [UNREACHABLE, response(429), response(500), response(502), response(503), TIMED_OUT]

interface SimRecord {
  readonly key: string
  /** The result of every request for a bad record, or null for a good record. */
  readonly failure: PushResult | null
  readonly latencyMs: number
}

test.each(Array.from({ length: SEED_COUNT }, (_, i) => i + 1))('push delivery is fair with seed %d', (seed) => {
  const random = new SimRandom(seed, 'push fairness')
  const concurrency = random.pick([1, 2, 8])
  const inFlightMax = random.chance(0.2) ? 2 : null
  const order = random.pick(['none', 'key'] as const)
  const backoffMs = random.pick([0, 100, 5_000])
  const push = new PushRig()
  const { rig } = push
  push.put(
    { concurrency, timeoutMs: TIMEOUT_MS },
    { order, inFlightMax, attemptsMax: random.pick([0, 12]), backoffMs: [backoffMs] },
  )

  const records: SimRecord[] = []
  const delivered = new Set<number>()
  let outage: PushResult | null = null
  push.delayMs = ({ offset }) =>
    (outage ?? records[offset].failure) === TIMED_OUT ? TIMEOUT_MS : records[offset].latencyMs
  push.respond = ({ offset }) => {
    const failure = outage ?? records[offset].failure
    if (failure === null) delivered.add(offset)
    return failure ?? response(204)
  }
  const produce = (count: number, failure: PushResult | null): void => {
    const added = Array.from({ length: count }, () => {
      return { key: `k${random.int(1, 500)}`, failure, latencyMs: random.chance(0.2) ? 1_500 : 100 }
    })
    records.push(...added)
    for (const { key } of added) rig.produce('jobs', [{ key, value: 'v' }])
  }

  // Two outages at most, each with enough good records to tell it from a few bad ones.
  for (let phase = 0; phase < 2; phase++) {
    outage = random.chance(0.5) ? random.pick(OUTAGE_RESULTS) : null
    for (let run = random.int(0, 2); run > 0; run--) produce(random.pick([2, 6, 40]), random.pick(BAD_RESULTS))
    produce(random.int(20, 30), null)
    if (random.chance(0.3)) produce(20, random.pick(BAD_RESULTS))
    rig.pass(random.pick([1_000, 30_000, 600_000]))
    if (random.chance(0.2)) rig.crash()
  }
  outage = null

  const blockedKeys = new Set<string>()
  const due: number[] = []
  let workMs = 0
  for (const [offset, { key, failure, latencyMs }] of records.entries()) {
    workMs += (failure === TIMED_OUT ? TIMEOUT_MS : latencyMs) / Math.min(concurrency, inFlightMax ?? Infinity)
    if (failure?.kind === 'response' && failure.status === 503) workMs += PROBE_INTERVAL_MS
    if (failure !== null && order === 'key') blockedKeys.add(key)
    else if (failure === null && !blockedKeys.has(key)) due.push(offset)
  }
  const boundMs = 2 * PROBE_INTERVAL_MS + backoffMs + 3 * workMs
  const undelivered = (): number[] => due.filter((offset) => !delivered.has(offset))
  for (let elapsedMs = 0; elapsedMs < boundMs && undelivered().length > 0; elapsedMs += 5_000) rig.pass(5_000)
  // A dead record is never delivered, so this checks both invariants.
  expect(undelivered()).toEqual([])
})
