// What a broker archives: read through the same sessions as everything else, deleted here only when it is there, and never left over.

import { expect, test } from 'bun:test'
import { ArchiveError } from '../../../src/core/ports/index.ts'
import type { ArchiveCall } from '../../sim/archive.ts'
import { allLost } from '../../sim/disk.ts'
import { ArchiveRig, COPY, HOUR_MS, PER_SEGMENT } from './archive-rig.ts'
import { fetchRequest } from '../../support/broker-rig.ts'

test('sealed segments are archived, then deleted here, and read on from the archive', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, COPY)
  const values = rig.fillSegments('t', 5)
  rig.pass(60_000)
  expect(rig.localStart('t')).toBeGreaterThan(3 * PER_SEGMENT)
  expect(rig.values('t')).toEqual(values)
  rig.restart()
  expect(rig.values('t')).toEqual(values)
  const more = rig.fillSegments('t', 2, values.length)
  rig.pass(60_000)
  expect(rig.values('t')).toEqual([...values, ...more])
  expect(rig.complaints).toEqual([])
})

test('nothing that is not archived is deleted here while the storage does not answer', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, COPY)
  rig.archive.onCall = () => {
    throw new ArchiveError('unavailable', 'not now')
  }
  const values = rig.fillSegments('t', 4)
  rig.pass(HOUR_MS)
  expect(rig.localStart('t')).toBe(0)
  expect(rig.values('t')).toEqual(values)
  rig.archive.onCall = null
  rig.pass(3 * 60_000)
  expect(rig.localStart('t')).toBeGreaterThan(0)
  expect(rig.values('t')).toEqual(values)
})

test('the disk of the archive is unmounted, and its folder takes all that is written: nothing is deleted here for that', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, COPY)
  const values = rig.fillSegments('t', 3)
  rig.pass(60_000)
  const { objects } = rig.archive
  const mounted = new Map(objects)
  rig.archive.onCall = ({ kind, name }) => {
    if (kind !== 'put' || !name.startsWith('topics/')) return
    objects.clear()
    rig.archive.onCall = null
  }
  values.push(...rig.fillSegments('t', 3, values.length))
  rig.pass(40_000)
  expect(rig.archive.recordObjects.length).toBeGreaterThan(0)
  objects.clear()
  for (const [name, bytes] of mounted) objects.set(name, bytes)
  rig.pass(3 * 60_000)
  expect(rig.values('t')).toEqual(values)
  expect(rig.localStart('t')).toBeGreaterThan(3 * PER_SEGMENT)
})

test.each(['emptied', 'taken by another cluster'])(
  'the archive was %s: readers wait for it, and pass over nothing',
  (what) => {
    const rig = new ArchiveRig().start()
    rig.create('t', 1, COPY)
    const values = rig.fillSegments('t', 4)
    rig.pass(60_000)
    rig.restart()
    const { objects } = rig.archive
    const before = new Map(objects)
    objects.clear()
    if (what !== 'emptied') objects.set('owner', new TextEncoder().encode('another\n'))
    expect(() => rig.values('t')).toThrow('"kind":"archive-unavailable"')
    for (const [name, bytes] of before) objects.set(name, bytes)
    expect(rig.values('t')).toEqual(values)
  },
)

test('a deleted topic leaves nothing in the archive, and a trim takes what is archived too', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, COPY).create('kept', 1, COPY)
  const values = rig.fillSegments('t', 5)
  const kept = rig.fillSegments('kept', 3)
  rig.pass(60_000)
  const trimmed = rig.run(rig.broker.trim('t', 0, 2 * PER_SEGMENT + 3))
  expect(trimmed).toEqual({ logStartOffset: 2 * PER_SEGMENT + 3 })
  expect(rig.values('t')).toEqual(values.slice(2 * PER_SEGMENT + 3))
  rig.pass(60_000)
  const before = rig.archive.recordObjects.length
  rig.submit({ kind: 'delete-topic', name: 't' })
  rig.restart()
  rig.pass(60_000)
  expect(rig.archive.recordObjects.length).toBeLessThan(before)
  expect(rig.archive.recordObjects.every((name) => name.includes(rig.broker.image.topicNamed('kept')!.id))).toBe(true)
  expect(rig.values('kept')).toEqual(kept)
})

test('the archive keeps what its own retention says, and what is on disk; after a restart retention goes on by what is archived', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, { ...COPY, retentionBytes: -1, archiveRetentionBytes: 150_000 })
  const values = rig.fillSegments('t', 2)
  rig.pass(3_000)
  values.push(...rig.fillSegments('t', 2, values.length))
  rig.pass(3_000)
  values.push(...rig.fillSegments('t', 2, values.length))
  rig.pass(20_000)
  expect(rig.values('t')).toEqual(values)
  rig.submit({ kind: 'alter-topic', name: 't', config: { retentionBytes: 0 } })
  rig.restart()
  rig.pass(60_000)
  const kept = rig.values('t')
  expect(kept).toEqual(values.slice(-kept.length))
  expect(kept.length).toBeLessThan(values.length)
  expect(kept.length).toBeGreaterThan(2 * PER_SEGMENT)
  expect(rig.archive.recordObjects.length).toBe(2)
})

test.each([{ archive: 'off' }, { archive: null }])(
  'archived until %p: what is there is read on, after a restart too',
  (off) => {
    const rig = new ArchiveRig().start()
    rig.create('t', 1, COPY)
    const values = rig.fillSegments('t', 4)
    rig.pass(60_000)
    rig.submit({ kind: 'alter-topic', name: 't', config: off })
    rig.restart()
    expect(rig.localStart('t')).toBeGreaterThan(PER_SEGMENT)
    expect(rig.values('t')).toEqual(values)
  },
)

test('archived, and compacted later: a key that was deleted does not come back with what is archived', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, COPY)
  rig.produce('t', [{ key: 'gone', value: 'archived' }])
  rig.fillSegments('t', 3)
  rig.pass(60_000)
  const config = { archive: 'off', cleanup: 'compact', deleteRetentionMs: 0, segmentMs: 1_000 }
  expect(rig.submit({ kind: 'alter-topic', name: 't', config })).toBe('altered')
  rig.produce('t', [{ key: 'gone', value: '', isTombstone: true }])
  for (let i = 0; i < 3; i++) {
    rig.produce('t', [{ key: 'k', value: `${i} ${'x'.repeat(100_000)}` }])
    rig.pass(60_000)
    rig.restart()
    rig.pass(60_000)
  }
  const ofKey = rig.records('t')[0].filter(({ key }) => key === 'gone')
  expect(ofKey.map(({ value }) => value)).toEqual(['archived', ''])
  // With nothing in the archive that they hide, tombstones go as everywhere.
  rig.run(rig.broker.trim('t', 0, rig.localStart('t')))
  rig.produce('t', [{ key: 'k', value: 'x'.repeat(100_000) }])
  rig.pass(5 * 60_000)
  expect(rig.records('t')[0].filter(({ key }) => key === 'gone')).toEqual([])
})

test('the power goes at any call to the archive, and an upload may end after that: nothing is lost, nothing left over', () => {
  const whole = oneLife(Infinity, 20)
  expect(whole.calls).toBeGreaterThan(6)
  for (let dieAt = 1; dieAt <= whole.calls; dieAt++) {
    for (const putMs of [20, 60_000]) oneLife(dieAt, putMs)
  }
})

/** Ends at that call; then another broker starts on what is left, goes on, and has to come to rest with all records and no other objects. */
function oneLife(dieAt: number, putMs: number): { calls: number } {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, COPY)
  rig.archive.onCall = (_, number) => {
    if (number !== dieAt) return
    rig.archive.putMs = putMs
    rig.disk.die()
  }
  const values: string[] = []
  for (let round = 0; round < 3 && !rig.disk.isDead; round++) {
    values.push(...rig.fillSegments('t', 1, values.length))
    rig.pass(2_500)
  }
  const { calls } = rig.archive
  if (dieAt !== Infinity) rig.crash(allLost)
  rig.archive.onCall = null
  rig.archive.putMs = 20
  values.push(...rig.fillSegments('t', 2, values.length))
  rig.pass(65_000)
  // An upload that was given up is looked for once more a day later.
  rig.clock.wallOffsetMs += 25 * HOUR_MS
  rig.pass(60_000)
  const why = `died at call ${dieAt}, puts take ${putMs} ms`
  expect(rig.values('t'), why).toEqual(values)
  expect(rig.localStart('t'), why).toBeGreaterThan(0)
  const bases = rig.archive.recordObjects.map((name) => name.slice(0, name.lastIndexOf('.')))
  expect(new Set(bases).size, `${why}: ${rig.archive.recordObjects.join(' ')}`).toBe(bases.length)
  return { calls }
}

test('the power goes at any call while a topic is deleted, another trimmed, and retention runs: no object is left over, none goes too soon', () => {
  const calls = otherLife(Infinity)
  expect(calls).toBeGreaterThan(6)
  for (let dieAt = 1; dieAt <= calls; dieAt++) otherLife(dieAt)
})

/** Resolves to how many calls there are. The last archived object of each partition may still be on disk too, and stays. */
function otherLife(dieAt: number): number {
  const rig = new ArchiveRig().start()
  rig
    .create('gone', 1, COPY)
    .create('trimmed', 1, COPY)
    .create('kept', 1, { ...COPY, archiveRetentionBytes: 150_000 })
  rig.fillSegments('gone', 3)
  const values = rig.fillSegments('trimmed', 5)
  const kept = rig.fillSegments('kept', 2)
  rig.pass(30_000)
  const before = rig.archive.calls
  rig.archive.onCall = (_, number) => {
    if (number === before + dieAt) rig.disk.die()
  }
  void rig.broker.submit({ kind: 'delete-topic', name: 'gone' })
  void rig.broker.trim('trimmed', 0, 3 * PER_SEGMENT + 1)
  rig.pass(1_000)
  if (!rig.disk.isDead) kept.push(...rig.fillSegments('kept', 3, kept.length))
  rig.pass(60_000)
  const calls = rig.archive.calls - before
  if (dieAt !== Infinity) rig.crash(allLost)
  rig.archive.onCall = null
  rig.submit({ kind: 'delete-topic', name: 'gone' })
  rig.run(rig.broker.trim('trimmed', 0, 3 * PER_SEGMENT + 1))
  rig.pass(60_000)
  rig.clock.wallOffsetMs += 25 * HOUR_MS
  rig.pass(60_000)
  const why = `died at call ${dieAt}`
  const topics = new Set(rig.archive.recordObjects.map((name) => name.split('/')[1]))
  expect(topics, why).toEqual(new Set(['trimmed', 'kept'].map((name) => rig.broker.image.topicNamed(name)!.id)))
  expect(rig.values('trimmed'), why).toEqual(values.slice(3 * PER_SEGMENT + 1))
  const left = rig.values('kept')
  expect(left, why).toEqual(kept.slice(-left.length))
  const bases = rig.archive.recordObjects.map((name) => name.slice(0, name.lastIndexOf('.')))
  expect(new Set(bases).size, `${why}: ${rig.archive.recordObjects.join(' ')}`).toBe(bases.length)
  return calls
}

test('bits that flip in an object, and objects that are gone, are damage: told by verify, never served', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, COPY)
  const values: string[] = []
  for (let round = 0; round < 3; round++) {
    values.push(...rig.fillSegments('t', 2, values.length))
    rig.pass(10_000)
  }
  const verify = (): unknown =>
    rig.run(rig.broker.archives.verify({ topicId: rig.broker.image.topicNamed('t')!.id, partition: 0 }, 0))
  expect(verify()).toMatchObject({ damaged: [], nextOffset: null })
  const [first, second] = rig.archive.recordObjects
  rig.archive.objects.get(first)![5_000] ^= 4
  rig.archive.objects.delete(second)
  rig.restart()
  expect(verify()).toMatchObject({ damaged: [first, second] })
  expect(() => rig.values('t')).toThrow('"kind":"damaged","offset":0')
})

test.each([0, 2])(
  'a trim while an upload is under way, behind %d archived segments: what it took stays away',
  (before) => {
    const rig = new ArchiveRig().start()
    rig.create('t', 1, COPY)
    const values = rig.fillSegments('t', before)
    rig.pass(10_000)
    rig.archive.putMs = 5_000
    values.push(...rig.fillSegments('t', 3, values.length))
    rig.pass(2_000)
    rig.archive.putMs = 20
    const start = (before + 1) * PER_SEGMENT + 3
    expect(rig.run(rig.broker.trim('t', 0, start))).toEqual({ logStartOffset: start })
    rig.pass(60_000)
    expect(rig.values('t').length).toBe(values.length - start)
    rig.restart()
    expect(rig.values('t')).toEqual(values.slice(start))
  },
)

test('a time that lies in the archive is not guessed while the storage does not answer', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, COPY)
  rig.archive.onCall = away
  rig.fillSegments('t', 1)
  rig.pass(1_000)
  const ms = rig.clock.now()
  rig.fillSegments('t', 3, PER_SEGMENT)
  rig.archive.onCall = null
  rig.pass(60_000)
  rig.archive.onCall = away
  const request = fetchRequest('t', { start: { kind: 'time', ms } })
  expect(rig.run(rig.broker.openFetch(request))).toMatchObject({ kind: 'archive-unavailable', topic: 't' })
  rig.archive.onCall = null
  expect(rig.fetch('t', request).positions[0].offset).toBe(PER_SEGMENT)
})

function away(): never {
  throw new ArchiveError('unavailable', 'not now')
}

test.each<[string, (rig: ArchiveRig, call: ArchiveCall) => void]>([
  ['is full', (_, { kind }) => void (kind === 'put' && away())],
  ['keeps nothing', ({ archive }, { kind, name }) => void (kind === 'read' && archive.objects.delete(name))],
  ['changes bytes', ({ archive }, { kind, name }) => void (kind === 'read' && archive.objects.get(name)!.fill(7))],
])('storage that gives what it has, and %s: that is told until it is mended, also while others read', (_, fail) => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, COPY)
  const values = rig.fillSegments('t', 3)
  rig.pass(2 * 60_000)
  const start = rig.localStart('t')
  const before = new Set(rig.archive.objects.keys())
  rig.archive.onCall = (call) => void (before.has(call.name) || fail(rig, call))
  values.push(...rig.fillSegments('t', 2, values.length))
  rig.pass(5_000)
  const { problem } = rig.broker.archives.status!
  for (let round = 0; round < 10; round++) {
    rig.pass(29_000)
    expect(rig.values('t')).toEqual(values)
    expect(rig.broker.archives.status).toMatchObject({ state: 'unavailable', problem: { sinceMs: problem?.sinceMs } })
  }
  expect(rig.localStart('t')).toBe(start)
  rig.archive.onCall = null
  rig.pass(70_000)
  expect(rig.broker.archives.status!.state).toBe('ok')
  expect(rig.localStart('t')).toBeGreaterThan(start)
})

test('the disk of the archive is unmounted while objects are removed: they are not forgotten', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, COPY)
  rig.fillSegments('t', 3)
  rig.pass(5_000)
  const { objects } = rig.archive
  const mounted = new Map(objects)
  objects.clear()
  rig.submit({ kind: 'delete-topic', name: 't' })
  rig.pass(30_000)
  for (const [name, bytes] of mounted) objects.set(name, bytes)
  rig.pass(2 * 60_000)
  expect(rig.archive.recordObjects).toEqual([])
})

test('an archive that was emptied and then does not answer is no reason to delete anything here', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, { ...COPY, retentionBytes: -1 })
  const values = rig.fillSegments('t', 3)
  rig.pass(10_000)
  rig.archive.objects.clear()
  rig.pass(2 * 60_000)
  rig.archive.onCall = away
  rig.submit({ kind: 'alter-topic', name: 't', config: { retentionBytes: 0 } })
  rig.pass(60_000)
  expect(rig.values('t')).toEqual(values)
})

test('storage that is very slow holds no reader for long, and who asks again gets what has come meanwhile', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, COPY)
  const values = rig.fillSegments('t', 3)
  rig.pass(60_000)
  rig.archive.readMs = 30_000
  for (const withinMs of [11_000, 100]) {
    const askedAt = rig.clock.now()
    expect(() => rig.values('t')).toThrow('"kind":"archive-unavailable"')
    expect(rig.clock.now() - askedAt).toBeLessThan(withinMs)
  }
  rig.pass(30_000)
  expect(() => rig.values('t')).toThrow('"kind":"archive-unavailable"')
  rig.pass(30_000)
  expect(rig.values('t')).toEqual(values)
})

test.each(['hangs', 'asks for patience'])('a broker that stops does not wait for a storage that %s', (what) => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, COPY)
  if (what === 'hangs') rig.archive.readMs = HOUR_MS
  else rig.archive.onCall = away
  const values = rig.fillSegments('t', 3)
  rig.pass(1_500)
  const stoppedAt = rig.clock.now()
  rig.run(rig.stopping())
  expect(rig.clock.now() - stoppedAt).toBeLessThan(5_000)
  rig.archive.readMs = 5
  rig.archive.onCall = null
  rig.crash().pass(60_000)
  expect(rig.localStart('t')).toBeGreaterThan(0)
  expect(rig.values('t')).toEqual(values)
})

/** A topic with some 30 MB in one object of many blocks, once it is archived. */
function fillLarge(rig: ArchiveRig, name: string): string[] {
  rig.create(name, 1, { segmentBytes: 3 << 20 })
  const values = Array.from({ length: 100 }, (_, i) => `${i} ${'x'.repeat(300_000)}`)
  for (const value of values) rig.produce(name, [value])
  return values
}

/** 400 KB a second, as a few thousand small requests bring. */
function keepBusy(rig: ArchiveRig, seconds: number): void {
  for (let i = 0; i < seconds * 10; i++) {
    rig.produce('live', ['y'.repeat(40_000)])
    rig.pass(100)
  }
}

function beginToArchive(rig: ArchiveRig, name: string): void {
  rig.submit({ kind: 'alter-topic', name, config: { archive: 'copy', retentionBytes: 0 } })
}

function objectCount({ archive }: ArchiveRig): number {
  return [...archive.objects.keys()].filter((name) => name.startsWith('topics/')).length
}

test('uploads give way to requests that bring few bytes, and objects of several blocks are read whole', () => {
  const rig = new ArchiveRig().start()
  rig.create('live', 1, {})
  const values = fillLarge(rig, 't')
  fillLarge(rig, 'next')
  keepBusy(rig, 2)
  beginToArchive(rig, 't')
  keepBusy(rig, 1.5)
  // The first object is worth three seconds.
  beginToArchive(rig, 'next')
  keepBusy(rig, 1.5)
  expect(objectCount(rig)).toBe(1)
  keepBusy(rig, 3)
  expect(objectCount(rig)).toBe(2)
  rig.pass(60_000)
  expect(rig.localStart('t')).toBeGreaterThan(80)
  expect(rig.values('t')).toEqual(values)
})

test('what was uploaded while the broker was idle does not hold up uploads once it is busy', () => {
  const rig = new ArchiveRig().start()
  rig.create('live', 1, {})
  const early = ['a', 'b', 'c']
  for (const name of [...early, 'next']) fillLarge(rig, name)
  rig.pass(2_000)
  for (const name of early) beginToArchive(rig, name)
  rig.pass(2_000)
  expect(objectCount(rig)).toBe(3)
  keepBusy(rig, 2)
  beginToArchive(rig, 'next')
  keepBusy(rig, 3)
  expect(objectCount(rig)).toBe(4)
})
