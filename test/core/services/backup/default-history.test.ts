// What a location keeps if no run has stated a duration.

import { expect, test } from 'bun:test'
import { LocationRig } from './location-rig.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS

test('keeps a point a day, and the last point of a deleted topic, for a week', async () => {
  const rig = new LocationRig()
  let lastCopy = ''
  for (let run = 0; run < 4 * 14; run++) {
    rig.pass(6 * HOUR_MS).write('a')
    if (run === 10) rig.write('b')
    if (run === 11) rig.drop('b')
    // Each run replaces the files of this topic, as a compaction does.
    rig.write('c').startOffsets.set('c', run)
    const { id, droppedTopics } = await rig.backUp()
    if (run === 10) lastCopy = id
    const points = await rig.expectIntact()
    expect(points.length).toBeLessThanOrEqual(11)
    if (run >= 10 && run < 10 + 4 * 7) expect([points.includes(lastCopy), droppedTopics]).toEqual([true, []])
    expect(rig.names('data/ccc').length).toBeLessThanOrEqual(points.length)
  }
  expect((await rig.expectIntact()).length).toBeWithin(8, 11)
  expect(rig.names('data/bbb')).toEqual([])
  expect(rig.warnings.filter((one) => one.includes('last copy'))).toHaveLength(1)
})

test('keeps every later point once a duration is stated, and remembers a duration of 0', async () => {
  const rig = new LocationRig()
  for (let run = 0; run < 3; run++) await rig.write('a').backUp()
  expect(await rig.expectIntact()).toHaveLength(2)
  await rig.write('a').backUp(DAY_MS)
  await rig.write('a').backUp()
  expect(await rig.expectIntact()).toHaveLength(4)
  await rig.backUp(0)
  await rig.pass(DAY_MS).write('a').backUp()
  expect(await rig.expectIntact()).toHaveLength(1)
})

test('frees a full location of its expired points, but not of the newest', async () => {
  const rig = new LocationRig()
  for (let run = 0; run < 3; run++) {
    rig.pass(DAY_MS).write('c').startOffsets.set('c', run)
    await rig.backUp()
  }
  const newest = (await rig.expectIntact()).at(-1)!
  const filesMax = rig.names().length
  const failIfFull = (operation: string): void => {
    if (operation.startsWith('put data/') || (operation.startsWith('put') && rig.names().length >= filesMax))
      throw new Error('no space')
  }
  await expect(
    rig
      .pass(30 * DAY_MS)
      .write('c')
      .backUp(undefined, failIfFull),
  ).rejects.toThrow('no space')
  expect(await rig.expectIntact()).toEqual([newest])
})
