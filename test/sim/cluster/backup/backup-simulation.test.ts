// Simulates backups of clusters under faults, and restores them. To run more seeds, use `scripts/sim --world backup
// --seeds 1..300`.

import { expect, test } from 'bun:test'
import { runBackupSim } from './run.ts'

const SEED = 1
const TIMEOUT_MS = 300_000

test(
  'a restored cluster serves what the source served at the cut',
  () => expect(runBackupSim(SEED, { transactions: true, schedules: true }).failure).toBeNull(),
  TIMEOUT_MS,
)

test(
  'a replica that is rolled back to before a removed tombstone ends with the keys of the others',
  () => {
    const lines: string[] = []
    const { failure } = runBackupSim(1217, { keep: true, print: (line) => lines.push(line) })
    expect([failure, lines.some((line) => line.includes('replica-outdated'))]).toEqual([null, true])
  },
  TIMEOUT_MS,
)

test.each([
  ['trust-compaction-checkpoint', 'B2: backup-compacted/0 differs'],
  ['expire-restored-archive', 'B2: backup-archived/0 starts'],
] as const)(
  'the backup simulation detects the injected bug %s',
  (bug, violation) => {
    const seeds = Array.from({ length: 20 }, (_, i) => SEED + i)
    expect(seeds.some((seed) => runBackupSim(seed, { bug, isShort: true }).failure?.includes(violation))).toBe(true)
  },
  TIMEOUT_MS,
)
