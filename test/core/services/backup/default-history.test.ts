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
    expect(points.length).toBeLessThanOrEqual(11 + 4)
    if (run >= 10 && run < 10 + 4 * 7) expect([points.includes(lastCopy), droppedTopics]).toEqual([true, []])
    expect(rig.names('batches/ccc').length).toBeLessThanOrEqual(points.length)
  }
  expect((await rig.expectIntact()).length).toBeWithin(8 + 3, 11 + 3)
  expect(rig.names('batches/bbb')).toEqual([])
  expect(rig.warnings.filter((one) => one.includes('last copy'))).toHaveLength(1)
})

test('keeps each point for a day after the next one, so a trim does not take the last good point', async () => {
  const rig = new LocationRig()
  const ids: string[] = []
  for (let run = 0; run < 24 * 3; run++) {
    rig.pass(HOUR_MS).write('c').startOffsets.set('c', run)
    if (run === 0) rig.write('b')
    if (run === 10) rig.drop('b')
    const { id, droppedTopics } = await rig.backUp()
    ids.push(id)
    const points = await rig.expectIntact()
    expect([points.slice(-25), droppedTopics]).toEqual([ids.slice(-25), []])
    // Only the first point of each day and the last copy of "b" are older.
    expect(points.length).toBeLessThanOrEqual(25 + 4 + 1)
    expect(rig.names('batches/ccc').length).toBeLessThanOrEqual(points.length)
  }
  expect(await rig.expectIntact()).toContain(ids[9])
})

test('keeps the last point before a long pause for a week after it', async () => {
  const rig = new LocationRig()
  await rig.write('a').backUp()
  const { id } = await rig.write('a').backUp()
  rig.pass(30 * DAY_MS)
  for (let run = 0; run < 7; run++) await rig.pass(DAY_MS).write('a').backUp()
  expect(await rig.expectIntact()).toContain(id)
})

test('keeps every later point once a duration is stated, and remembers a duration of 0', async () => {
  const rig = new LocationRig()
  for (let run = 0; run < 3; run++) await rig.write('a').backUp()
  await rig.write('a').backUp(30 * DAY_MS)
  for (let run = 0; run < 3; run++) await rig.pass(DAY_MS).write('a').backUp()
  expect(await rig.expectIntact()).toHaveLength(7)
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
    if (operation.startsWith('put batches/') || (operation.startsWith('put') && rig.names().length >= filesMax))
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

test('frees a full location of its spare points a day after they were replaced', async () => {
  const rig = new LocationRig()
  const failIfFull = (operation: string): void => {
    if (operation.startsWith('put batches/') && rig.names('batches/').length >= 20) throw new Error('no space')
  }
  const outcomes: boolean[] = []
  for (let run = 0; run < 24 * 3; run++) {
    rig.pass(HOUR_MS).write('c').startOffsets.set('c', run)
    outcomes.push(await rig.backUp(undefined, failIfFull).then(Boolean, () => false))
    await rig.expectIntact()
  }
  expect(outcomes.indexOf(false)).toBe(20)
  expect(outcomes.indexOf(true, 20)).toBeWithin(21, 28)
})

test.each([undefined, 30 * DAY_MS])(
  'has a format that 0.11.0 rejects while it has gaps, with keepMs %p',
  async (keepMs) => {
    const rig = new LocationRig()
    const formatLine = () => new TextDecoder().decode(rig.store.files.get('naru-backup.manifest')).split('\n')[1]
    for (let run = 0; run < 20; run++) await rig.pass(HOUR_MS).write('a').backUp()
    expect(JSON.parse(formatLine()).format).toBe(3)
    for (let run = 0; run < 20; run++) await rig.pass(HOUR_MS).write('a').backUp()
    await rig.pass(HOUR_MS).backUp(keepMs)
    expect(JSON.parse(formatLine()).format).toBe(4)
    await rig.expectIntact()
  },
)

test.each([30 * HOUR_MS, 365 * DAY_MS])(
  'keeps its points if the clock jumps by %d ms after a failed run',
  async (jumpMs) => {
    const rig = new LocationRig()
    for (let run = 0; run < 48; run++) await rig.pass(HOUR_MS).write('a').backUp()
    const failing = rig
      .pass(HOUR_MS)
      .write('a')
      .backUp(undefined, (operation) => {
        if (operation.startsWith('put batches/')) throw new Error('unreachable')
      })
    await expect(failing).rejects.toThrow('unreachable')
    const points = await rig.expectIntact()
    await rig.pass(jumpMs).backUp()
    expect((await rig.expectIntact()).slice(0, -1)).toEqual(points)
  },
)
