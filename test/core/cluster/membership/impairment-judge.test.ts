// Tests the verdicts that a broker reaches from its own vitals and those of its peers.

import { expect, test } from 'bun:test'
import { ImpairmentJudge, READING_INTERVAL_MS } from '../../../../src/core/cluster/membership/impairment-judge.ts'
import type { Vitals } from '../../../../src/core/cluster/membership/vitals.ts'
import { BROKER_SESSION_TIMEOUT_MS } from '../../../../src/core/cluster/metadata/index.ts'

/** Returns the vitals of a broker at a time. */
type Host = (ms: number) => Vitals

const steady =
  (fields: Partial<Vitals>): Host =>
  () => ({ syncMs: 2, stalledMs: 0, lagMs: 0, space: 'ok', ...fields })
const well = steady({})
const hung: Host = (ms) => ({ ...well(ms), stalledMs: ms })

function verdictOf(own: Host, peers: readonly Host[]): string | null {
  const judge = new ImpairmentJudge(BROKER_SESSION_TIMEOUT_MS)
  for (let ms = 0; ms < 30_000; ms += READING_INTERVAL_MS)
    judge.observe(
      own(ms),
      peers.map((peer) => peer(ms)),
    )
  return judge.cause
}

test('a hang counts only while most peers work', () => {
  expect(verdictOf(hung, [well, well])).toBe('disk-hung')
  expect(verdictOf(hung, [well, well, hung])).toBe('disk-hung')
  for (const peers of [[], [hung, hung], [well, hung]]) expect(verdictOf(hung, peers)).toBeNull()
})
