// Tests that retention obeys the settings and the holds of one moment, whichever of its steps a change interrupts.

import { drainMicrotasks } from 'bun:jsc'
import { expect, test } from 'bun:test'
import type { PartitionConfig } from '../../../../src/core/storage/partition/index.ts'
import { PartitionRig } from './partition-bench.ts'

const DAY_MS = 86_400_000
const RECORDS = 4

type Settings = Partial<PartitionConfig>

const HOLDS: Settings[] = [{ archive: 'copy' }, { keep: 'both' }, { keep: 'unfinished' }]
const SHORT_RETENTION: Settings = { retentionMs: 1 }

/** Each pair of settings keeps every record: the first by a long retention, and the second by a hold. */
const PAIRS = [
  ...HOLDS.map((hold): [Settings, Settings] => [{}, { ...hold, ...SHORT_RETENTION }]),
  [{}, { archive: 'copy', retentionBytes: 0 }],
  [
    { cleanup: 'compact', ...SHORT_RETENTION },
    { archive: 'copy', ...SHORT_RETENTION },
  ],
] satisfies [Settings, Settings][]

/** Opens a partition whose records are a day old. */
function openPartition(settings: Settings): PartitionRig {
  const rig = new PartitionRig({ segmentBytes: 1, retentionMs: 7 * DAY_MS, ...settings }).open()
  for (let sequence = 0; sequence < RECORDS; sequence++) {
    rig.append(['a'], { producerId: 7, producerEpoch: 0, baseSequence: sequence })
    rig.settle()
  }
  rig.clock.pass(DAY_MS)
  return rig
}

type Change = (rig: PartitionRig) => void

/** Changes a partition after `steps` events of its maintenance. Returns null if the maintenance has ended by then. */
function startOffsetAfterChange(open: () => PartitionRig, steps: number, change: Change): number | null {
  const rig = open()
  let hasEnded = false
  const maintenance = rig.partition.maintain().then(() => (hasEnded = true))
  const isDeleting = (): boolean => rig.partition.log.startOffset > 0
  for (let step = 0; step < steps && !hasEnded && !isDeleting(); step++) {
    if (step > 0) rig.clock.world.step()
    drainMicrotasks()
  }
  if (steps > 0 && (hasEnded || isDeleting())) return null
  change(rig)
  rig.run(maintenance)
  rig.run(rig.partition.maintain())
  return rig.partition.log.startOffset
}

function expectNoDeletion(open: () => PartitionRig, change: Change): void {
  const starts: number[] = []
  for (let start; (start = startOffsetAfterChange(open, starts.length, change)) !== null;) starts.push(start)
  expect(new Set(starts)).toEqual(new Set([0]))
}

const configure = (settings: Settings) => (rig: PartitionRig) =>
  rig.partition.configure({ ...new PartitionRig({ segmentBytes: 1, retentionMs: 7 * DAY_MS }).config, ...settings })

test.each([...PAIRS, ...PAIRS.map((pair) => pair.toReversed())])(
  'retention deletes nothing while %j changes to %j',
  (before, after) => expectNoDeletion(() => openPartition(before), configure(after)),
)

test.each([SHORT_RETENTION, { keep: 'both', retentionBytes: 0 }] satisfies Settings[])(
  'retention with %j deletes nothing that a backup begins to hold',
  (settings) =>
    expectNoDeletion(
      () => openPartition(settings),
      (rig) => (rig.partition.backupOffset = 0),
    ),
)

test('retention deletes nothing after the release of finished records is revoked', () => {
  const openReleased = (): PartitionRig => {
    const rig = openPartition({ keep: 'both', ...SHORT_RETENTION })
    rig.partition.release = { passedEnd: RECORDS, finishedEnd: RECORDS, cleanableEnd: 0, mayHaveUnclaimed: false }
    return rig
  }
  expectNoDeletion(openReleased, (rig) => rig.partition.revokeRelease())
  expect(startOffsetAfterChange(openReleased, 0, () => {})).toBe(RECORDS)
})

test('retention applies new settings in its next run, which first saves the producer state for them', () => {
  const rig = openPartition({ retentionMs: -1 })
  const maintenance = rig.partition.maintain()
  configure(SHORT_RETENTION)(rig)
  rig.run(maintenance)
  expect(rig.partition.log.startOffset).toBe(0)
  rig.run(rig.partition.maintain())
  expect(rig.partition.log.startOffset).toBe(RECORDS)
})
