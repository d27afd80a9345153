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

const times = (count: number, host: Host): Host[] => Array.from({ length: count }, () => host)
const slow = steady({ syncMs: 300 })
const full = steady({ space: 'full' })
const stuttering: Host = (ms) => ({ ...well(ms), stalledMs: Math.max((ms % 3_000) - 1_000, 0) })

test.each<[string, string | null, Host, Host[]]>([
  ['a hung disk beside a slow one', 'disk-hung', hung, [well, steady({ syncMs: 2_000 })]],
  ['a slow disk beside a mediocre one among nine', 'disk-slow', slow, [steady({ syncMs: 40 }), ...times(7, well)]],
  ['two slow disks of five', 'disk-slow', slow, [slow, ...times(3, well)]],
  ['two slow disks of four', null, slow, [slow, well, well]],
  ['two full disks of five', 'disk-full', full, [full, ...times(3, well)]],
  ['three full disks of five', null, full, [full, full, well, well]],
  ['a disk that stalls for 2 s of every 3', 'disk-slow', stuttering, [well, well]],
  ['disks that all stall together', null, stuttering, [stuttering, stuttering]],
])('the verdict on %s is %p', (_, verdict, own, peers) => expect(verdictOf(own, peers)).toBe(verdict))
