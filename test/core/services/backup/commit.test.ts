// Tests which points a run keeps and which files it deletes, with wrong clocks, failures, damage and other runs.

import { describe, expect, mock, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import {
  BACKUP_MANIFEST_FILE_NAME as MANIFEST,
  BackupError,
  describePoints,
  openBackup,
} from '../../../../src/core/services/backup/index.ts'
import { type Interceptor, KEEP_MS, LocationRig, stopAt } from './location-rig.ts'

const PROGRESS = 'naru-backup.progress'
const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS

const failAt =
  (start: string): Interceptor =>
  (operation) =>
    operation.startsWith(start) && Promise.reject(new Error('the disk is full'))
const formatOf = (rig: LocationRig) =>
  Number(/"format":(\d)/.exec(Buffer.from(rig.store.files.get(MANIFEST)!).toString())![1])

describe.each([false, true])('a history that has an index: %p', (isIndexed) => {
  /** Each point has only one topic. The next run after half of the duration drops the first point. */
  async function createHistory(): Promise<LocationRig> {
    const rig = new LocationRig()
    for (const topic of 'abc') {
      rig.logs.clear()
      await rig
        .write(topic)
        .pass(KEEP_MS / 2)
        .backUp(KEEP_MS)
    }
    expect(rig.warnings).toEqual([])
    return isIndexed ? rig : rig.useOldFiles('level 10: a history with one topic in each point')
  }

  test('a run deletes the files of the dropped points, and no file that a backup has not written', async () => {
    const rig = await createHistory()
    const foreign = ['batches/notes', 'points/notes', 'manifests/notes', 'uploads/notes']
    for (const name of foreign) rig.store.files.set(name, Uint8Array.of(1))
    expect(await rig.pass(KEEP_MS / 2).backUp()).toMatchObject({ points: 3, droppedTopics: ['a'] })
    expect(rig.warnings).toEqual(['dropping the last copy of the deleted topic "a"'])
    expect(await rig.expectIntact()).toHaveLength(3)
    expect([rig.names('batches/a'), rig.names('points/0').length]).toEqual([[], 3])
    await rig.backUp(0)
    expect(rig.warnings[1]).toContain('"b". To keep deleted topics')
    expect(rig.names().sort()).toEqual([...foreign, MANIFEST, rig.names('batches/c')[0]].sort())
  })

  test('a damaged point loses no data file, and does not stop later runs or its own expiry', async () => {
    const rig = await createHistory()
    const [name] = rig.names('points/')
    rig.store.files.delete(name)
    expect((await describePoints(rig.tool(), await openBackup(rig.tool()))).damaged).toEqual([`${name} is missing`])
    await rig.backUp()
    expect([rig.names('batches/').length, rig.warnings.length]).toEqual([3, isIndexed ? 0 : 1])
    await rig.pass(KEEP_MS / 2).backUp()
    await rig.expectIntact()
    expect([rig.names('batches/').length, formatOf(rig)]).toEqual([2, 3])
  })

  test('deleting any one file and running again repairs the newest point', async () => {
    for (const name of (await createHistory()).names()) {
      const rig = await createHistory()
      rig.store.files.delete(name)
      const { id, points } = await rig.backUp()
      expect([await rig.restore(), points]).toEqual([id, 4])
    }
  })

  test.each([30, -400])('a lost manifest loses no point after a clock was off by %d days', async (days) => {
    const rig = await createHistory()
    for (rig.brokerOffsetMs of [days * DAY_MS, 0]) await rig.write('c').backUp(undefined, failAt('remove manifests/'))
    const points = await rig.expectIntact()
    rig.store.files.delete(MANIFEST)
    const { id } = await rig.backUp()
    expect(await rig.expectIntact()).toEqual([...points, id])
  })

  test.each(['read points/', 'read batches/a'])(
    'a point that is dropped before "%s" is not called damaged',
    async (stop) => {
      const rig = await createHistory()
      const [oldest] = await rig.expectIntact()
      const verifying = await stopAt(stop, (intercept) => rig.verify(intercept))
      const restoring = await stopAt(stop, (intercept) => rig.restore(oldest, intercept))
      await rig.pass(KEEP_MS / 2).backUp()
      expect(await verifying.resume()).toEqual([])
      expect(await restoring.resume()).toHaveProperty('code', 'point-dropped')
    },
  )

  test('a time selects the last point up to and including that time', async () => {
    const rig = await createHistory()
    const ids = await rig.expectIntact()
    expect([await rig.restore(rig.clock.now() - 1), await rig.restore(rig.clock.now())]).toEqual(ids.slice(1))
    await expect(rig.restore(0)).rejects.toThrow('no point at or before')
  })

  test('a missing file is reported as damage even if the manifest is missing too', async () => {
    const rig = await createHistory()
    for (const name of [MANIFEST, ...rig.names('batches/a')]) rig.store.files.delete(name)
    expect(await rig.verify()).toHaveLength(2)
  })

  test('a run fails if a file of its point disappears', async () => {
    const rig = await createHistory()
    const run = await stopAt('put batches/', (intercept) => rig.write('c').backUp(0, intercept))
    rig.store.files.delete(rig.names('batches/c')[0])
    expect(await run.resume()).toHaveProperty('message', expect.stringContaining('has disappeared'))
    expect(rig.names('points/')).toHaveLength(3)
  })
})

test.each([
  ['one point', 0, 1, 2],
  ['a history', KEEP_MS, 2, 4],
])('%s without an index gains one, and keeps its points', async (kind, keepMs, format, points) => {
  const rig = new LocationRig()
  const grow = (): LocationRig => rig.drop('b').write('a', 'b')
  for (let i = 0; i < 3; i++)
    await grow()
      .pass(KEEP_MS / 2)
      .backUp(keepMs)
  expect(formatOf(rig.useOldFiles(`level 10: ${kind} of a growing topic`))).toBe(format)
  await grow().backUp(KEEP_MS)
  expect([formatOf(rig), rig.names('manifests/').length]).toEqual([3, 1])
  expect(await rig.expectIntact()).toHaveLength(points)
})

test('a point, the progress file and the index do not repeat the files of earlier points', async () => {
  const rig = new LocationRig().write('b')
  await rig.backUp(0)
  await rig.drop('b').backUp()
  for (let i = 0; i < 30; i++) await rig.write('a').backUp(KEEP_MS)
  await stopAt('put batches/', (intercept) => rig.write('a').backUp(undefined, intercept))
  for (const name of [PROGRESS, rig.names('points/').at(-1)!])
    expect(rig.store.files.get(name)!.length).toBeLessThan(500)
  expect((await openBackup(rig.tool())).index!.map(({ entries }) => entries.length)).toEqual([30])
})

test('a run changes nothing if both copies of the index are unreadable', async () => {
  const rig = new LocationRig().write('a')
  await rig.backUp(KEEP_MS)
  for (const name of [MANIFEST, ...rig.names('manifests/')]) rig.store.files.set(name, Uint8Array.of(1))
  const before = new Map(rig.store.files)
  await expect(rig.drop('a').backUp()).rejects.toThrow('both missing or corrupt')
  expect(rig.store.files).toEqual(before)
})

describe('a wrong clock', () => {
  async function createWeek(): Promise<LocationRig> {
    const rig = new LocationRig().write('a')
    for (let day = 0; day < 10; day++) await rig.pass(DAY_MS - 1).backUp(7 * DAY_MS)
    return rig
  }

  test.each([
    [[1, 3, 1, 1, 1, 3], false],
    [[7, 7, 7, 7], false],
    [[1, 40, 1, 1, 30], true],
  ])('after intervals of %j days is suspected: %p', async (intervals, isSuspected) => {
    const rig = new LocationRig()
    for (const days of intervals) {
      rig.warnings.length = 0
      await rig.pass(days * DAY_MS).backUp(5 * DAY_MS)
    }
    expect(rig.warnings.length > 0).toBe(isSuspected)
  })

  test('of a host that stays ahead drops no point for 20 hours, and each run warns', async () => {
    const rig = await createWeek()
    const counts: number[] = []
    for (const hours of [720, 0, 1, 18, 2, 20]) counts.push((await rig.pass(hours * HOUR_MS).backUp()).points)
    expect(counts).toEqual([9, 10, 11, 12, 6, 7])
    expect(rig.warnings).toEqual(Array(4).fill(expect.stringContaining('correct the clock')))
  })

  test.each([30, 3, -3, -400])('of the broker, off by %d days for three runs, drops no point', async (days) => {
    const rig = await createWeek()
    const week = await rig.expectIntact()
    expect(week).toHaveLength(8)
    for (const offset of [days, days, days, 0, 0]) {
      rig.brokerOffsetMs = offset * DAY_MS
      await rig.backUp()
    }
    expect(await rig.expectIntact()).toHaveLength(13)
    expect(rig.warnings).toEqual(Array(3).fill(expect.stringContaining('Correct the wrong clock')))
    expect(await rig.restore(rig.clock.now() - HOUR_MS)).toBe(week[6])
  })

  test.each([30, 3, -3, -400])(
    'of a host with both broker and tool, off by %d days once, drops no point',
    async (days) => {
      const rig = await createWeek()
      for (const step of [days, -days, 0]) await rig.pass(step * DAY_MS).backUp()
      expect(await rig.expectIntact()).toHaveLength(11)
      for (let day = 0; day < 12; day++) await rig.pass(DAY_MS).backUp()
      expect(await rig.expectIntact()).toHaveLength(8)
    },
  )
})

describe('with another run', () => {
  async function createPoint(): Promise<LocationRig> {
    const rig = new LocationRig().write('a')
    await rig.backUp()
    return rig.drop('a').write('b')
  }

  test.each([true, false])(
    'a delayed manifest fails its run and damages nothing (conditional writes: %p)',
    async (isConditional) => {
      const rig = Object.assign(await createPoint(), { hasConditionalWrites: isConditional })
      const delayed = await stopAt(`put ${MANIFEST}`, (intercept) => rig.backUp(0, intercept))
      rig.store.files.set(`uploads/${'0'.repeat(16)}-${'0'.repeat(16)}`, Uint8Array.of(1))
      for (let i = 0; i < 2; i++)
        await rig
          .drop('b')
          .pass(HOUR_MS / 3)
          .backUp(0)
      expect(await delayed.resume()).toHaveProperty(
        'message',
        expect.stringContaining(isConditional ? 'finished first' : 'at the same time'),
      )
      await rig.expectIntact()
      await rig.backUp()
      expect(rig.names()).toEqual([MANIFEST])
    },
  )

  test('a run fails if a delayed upload overwrites its manifest', async () => {
    const rig = Object.assign(await createPoint(), { hasConditionalWrites: false })
    const delayed = await stopAt(`put ${MANIFEST}`, (intercept) => rig.backUp(0, intercept))
    const overwritten = await stopAt('remove uploads/', (intercept) => rig.backUp(0, intercept))
    const stored = await delayed.resume()
    expect(await overwritten.resume()).toHaveProperty('message', expect.stringContaining('at the same time'))
    expect(stored).toMatchObject({ id: (await rig.expectIntact())[0] })
  })

  test('a run fails if its upload overwrites the manifest of a run from which it took the location', async () => {
    const rig = Object.assign(await createPoint(), { hasConditionalWrites: false })
    const first = await stopAt('put uploads/', (intercept) => rig.backUp(0, intercept))
    const second = await stopAt(`put ${MANIFEST}`, (intercept) => rig.backUp(0, intercept))
    await first.resume()
    expect(await second.resume()).toBeInstanceOf(Error)
    await rig.expectIntact()
  })

  test('a lost manifest is not replaced with the copy of a killed run', async () => {
    const rig = await createPoint()
    for (let round = 0; round < 6; round++) {
      await stopAt(`put ${MANIFEST}`, (intercept) => rig.backUp(KEEP_MS, intercept))
      const { id } = await rig.backUp(KEEP_MS)
      rig.store.files.delete(MANIFEST)
      expect(await rig.restore()).toBe(id)
      await rig.backUp()
    }
  })

  test('a run succeeds if a later run has already built on its point', async () => {
    const rig = await createPoint()
    const first = await stopAt('list uploads/', (intercept) => rig.backUp(KEEP_MS, intercept))
    await rig.backUp()
    expect(await first.resume()).toMatchObject({ id: (await rig.expectIntact())[1] })
  })

  test('a run that was killed during its upload delays deletions for an hour', async () => {
    const rig = await createPoint()
    await stopAt(`put ${MANIFEST}`, (intercept) => rig.backUp(0, intercept))
    await rig
      .drop('b')
      .pass(HOUR_MS - 1)
      .backUp(0)
    expect(rig.names()).toEqual([MANIFEST])
  })

  test.each(['put batches/', 'remove uploads/'])(
    'a run that loses the location before "%s" deletes nothing',
    async (stop) => {
      const rig = await createPoint()
      const first = await stopAt(stop, (intercept) => rig.backUp(0, intercept))
      const second = await stopAt('list batches/', (intercept) => rig.backUp(0, intercept))
      await first.resume()
      expect(rig.names('batches/a')).toHaveLength(1)
      expect(await second.resume()).toMatchObject({ points: 1 })
      await rig.expectIntact()
    },
  )

  test('a run ignores the progress of a run that built on an earlier point, whose files are being deleted', async () => {
    const rig = await createPoint()
    await rig
      .write('c')
      .backUp(0, failAt('put batches/c'))
      .catch(() => {})
    const [stale, log] = [rig.store.files.get(PROGRESS)!, rig.logs.get('b')!]
    const deleting = await stopAt('remove batches/', (intercept) => rig.drop('b').backUp(0, intercept))
    rig.store.files.set(PROGRESS, stale)
    rig.logs.set('b', log)
    await rig.backUp()
    await deleting.resume()
    await rig.expectIntact()
  })
})

describe('after a failed run', () => {
  test.each([0, 3])('the next run copies only the rest (earlier points: %d)', async (points) => {
    const rig = new LocationRig()
    for (let i = 0; i < points; i++) await rig.write('a').backUp()
    const failLate: Interceptor = async (operation) =>
      operation.startsWith('put batches/b') && new Promise(setImmediate).then(() => failAt('')(''))
    await expect(rig.write('a', 'b').backUp(0, failLate)).rejects.toThrow('full')
    expect(await rig.backUp()).toMatchObject({ copiedBytes: rig.logs.get('b')![0].length })
    await rig.expectIntact()
  })

  test.each([
    ['is not stored', 0],
    ['is stored', 1],
    ['is overtaken', 1],
  ])('whose last progress %s, %d of its files remain', async (outcome, remaining) => {
    const rig = new LocationRig().write('a', 'b')
    const put = rig.store.put.bind(rig.store)
    let isFull = false
    rig.store.put = async (name, bytes) => {
      isFull ||= name.startsWith('batches/b')
      if (!isFull) return put(name, bytes)
      if (name === PROGRESS && outcome === 'is stored') await put(name, bytes)
      if (name === PROGRESS && outcome === 'is overtaken') rig.store.files.delete(name)
      throw new Error('the disk is full')
    }
    await expect(rig.backUp()).rejects.toThrow('full')
    expect(rig.names('batches/')).toHaveLength(remaining)
  })
})

test('a run of another cluster leaves the location as it is', async () => {
  const rig = new LocationRig().write('a')
  const { id } = await rig.backUp()
  rig.clusterId = 'restored'
  await expect(rig.backUp()).rejects.toThrow('another cluster')
  expect(await rig.expectIntact()).toEqual([id])
})

describe('a run and its cluster', () => {
  test('a run renews its lease until it ends, and then reports its completion', async () => {
    const rig = new LocationRig().write('a', 'a', 'b')
    const calls: string[] = []
    rig.cluster.updateLease = async (_, release) => void calls.push(release ? 'release' : 'renew')
    rig.cluster.reportCompletion = () => Promise.reject(new Error('no controller'))
    const run = await stopAt('put batches/', (intercept) => rig.backUp(0, intercept))
    rig.clock.pass(0.6 * limits.BACKUP_LEASE_MS)
    expect(await run.resume()).toMatchObject({ records: 3 })
    rig.clock.pass(limits.BACKUP_LEASE_MS)
    expect([calls, rig.warnings]).toEqual([
      ['renew', 'renew', 'release'],
      [expect.stringContaining('not recorded its time')],
    ])
  })

  test.each([
    ['cut-expired', 'source', 20, 'failed'],
    ['cut-expired', 'other', 1, 'no longer in the cluster'],
    [undefined, 'source', 1, 'failed'],
  ] as const)('after the error %s from the cluster "%s", a run tries %d cuts', async (code, clusterId, count, text) => {
    const rig = new LocationRig().write('a')
    rig.cluster.read = mock(() => {
      rig.clusterId = clusterId
      return Promise.reject(new BackupError('failed', code))
    })
    await expect(rig.backUp()).rejects.toThrow(text)
    expect(rig.cluster.read).toHaveBeenCalledTimes(count)
  })

  test.each([
    [9_999, 'source', false],
    [10_000, 'source', true],
    [10_000, 'other', false],
  ])('the files of a run that is killed after %d ms serve the cluster "%s": %p', async (ms, clusterId, isReused) => {
    const rig = new LocationRig().write('a')
    rig.clock.pass(60_000)
    const killed = Promise.withResolvers<void>()
    const run = await stopAt('put batches/', (intercept) =>
      rig.backUp(0, (one) => (one.startsWith('put uploads/') ? new Promise(() => killed.resolve()) : intercept(one))),
    )
    rig.clock.pass(ms)
    void run.resume()
    await killed.promise
    rig.clusterId = clusterId
    expect((await rig.backUp()).copiedBytes === 0).toBe(isReused)
  })

  test('a slow run does not take the location back when it saves its progress', async () => {
    const rig = new LocationRig().write('a')
    const slow = await stopAt('put batches/', (intercept) => rig.backUp(0, intercept))
    const next = await stopAt('put batches/', (intercept) => rig.backUp(0, intercept))
    rig.clock.pass(10_000)
    expect(await slow.resume()).toBeInstanceOf(BackupError)
    expect(await next.resume()).toMatchObject({ points: 1 })
  })

  test('a run warns if it replaces a corrupt manifest', async () => {
    const rig = new LocationRig().write('a')
    rig.store.files.set(MANIFEST, Uint8Array.of(1))
    await rig.backUp()
    expect(rig.warnings).toEqual([expect.stringContaining('all records are copied again')])
  })
})

test('a topic is not reported as dropped while the oldest kept point has it', async () => {
  const rig = new LocationRig().write('a')
  for (let i = 0; i < 2; i++) await rig.backUp(KEEP_MS)
  rig.drop('a').pass(KEEP_MS / 2)
  for (let i = 0; i < 2; i++) await rig.backUp()
  expect(await rig.pass(KEEP_MS / 2).backUp()).toMatchObject({ points: 4, droppedTopics: [] })
})

test('a run that drops nothing reads no earlier point but the previous and the oldest', async () => {
  const rig = new LocationRig().write('b')
  for (let i = 0; i < 6; i++) await rig.write('a').backUp(KEEP_MS)
  rig.drop('b')
  const operations: string[] = []
  await rig.backUp(undefined, (operation) => operations.push(operation))
  expect(operations.filter((one) => / points\/./.test(one)).map((one) => one.split(' ')[0])).toEqual([
    'read',
    'read',
    'put',
  ])
})
