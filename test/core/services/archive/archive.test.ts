// Tests archiving on one broker. Archived records are read through ordinary fetch sessions, local segments are deleted
// only after they are archived, and no orphaned objects remain.

import { expect, test } from 'bun:test'
import { ArchiveError } from '../../../../src/core/foundation/ports/index.ts'
import type { ArchiveCall } from '../../../sim/archive.ts'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { ArchiveRig, ARCHIVE_COPY_CONFIG, HOUR_MS, RECORDS_PER_SEGMENT } from './archive-rig.ts'
import { buildFetchRequest } from '../../../support/broker-rig.ts'

test('the broker uploads closed segments to the archive, deletes the local copies and serves their records from the archive', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, ARCHIVE_COPY_CONFIG)
  const values = rig.fillSegments('t', 5)
  rig.pass(60_000)
  expect(rig.localStart('t')).toBeGreaterThan(3 * RECORDS_PER_SEGMENT)
  expect(rig.values('t')).toEqual(values)
  rig.restart()
  expect(rig.values('t')).toEqual(values)
  const more = rig.fillSegments('t', 2, values.length)
  rig.pass(60_000)
  expect(rig.values('t')).toEqual([...values, ...more])
  expect(rig.complaints).toEqual([])
})

test('deletes no unarchived segment while the archive storage is unavailable', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, ARCHIVE_COPY_CONFIG)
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

test('loses no records if the archive disk is unmounted and uploads go to its empty mount point', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, ARCHIVE_COPY_CONFIG)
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
  expect(rig.localStart('t')).toBeGreaterThan(3 * RECORDS_PER_SEGMENT)
})

test.each(['emptied', 'taken by another cluster'])(
  'fails a fetch with archive-unavailable instead of skipping records if the archive was %s',
  (what) => {
    const rig = new ArchiveRig().start()
    rig.create('t', 1, ARCHIVE_COPY_CONFIG)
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

test('advancing the log start offset also removes archived records, and deleting a topic removes all its archived objects', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, ARCHIVE_COPY_CONFIG).create('kept', 1, ARCHIVE_COPY_CONFIG)
  const values = rig.fillSegments('t', 5)
  const kept = rig.fillSegments('kept', 3)
  rig.pass(60_000)
  const trimmed = rig.run(rig.broker.trim('t', 0, 2 * RECORDS_PER_SEGMENT + 3))
  expect(trimmed).toMatchObject({ logStartOffset: 2 * RECORDS_PER_SEGMENT + 3 })
  expect(rig.values('t')).toEqual(values.slice(2 * RECORDS_PER_SEGMENT + 3))
  rig.pass(60_000)
  const before = rig.archive.recordObjects.length
  rig.submit({ kind: 'delete-topic', name: 't' })
  rig.restart()
  rig.pass(60_000)
  expect(rig.archive.recordObjects.length).toBeLessThan(before)
  expect(rig.archive.recordObjects.every((name) => name.includes(rig.broker.image.topicNamed('kept')!.id))).toBe(true)
  expect(rig.values('kept')).toEqual(kept)
})

test('archive retention deletes an archived object only after the local copies of its segments are deleted, even across a broker restart', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, { ...ARCHIVE_COPY_CONFIG, retentionBytes: -1, archiveRetentionBytes: 150_000 })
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
  expect(kept.length).toBeGreaterThan(2 * RECORDS_PER_SEGMENT)
  expect(rig.archive.recordObjects.length).toBe(2)
})

test.each([{ archive: 'off' }, { archive: null }])(
  'still serves archived records after a restart if archiving is disabled with %p',
  (off) => {
    const rig = new ArchiveRig().start()
    rig.create('t', 1, ARCHIVE_COPY_CONFIG)
    const values = rig.fillSegments('t', 4)
    rig.pass(60_000)
    rig.submit({ kind: 'alter-topic', name: 't', config: off })
    rig.restart()
    expect(rig.localStart('t')).toBeGreaterThan(RECORDS_PER_SEGMENT)
    expect(rig.values('t')).toEqual(values)
  },
)

test.each([
  ['stay readable if local retention is unlimited', -1],
  ['become unreadable once local retention deletes an unarchived record', 0],
])('after archiving is disabled, archived records %s', (_, retentionBytes) => {
  const rig = new ArchiveRig().start().create('t', 1, ARCHIVE_COPY_CONFIG)
  const values = rig.fillSegments('t', 4)
  rig.pass(60_000)
  const objects = rig.archive.recordObjects
  rig.submit({ kind: 'alter-topic', name: 't', config: { archive: 'off', retentionMs: -1, retentionBytes } })
  values.push(...rig.fillSegments('t', 4, values.length))
  rig.pass(5 * 60_000)
  expect(rig.localStart('t')).toBeGreaterThan(retentionBytes === 0 ? 4 * RECORDS_PER_SEGMENT : 0)
  expect(rig.values('t')).toEqual(values.slice(retentionBytes === 0 ? rig.localStart('t') : 0))
  expect(rig.archive.recordObjects).toEqual(objects)
  rig.submit({ kind: 'alter-topic', name: 't', config: { archive: 'copy' } })
  rig.fillSegments('t', 2, values.length)
  rig.pass(60 * 60_000)
  expect(objects.filter((name) => rig.archive.recordObjects.includes(name))).toEqual(
    retentionBytes === 0 ? [] : objects,
  )
})

test('compaction retains a tombstone while the archive holds an older record with the same key', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, ARCHIVE_COPY_CONFIG)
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
  // Once the archive holds no older record for the key, the tombstone is removed as usual.
  rig.run(rig.broker.trim('t', 0, rig.localStart('t')))
  rig.produce('t', [{ key: 'k', value: 'x'.repeat(100_000) }])
  rig.pass(5 * 60_000)
  expect(rig.records('t')[0].filter(({ key }) => key === 'gone')).toEqual([])
})

test('a power loss at any object storage request loses no records and leaves no orphaned objects, even if an upload completes afterwards', () => {
  const whole = runUploadsWithPowerLoss(Infinity, 20)
  expect(whole.calls).toBeGreaterThan(6)
  for (let dieAt = 1; dieAt <= whole.calls; dieAt++) {
    for (const putMs of [20, 60_000]) runUploadsWithPowerLoss(dieAt, putMs)
  }
})

/**
 * Cuts the power at archive call number `dieAt`, restarts the broker and produces more records. Asserts that all
 * records are readable and that no duplicate objects remain.
 */
function runUploadsWithPowerLoss(dieAt: number, putMs: number): { calls: number } {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, ARCHIVE_COPY_CONFIG)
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
  if (dieAt !== Infinity) rig.crash(loseAllUnsynced)
  rig.archive.onCall = null
  rig.archive.putMs = 20
  values.push(...rig.fillSegments('t', 2, values.length))
  rig.pass(65_000)
  // The broker checks for the object of an abandoned upload once more a day later.
  rig.clock.wallOffsetMs += 25 * HOUR_MS
  rig.pass(60_000)
  const why = `died at call ${dieAt}, puts take ${putMs} ms`
  expect(rig.values('t'), why).toEqual(values)
  expect(rig.localStart('t'), why).toBeGreaterThan(0)
  const bases = rig.archive.recordObjects.map((name) => name.slice(0, name.lastIndexOf('.')))
  expect(new Set(bases).size, `${why}: ${rig.archive.recordObjects.join(' ')}`).toBe(bases.length)
  return { calls }
}

test('a power loss during topic deletion, trimming or retention leaves no orphaned archive objects and deletes none too early', () => {
  const calls = runDeletionsWithPowerLoss(Infinity)
  expect(calls).toBeGreaterThan(6)
  for (let dieAt = 1; dieAt <= calls; dieAt++) runDeletionsWithPowerLoss(dieAt)
})

/**
 * Cuts the power at archive call number `dieAt` during topic deletion, trim and retention, and checks the archive after
 * recovery. Returns the number of archive calls. The last archived object of each partition is retained, because its
 * records may still be on disk.
 */
function runDeletionsWithPowerLoss(dieAt: number): number {
  const rig = new ArchiveRig().start()
  rig
    .create('gone', 1, ARCHIVE_COPY_CONFIG)
    .create('trimmed', 1, ARCHIVE_COPY_CONFIG)
    .create('kept', 1, { ...ARCHIVE_COPY_CONFIG, archiveRetentionBytes: 150_000 })
  rig.fillSegments('gone', 3)
  const values = rig.fillSegments('trimmed', 5)
  const kept = rig.fillSegments('kept', 2)
  rig.pass(30_000)
  const before = rig.archive.calls
  rig.archive.onCall = (_, number) => {
    if (number === before + dieAt) rig.disk.die()
  }
  void rig.broker.submit({ kind: 'delete-topic', name: 'gone' })
  void rig.broker.trim('trimmed', 0, 3 * RECORDS_PER_SEGMENT + 1)
  rig.pass(1_000)
  if (!rig.disk.isDead) kept.push(...rig.fillSegments('kept', 3, kept.length))
  rig.pass(60_000)
  const calls = rig.archive.calls - before
  if (dieAt !== Infinity) rig.crash(loseAllUnsynced)
  rig.archive.onCall = null
  rig.submit({ kind: 'delete-topic', name: 'gone' })
  rig.run(rig.broker.trim('trimmed', 0, 3 * RECORDS_PER_SEGMENT + 1))
  rig.pass(60_000)
  rig.clock.wallOffsetMs += 25 * HOUR_MS
  rig.pass(60_000)
  const why = `died at call ${dieAt}`
  const topics = new Set(rig.archive.recordObjects.map((name) => name.split('/')[1]))
  expect(topics, why).toEqual(new Set(['trimmed', 'kept'].map((name) => rig.broker.image.topicNamed(name)!.id)))
  expect(rig.values('trimmed'), why).toEqual(values.slice(3 * RECORDS_PER_SEGMENT + 1))
  const left = rig.values('kept')
  expect(left, why).toEqual(kept.slice(-left.length))
  const bases = rig.archive.recordObjects.map((name) => name.slice(0, name.lastIndexOf('.')))
  expect(new Set(bases).size, `${why}: ${rig.archive.recordObjects.join(' ')}`).toBe(bases.length)
  return calls
}

test('archive verification reports corrupt and missing objects, and a fetch fails instead of returning corrupt data', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, ARCHIVE_COPY_CONFIG)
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
  'records trimmed during an upload stay deleted after a restart (%d segments already archived)',
  (before) => {
    const rig = new ArchiveRig().start()
    rig.create('t', 1, ARCHIVE_COPY_CONFIG)
    const values = rig.fillSegments('t', before)
    rig.pass(10_000)
    rig.archive.putMs = 5_000
    values.push(...rig.fillSegments('t', 3, values.length))
    rig.pass(2_000)
    rig.archive.putMs = 20
    const start = (before + 1) * RECORDS_PER_SEGMENT + 3
    expect(rig.run(rig.broker.trim('t', 0, start))).toMatchObject({ logStartOffset: start })
    rig.pass(60_000)
    expect(rig.values('t').length).toBe(values.length - start)
    rig.restart()
    expect(rig.values('t')).toEqual(values.slice(start))
  },
)

test('a fetch by a timestamp in the archived range fails with archive-unavailable while the storage is down', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, ARCHIVE_COPY_CONFIG)
  rig.archive.onCall = throwUnavailable
  rig.fillSegments('t', 1)
  rig.pass(1_000)
  const ms = rig.clock.now()
  rig.fillSegments('t', 3, RECORDS_PER_SEGMENT)
  rig.archive.onCall = null
  rig.pass(60_000)
  rig.archive.onCall = throwUnavailable
  const request = buildFetchRequest('t', { start: { kind: 'time', ms } })
  expect(rig.run(rig.broker.openFetch(request))).toMatchObject({ kind: 'archive-unavailable', topic: 't' })
  rig.archive.onCall = null
  expect(rig.fetch('t', request).positions[0].offset).toBe(RECORDS_PER_SEGMENT)
})

function throwUnavailable(): never {
  throw new ArchiveError('unavailable', 'not now')
}

test.each<[string, (rig: ArchiveRig, call: ArchiveCall) => void]>([
  [
    'is full',
    (_, { kind }) => {
      if (kind === 'put') throwUnavailable()
    },
  ],
  [
    'discards writes',
    ({ archive }, { kind, name }) => {
      if (kind === 'read') archive.objects.delete(name)
    },
  ],
  [
    'corrupts writes',
    ({ archive }, { kind, name }) => {
      if (kind === 'read') archive.objects.get(name)!.fill(7)
    },
  ],
])('reports the archive as unavailable until uploads work again if the storage serves reads but %s', (_, fail) => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, ARCHIVE_COPY_CONFIG)
  const values = rig.fillSegments('t', 3)
  rig.pass(2 * 60_000)
  const start = rig.localStart('t')
  const before = new Set(rig.archive.objects.keys())
  rig.archive.onCall = (call) => {
    if (!before.has(call.name)) fail(rig, call)
  }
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

test('retries the deletion of archived objects if the archive disk was unmounted during the first attempt', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, ARCHIVE_COPY_CONFIG)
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

test('deletes no local segment if the archive loses all its objects and then becomes unavailable', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, { ...ARCHIVE_COPY_CONFIG, retentionBytes: -1 })
  const values = rig.fillSegments('t', 3)
  rig.pass(10_000)
  rig.archive.objects.clear()
  rig.pass(2 * 60_000)
  rig.archive.onCall = throwUnavailable
  rig.submit({ kind: 'alter-topic', name: 't', config: { retentionBytes: 0 } })
  rig.pass(60_000)
  expect(rig.values('t')).toEqual(values)
})

test('a fetch from very slow storage times out, and a later retry uses the data downloaded in the meantime', () => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, ARCHIVE_COPY_CONFIG)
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

test.each(['hangs', 'is unavailable'])('the broker shuts down within 5 s if the archive storage %s', (what) => {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, ARCHIVE_COPY_CONFIG)
  if (what === 'hangs') rig.archive.readMs = HOUR_MS
  else rig.archive.onCall = throwUnavailable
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

/** Creates a topic with about 30 MB of records, which are archived as one object with many blocks. */
function createLargeTopic(rig: ArchiveRig, name: string): string[] {
  rig.create(name, 1, { segmentBytes: 3 << 20 })
  const values = Array.from({ length: 100 }, (_, i) => `${i} ${'x'.repeat(300_000)}`)
  for (const value of values) rig.produce(name, [value])
  return values
}

/** Produces 400 KB per second, which is the volume of a few thousand small requests. */
function produceSteadyTraffic(rig: ArchiveRig, seconds: number): void {
  for (let i = 0; i < seconds * 10; i++) {
    rig.produce('live', ['y'.repeat(40_000)])
    rig.pass(100)
  }
}

function enableArchiving(rig: ArchiveRig, name: string): void {
  rig.submit({ kind: 'alter-topic', name, config: { archive: 'copy', retentionBytes: 0 } })
}

function objectCount({ archive }: ArchiveRig): number {
  return [...archive.objects.keys()].filter((name) => name.startsWith('topics/')).length
}

test('archive uploads are throttled even under light produce traffic, and large archived objects are read back completely', () => {
  const rig = new ArchiveRig().start()
  rig.create('live', 1, {})
  const values = createLargeTopic(rig, 't')
  createLargeTopic(rig, 'next')
  produceSteadyTraffic(rig, 2)
  enableArchiving(rig, 't')
  produceSteadyTraffic(rig, 1.5)
  // The first object uses up three seconds of the upload budget.
  enableArchiving(rig, 'next')
  produceSteadyTraffic(rig, 1.5)
  expect(objectCount(rig)).toBe(1)
  produceSteadyTraffic(rig, 3)
  expect(objectCount(rig)).toBe(2)
  rig.pass(60_000)
  expect(rig.localStart('t')).toBeGreaterThan(80)
  expect(rig.values('t')).toEqual(values)
})

test('uploads that finish while the broker is idle do not count against the archive rate limit when produce traffic starts later', () => {
  const rig = new ArchiveRig().start()
  rig.create('live', 1, {})
  const early = ['a', 'b', 'c']
  for (const name of [...early, 'next']) createLargeTopic(rig, name)
  rig.pass(2_000)
  for (const name of early) enableArchiving(rig, name)
  rig.pass(2_000)
  expect(objectCount(rig)).toBe(3)
  produceSteadyTraffic(rig, 2)
  enableArchiving(rig, 'next')
  produceSteadyTraffic(rig, 3)
  expect(objectCount(rig)).toBe(4)
})
