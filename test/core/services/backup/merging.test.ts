// Tests that backups merge small files with bounded work, and that no point changes or keeps deleted records because of it.

import { expect, test } from 'bun:test'
import type { TopicConfigPatch } from '../../../../src/core/cluster/metadata/index.ts'
import { concatBytes } from '../../../../src/core/foundation/base/index.ts'
import { openBackup } from '../../../../src/core/services/backup/index.ts'
import { describeDataFile } from '../../../../src/core/services/backup/tool/data-file.ts'
import { FileMerger } from '../../../../src/core/services/backup/tool/file-merger.ts'
import type { DataFile, Manifest } from '../../../../src/core/services/backup/tool/manifest.ts'
import { planMerges, splitMergedFile } from '../../../../src/core/services/backup/tool/merge-plan.ts'
import { SimRandom } from '../../../sim/random.ts'
import { buildLogBatch, decodeBatchValues } from '../../storage/log/log-rig.ts'
import { KEEP_MS, LocationRig, stopAt } from './location-rig.ts'
import { byTier } from '../../../support/repetitions.ts'

const MIB = 1024 * 1024

function createRig(filesPerMerge: number): LocationRig {
  return Object.assign(new LocationRig(), { filesPerMerge })
}

async function addPoints(rig: LocationRig, count: number, keepMs = 0): Promise<LocationRig> {
  for (let i = 0; i < count; i++)
    await rig
      .write('a')
      .pass(KEEP_MS / 8)
      .backUp(keepMs)
  return rig
}

/** Returns a location with four small files, which the next run merges in pairs. */
async function createBacklog(keepMs = 0): Promise<LocationRig> {
  return Object.assign(await addPoints(new LocationRig(), 4, keepMs), { filesPerMerge: 2 })
}

/** Lists the records in all data files, once for each copy. */
function storedRecords(rig: LocationRig): string[] {
  return rig
    .names('batches/')
    .flatMap((name) => decodeBatchValues(rig.store.files.get(name)!).map(({ value }) => value))
}

/** Returns a function that gives the most times that any record has been written since this call. */
function countWrites({ store }: LocationRig): () => number {
  const writes = new Map<string, number>()
  const put = store.put.bind(store)
  store.put = (name, bytes) => {
    if (name.startsWith('batches/'))
      for (const { value } of decodeBatchValues(bytes)) writes.set(value, (writes.get(value) ?? 0) + 1)
    return put(name, bytes)
  }
  return () => Math.max(...writes.values())
}

/** Returns a manifest whose only partition has files with these fields. */
async function manifestWith(fields: readonly Partial<DataFile>[], startOffset = 0): Promise<Manifest> {
  const manifest = await openBackup((await addPoints(new LocationRig(), 1)).tool())
  const [copy] = manifest.partitions
  const files = fields.map((one, offset) => ({ ...copy.files[0], offset, endOffset: offset + 1, ...one }))
  return { ...manifest, partitions: [{ ...copy, startOffset, files }] }
}

test('a history of 13 times its duration has at most twice the files, and wrote each record at most 3 times', async () => {
  const rig = createRig(4)
  const mostWrites = countWrites(rig)
  const early = (await addPoints(rig, 16, 2 * KEEP_MS)).names().length
  await addPoints(rig, 12 * 16, 2 * KEEP_MS)
  expect(rig.names().length).toBeLessThanOrEqual(2 * early)
  expect(mostWrites()).toBe(3)
  expect(await rig.expectIntact()).toHaveLength(17)
  expect(rig.warnings).toEqual([])
})

test.each(byTier([1, 2, 3, 4, 5, 6], [1, 2]))(
  'merging changes no point, and keeps no record longer (seed %d)',
  async (seed) => {
    const random = new SimRandom(seed, 'merges')
    const [merging, plain] = [createRig(random.pick([2, 3])), createRig(Infinity)]
    const keepMs = seed % 2 === 0 ? 0 : KEEP_MS
    for (let i = 0; i < 60; i++) {
      const [roll, count] = [random.int(0, 29), random.int(1, 3)]
      const offset = random.int(plain.startOffsets.get('a') ?? 0, plain.logs.get('a')?.length ?? 0)
      const summaries = []
      for (const rig of [merging, plain]) {
        if (roll < 5) rig.startOffsets.set('a', offset)
        if (roll === 5) rig.logs.set('a', rig.logs.get('a')?.slice(0, offset) ?? [])
        if (roll === 6) rig.drop('b')
        rig.write(...'a'.repeat(count), 'b').pass(KEEP_MS / 3)
        const { records, points } = await rig.backUp(keepMs)
        summaries.push({ records, points })
      }
      expect(summaries[0]).toEqual(summaries[1])
      await merging.expectIntact()
      expect([...new Set(storedRecords(merging)).difference(new Set(storedRecords(plain)))]).toEqual([])
    }
  },
)

test('a trim before every run rewrites a merged record a logarithmic number of times', async () => {
  const rig = await addPoints(createRig(8), 65)
  expect(rig.names('batches/')).toHaveLength(2)
  const mostWrites = countWrites(rig)
  rig.filesPerMerge = 2
  for (let offset = 1; offset < 65; offset++) {
    rig.startOffsets.set('a', offset)
    await rig.backUp()
    expect(storedRecords(rig)).toHaveLength(65 - offset)
  }
  expect(mostWrites()).toBeLessThanOrEqual(6)
})

test('a batch that spans the start offset becomes an ordinary file, which no later run splits', () => {
  const batches = [0, 2, 4, 6].map((offset) => buildLogBatch(['a', 'b'], offset, 1, 1))
  expect(splitMergedFile(concatBytes(batches), 3)).toEqual([
    { bytes: batches[1] },
    { bytes: batches[2], mergeLevel: 2 },
    { bytes: batches[3], mergeLevel: 2 },
  ])
  expect(splitMergedFile(concatBytes(batches), 7)).toEqual([{ bytes: batches[3] }])
})

test.each([0, KEEP_MS])('a merging run may be killed at any step (keeping %d ms)', async (keepMs) => {
  for (let step = 0, isKilled = true; isKilled; step++) {
    const rig = await createBacklog(keepMs)
    await rig.backUp()
    rig.startOffsets.set('a', 1)
    await rig.write('b').backUp()
    rig.write('b').startOffsets.set('a', 3)
    isKilled = (await stopAt(step, (intercept) => rig.backUp(keepMs, intercept))).operation !== null
    await rig.expectIntact()
    await rig.pass(3_600_000).backUp(0)
    await rig.expectIntact()
    expect(storedRecords(rig).sort()).toEqual(['4', '5', '6'])
  }
})

test('a corrupt file is reported and stays as it is, while the other files are merged', async () => {
  const rig = await createBacklog()
  const [name] = rig.names('batches/')
  rig.store.files.get(name)![85] ^= 1
  expect(await rig.backUp()).toMatchObject({ files: 3, copiedBytes: 0 })
  expect(rig.warnings).toEqual([`some small files were not merged: ${name} is corrupt. Run naru backup verify`])
  expect(await rig.verify()).toHaveLength(1)
})

test.each(['corrupt', 'unreadable'])('a trimmed partition is copied again if its merged file is %s', async (fault) => {
  const rig = await createBacklog()
  await rig.backUp()
  const [name] = rig.names('batches/')
  if (fault === 'corrupt') rig.store.files.get(name)!.fill(0, -1)
  rig.startOffsets.set('a', 1)
  await rig.backUp(0, (operation) => {
    if (fault === 'unreadable' && operation === `read ${name}`) throw new Error('the object is archived')
  })
  await rig.expectIntact()
  expect(storedRecords(rig).sort()).toEqual(['2', '3', '4'])
  rig.startOffsets.set('a', 3)
  await rig.backUp()
  expect(storedRecords(rig)).toEqual(['4'])
})

test('a run that fills the disk while it merges frees that space, and adds its point', async () => {
  const rig = await createBacklog()
  const { files } = await rig.backUp(0, (operation) => {
    if (operation.startsWith('put') && rig.names('batches/').length > 4) throw new Error('the disk is full')
  })
  expect([files, rig.warnings]).toEqual([4, ['some small files were not merged: the disk is full']])
  await rig.expectIntact()
})

test('a run does not report the files that a later run has merged as missing', async () => {
  const rig = await createBacklog()
  const first = await stopAt('read batches/', (intercept) => rig.backUp(0, intercept))
  await rig.backUp()
  expect(await first.resume()).toBeInstanceOf(Error)
  expect(rig.warnings).toEqual([])
})

test.each([
  ['files', 1, 0, 8_192],
  ['bytes', MIB - 1_000, 0, 264],
  ['time', 1, 500, 64],
])('a run limits the %s that it spends on a backlog', async (_, valueBytes, readMs, expectedReads) => {
  const rig = new LocationRig()
  const tool = rig.tool()
  const batch = buildLogBatch(['v'.repeat(valueBytes)], 0, 1, 1)
  const file = describeDataFile(tool, batch, { isStable: true, compactedOffset: 0 })
  const manifest = await manifestWith(Array<DataFile>(10_000).fill(file))
  let reads = 0
  rig.clock.monotonic = () => reads * readMs
  tool.files.put = async () => {}
  tool.files.read = async () => {
    reads++
    return batch
  }
  await new FileMerger(tool).run(manifest)
  expect(reads).toBe(expectedReads)
})

test('a merged file is only as far compacted as its least compacted part', async () => {
  const tool = (await createBacklog()).tool()
  const manifest = await openBackup(tool)
  for (const [i, compactedOffset] of [1, 2, 4, 3].entries())
    Object.assign(manifest.partitions[0].files[i], { compactedOffset })
  const { partitions } = await new FileMerger(tool).run(manifest)
  expect(partitions[0].files.map(({ compactedOffset }) => compactedOffset)).toEqual([1, 3])
})

test.each<[string, Partial<DataFile>, string[]]>([
  ['of an open transaction', { isStable: false }, ['4,5,6']],
  ['of version 0.2.0', { compactedOffset: undefined }, ['4,5,6']],
  ['of another level', { mergeLevel: 1 }, ['4,5,6']],
  ['of more than 1 MiB', { bytes: MIB + 1 }, ['1,2', '4,5,6']],
])('a merge includes neither a file below the start offset nor a file %s', async (_, fields, groups) => {
  const manifest = await manifestWith([{}, {}, {}, fields, {}, {}, {}, {}, fields], 1)
  expect(Array.from(planMerges(manifest, 3), ({ files }) => files.map(({ offset }) => offset).join())).toEqual(groups)
})

test.each<[TopicConfigPatch, number]>([
  [{}, 2],
  [{ keep: 'both' }, 2],
  [{ keep: 'unfinished' }, 1],
  [{ retentionMs: 14 * 86_400_000 }, 1],
  [{ cleanup: 'compact' }, 1],
])('two runs leave a topic with the settings %j with %d files', async (config, count) => {
  const rig = await addPoints(Object.assign(createRig(2), { config }), 2)
  expect(rig.names('batches/')).toHaveLength(count)
})

test('a run keeps every file that a restore of the previous point may be reading', async () => {
  const rig = await addPoints(new LocationRig(), 40)
  expect(rig.names('batches/')).toHaveLength(40)
  await rig.backUp(KEEP_MS)
  expect(rig.names('batches/')).toHaveLength(41)
  for (let i = 0; i < 24; i++) await rig.write('a').backUp()
  expect(await rig.backUp()).toMatchObject({ files: 2 })
})
