// Runs the backup tool against single brokers in virtual time, and compares the restored broker with its source.

import { expect, test } from 'bun:test'
import { type AccessMode, ADMIN_PRINCIPAL } from '../../../../src/core/cluster/metadata/index.ts'
import { BackupRun, openBackup, RestoreRun, verifyBackup } from '../../../../src/core/services/backup/index.ts'
import { createGroupLogRepair } from '../../../../src/core/services/backup/group-log-repair.ts'
import { BACKUP_MANIFEST_FILE_NAME, dataFileName } from '../../../../src/core/services/backup/tool/manifest.ts'
import { encodeManifest } from '../../../../src/core/services/backup/tool/documents.ts'
import { groupRecordCodec } from '../../../../src/core/services/groups/index.ts'
import type { Partition } from '../../../../src/core/storage/partition/index.ts'
import { ProduceSession } from '../../../../src/core/data/produce/index.ts'
import { connectTool, createToolContext, MemoryBackupFiles } from '../../../sim/cluster/backup/tool.ts'
import { SimRandom } from '../../../sim/random.ts'
import { addRecordsToSession, BrokerRig, buildProduceRequest, decodeBatchRecords } from '../../../support/broker-rig.ts'
import { ARCHIVE_COPY_CONFIG, ArchiveRig, HOUR_MS } from '../archive/archive-rig.ts'
import { QueueRig } from '../queues/queue-rig.ts'
import { byTier } from '../../../support/repetitions.ts'

const PADDING = 'x'.repeat(33_000)
const COMPACTED = { cleanup: 'compact', segmentBytes: 64 * 1024, deleteRetentionMs: 0 } as const

class Location {
  readonly files = new MemoryBackupFiles()
  readonly warnings: string[] = []
  readonly #random = new SimRandom(1, 'tool')

  context({ clock }: BrokerRig) {
    return createToolContext(this.files, clock, this.#random, this.warnings)
  }

  backUp(rig: BrokerRig, tool = connect(rig)) {
    return rig.run(new BackupRun(this.context(rig), tool).run(0))
  }

  restore({ ageMs = HOUR_MS / 2, keepsExpired = false, target = new BrokerRig({ seed: 2 }) } = {}) {
    target.clock.wallOffsetMs += ageMs
    const context = this.context(target.start())
    const run = new RestoreRun(context, connect(target), target.run(openBackup(context)), keepsExpired)
    const preview = target.run(run.prepare())
    const previewWarnings = [...this.warnings]
    const summary = target.run(run.restore())
    target.pass(60_000)
    return { target, summary, preview, previewWarnings }
  }

  /** Removes the manifest fields that version 0.2.0 did not write. */
  downgrade(rig: BrokerRig): void {
    const manifest = structuredClone(rig.run(openBackup(this.context(rig))))
    for (const copy of manifest.partitions) {
      Object.assign(copy, { archivedOffset: undefined })
      for (const file of copy.files) Object.assign(file, { compactedOffset: undefined, lastRecords: undefined })
    }
    Object.assign(manifest, { sequence: undefined, index: undefined, previousId: undefined })
    this.files.files.set(BACKUP_MANIFEST_FILE_NAME, encodeManifest(this.context(rig).codec, manifest))
  }
}

function connect(rig: BrokerRig) {
  return connectTool((_, run) => run(rig.broker), rig.clock)
}

test('a restored topic has its key index, and the ETags from before the backup stay valid', () => {
  const source = new BrokerRig().start().create('t', 2, { keyIndex: 'on' })
  source.produce('t', [
    { key: 'a', value: 'old' },
    { key: 'a', value: 'new' },
    { key: 'b', value: 'gone' },
  ])
  source.produce('t', [{ key: 'b', value: '', isTombstone: true }])
  const location = new Location()
  location.backUp(source)
  const { target } = location.restore()
  const read = (rig: BrokerRig) =>
    ['a', 'b'].map((key) => rig.run(rig.broker.keys.read({ topic: 't', key: new TextEncoder().encode(key) })))
  expect(read(target)).toEqual(read(source))
  expect(read(target).map(({ kind }) => kind)).toEqual(['found', 'absent'])
})

test.each([20, 50])('a restore keeps the idempotency keys of %d deleted records', (deleted) => {
  const source = new BrokerRig().start().create('t')
  const records = Array.from({ length: 50 }, (_, i) => ({ idempotencyKey: `job-${i}`, value: `${i}` }))
  source.produce('t', records)
  source.run(source.broker.trim('t', 0, deleted))
  const location = new Location()
  location.backUp(source)
  location.backUp(source)
  const { target, summary } = location.restore()
  expect(target.restart().produce('t', [...records, { idempotencyKey: 'new', value: 'new' }]).refusal).toBeNull()
  expect([summary.records, target.values('t')]).toEqual([50 - deleted, [...source.values('t'), 'new']])
  expect(location.warnings).toEqual([])
})

function produceInTransaction(rig: BrokerRig, value: string): void {
  const { transactions } = rig.broker
  const begun = rig.run(
    transactions.begin({ name: null, timeoutMs: 60_000, waitMs: 5_000, partitions: [], request: null }),
  )
  if (begun.kind !== 'begun') throw new Error(begun.kind)
  const session = rig.run(
    Promise.resolve(rig.broker.openProduce(buildProduceRequest('t', { transaction: begun.handle }))),
  )
  if (!(session instanceof ProduceSession)) throw new Error(session.kind)
  addRecordsToSession(session, [value])
  rig.run(session.finish())
  const { coordinator, ...id } = begun.handle
  rig.run(transactions.end(coordinator, { id, by: 'holder', isCommitted: true, result: null, waitMs: 5_000 }))
  rig.pass(1_000)
}

function fillSegments(rig: BrokerRig): void {
  for (let i = 0; i < 4; i++) rig.produce('t', [{ key: 'padding', value: PADDING }])
}

const keysOf = (rig: BrokerRig) => [...new Set(rig.records('t')[0].map(({ key }) => key))]

test.each([
  ['without an archive', false, false],
  ['with an archive', true, false],
  ['from a backup of version 0.2.0', false, true],
])('a topic that no longer archives keeps its archived records in a restore %s', (_, hasArchive, isOld) => {
  const rig = new ArchiveRig().start().create('t', 1, ARCHIVE_COPY_CONFIG).create('never', 1, { archive: 'off' })
  const values = rig.fillSegments('t', 4)
  rig.produce('never', ['local'])
  rig.pass(5 * 60_000)
  rig.submit({ kind: 'alter-topic', name: 't', config: { archive: 'off' } })
  const location = new Location()
  location.backUp(rig)
  if (isOld) location.downgrade(rig)
  const { target, summary } = location.restore(hasArchive ? { target: new ArchiveRig() } : {})
  expect([target.values('t'), summary.records]).toEqual([values, values.length + 1])
  expect(location.warnings).toEqual([
    expect.stringContaining('topic "t" is restored with retentionMs=-1 (unlimited) and retentionBytes=-1 (unlimited)'),
  ])
})

test.each(['compact', 'delete'] as const)(
  'an incremental backup does not revive a deleted key if the compaction checkpoint is lost and the cleanup is now %s',
  (cleanup) => {
    const rig = new BrokerRig().start().create('t', 1, COMPACTED)
    rig.produce('t', [{ key: 'deleted', value: 'old' }])
    rig.produce('t', [{ key: 'kept', value: 'old' }])
    const location = new Location()
    location.backUp(rig)
    rig.produce('t', [{ key: 'deleted', value: '', isTombstone: true }])
    fillSegments(rig)
    rig.pass(60_000)
    rig.submit({ kind: 'alter-topic', name: 't', config: { cleanup } })
    rig.disk.remove(rig.disk.paths().find((path) => path.endsWith('/compacted'))!)
    location.backUp(rig.restart())
    expect(keysOf(location.restore().target)).toEqual(['kept', 'padding'])
  },
)

test('a backup reads a compacted topic again if version 0.2.0 wrote its files', () => {
  const rig = new BrokerRig().start().create('t', 1, COMPACTED)
  rig.produce('t', [{ key: 'k', value: 'v' }])
  const location = new Location()
  location.backUp(rig)
  location.downgrade(rig)
  // The content is the same, so only the file's entry in the manifest changes.
  expect(location.backUp(rig).copiedBytes).toBe(0)
  expect(rig.run(openBackup(location.context(rig))).partitions[0].files[0].compactedOffset).toBeNumber()
})

test('a backup stays incremental if transactions leave gaps in the offsets', () => {
  const rig = new BrokerRig().start().create('t')
  rig.produce('t', [PADDING])
  produceInTransaction(rig, 'first')
  const location = new Location()
  location.backUp(rig)
  produceInTransaction(rig, 'second')
  expect(location.backUp(rig).copiedBytes).toBeLessThan(PADDING.length)
  expect(location.restore().target.records('t')).toEqual(rig.records('t'))
})

test('an incremental backup detects reused offsets if both logs end with a transaction marker in the same epoch', () => {
  // Brokers with the same seed have the same ids and epochs, like a data folder and an older copy of it.
  const [lost, rig] = [0, 1].map(() => new BrokerRig().start().create('t'))
  produceInTransaction(lost, 'lost')
  rig.pass(10_000)
  produceInTransaction(rig, 'current')
  const location = new Location()
  location.backUp(lost)
  location.backUp(rig)
  expect(location.restore().target.values('t')).toEqual(['current'])
})

test.each([false, true])('the summaries do not count trimmed records (log with gaps: %p)', (hasGaps) => {
  const rig = new BrokerRig().start().create('t')
  rig.produce('t', Array.from({ length: 100 }, String))
  if (hasGaps) produceInTransaction(rig, 'last')
  const location = new Location()
  location.backUp(rig)
  rig.run(rig.broker.trim('t', 0, 90))
  const records = rig.values('t').length
  expect(location.backUp(rig)).toMatchObject({ records, copiedBytes: 0 })
  const context = location.context(rig)
  expect(rig.run(verifyBackup(context, rig.run(openBackup(context))))).toMatchObject({ records })
  const { target, summary } = location.restore()
  expect([summary.records, target.records('t')]).toEqual([records, rig.records('t')])
})

test.each([false, true])(
  'a restore loses only the records whose TTL has passed (keeps expired: %p)',
  (keepsExpired) => {
    const values = ['kept', 'retiring', 'old']
    const rig = new BrokerRig().start().create('t', 2).create('brief', 1, { retentionMs: HOUR_MS })
    rig.produce('t', ['kept'], { partition: 0 })
    rig.produce('t', [{ value: 'ttl', ttlMs: HOUR_MS }], { partition: 0 })
    rig.produce('t', ['retiring'], { partition: 1 })
    rig.produce('brief', ['old'])
    rig.submit({ kind: 'retire-partition', name: 't', partition: 1, afterMs: HOUR_MS })
    const location = new Location()
    location.backUp(rig)
    const { target, summary } = location.restore({ ageMs: 2 * HOUR_MS, keepsExpired })
    expect([...target.values('t'), ...target.values('brief')]).toEqual(values)
    expect(summary).toMatchObject({ records: values.length, expiredRecords: 4 - values.length })
    expect(location.warnings).toEqual([])
  },
)

test('a group offset beyond the end of a truncated log keeps its epoch, so that the group detects the truncation', () => {
  const rig = new BrokerRig().start().create('t')
  rig.produce('t', ['a', 'b'])
  const topicId = rig.broker.image.topicNamed('t')!.id
  const { leaderEpoch } = rig.broker.route(topicId)!.replica(0)!
  const offsets = [{ topicId, partition: 0, nextOffset: 2, leaderEpoch }]
  rig.run(rig.broker.groups.commit({ group: 'g', member: null, generation: null, offsets }))
  const location = new Location()
  location.backUp(rig)
  const context = location.context(rig)
  const manifest = rig.run(openBackup(context))
  const repair = createGroupLogRepair(context.codec, rig.clock, () => 1)
  const groups = manifest.partitions.find((copy) => copy.topicId !== topicId && copy.files.length > 0)!
  repair.read(location.files.files.get(dataFileName(groups, groups.files[0]))!)
  const corrected = [...repair.batches()]
    .flatMap((batch) => decodeBatchRecords(batch))
    .map(({ key, value }) => groupRecordCodec.decode({ key: Buffer.from(key!), value: Buffer.from(value) }))
  expect(corrected).toContainEqual(expect.objectContaining({ kind: 'offset', nextOffset: 1, leaderEpoch }))
})

test('a backup stops a compaction that is already running', () => {
  const rig = new BrokerRig().start().create('t', 1, { ...COMPACTED, keep: 'recent' })
  rig.produce('t', [{ key: 'deleted', value: 'old' }])
  fillSegments(rig)
  rig.produce('t', [{ key: 'deleted', value: '', isTombstone: true }])
  fillSegments(rig)
  const [before] = rig.records('t')
  const partition = rig.broker.route(rig.broker.image.topicNamed('t')!.id)!.replica(0)!.backupAccess as Partition
  expect(partition.isCompactionDue).toBe(true)
  const compacting = partition.compact()
  partition.backupOffset = 0
  rig.run(compacting)
  expect(rig.records('t')).toEqual([before])
})

for (const [setting, config, queue] of [
  ['keep', { keep: 'unfinished' }, {}],
  ['deleteDone', {}, { deleteDone: true }],
] as const)
  test.each(
    [
      ['copy', false],
      ['copy', true],
      ['off', false],
      ['off', true],
    ].slice(0, byTier(4, 1)),
  )(
    `the jobs that ${setting} left to the archive stay finished and stored (archive=%s, target has one: %p)`,
    (archive, hasArchive) => {
      const rig = new ArchiveRig()
        .start()
        .create('jobs', 1, { ...ARCHIVE_COPY_CONFIG, retentionBytes: -1, ...config })
        .put(queue)
      rig.settle(rig.add(100).receive())
      rig.pass(HOUR_MS + 5 * 60_000)
      expect(rig.localStart('jobs')).toBe(100)
      rig.add(1, () => 'waiting').submit({ kind: 'alter-topic', name: 'jobs', config: { archive } })
      const location = new Location()
      location.backUp(rig)
      const target = hasArchive ? new ArchiveRig() : new QueueRig({ seed: 2 })
      const { preview, previewWarnings } = location.restore({ target, ageMs: 2 * HOUR_MS })
      const jobs = target.restart().receive()
      expect(jobs).toMatchObject([{ value: 'waiting' }])
      target.settle(jobs)
      target.pass(5 * 60_000)
      expect(target.values('jobs')).toHaveLength(101)
      const isChanged = archive === 'off' || !hasArchive
      expect(preview.changes.some((change) => change.setting === setting)).toBe(isChanged)
      expect(previewWarnings.some((one) => one.includes('will accumulate'))).toBe(isChanged)
      expect(location.warnings).toEqual(previewWarnings)
    },
  )

test('a restore previews a lower minInSyncReplicas with its effect, and leaves deleteDone on a topic without an archive', () => {
  const rig = new ArchiveRig().start().create('t', 1, ARCHIVE_COPY_CONFIG).create('jobs', 1, { minInSyncReplicas: 3 })
  const location = new Location()
  location.backUp(rig.put({ deleteDone: true }))
  const target = new QueueRig({ seed: 2 })
  const { changes, effects } = location.restore({ target }).preview
  expect(changes.filter(({ topic }) => topic === 'jobs')).toEqual([
    { topic: 'jobs', setting: 'minInSyncReplicas', from: 3, to: 1 },
  ])
  expect(effects).toMatchObject([{ code: 'fewer-replicas' }])
  expect(target.describe().settings.deleteDone).toBe(true)
})

function setAccessMode(rig: BrokerRig, mode: AccessMode | null): BrokerRig {
  if (mode !== null) rig.run(rig.broker.member.changeAccess({ kind: 'set-access', by: ADMIN_PRINCIPAL, mode }))
  return rig
}

test.each([
  { original: 'required', mode: null, isRefused: true },
  { original: 'required', mode: 'open', isRefused: false },
  { original: 'required', mode: 'required', isRefused: false },
  { original: 'open', mode: null, isRefused: false },
  { original: null, mode: null, isRefused: false },
] as const)(
  'restoring access mode $original into mode $mode is refused: $isRefused',
  ({ original, mode, isRefused }) => {
    const location = new Location()
    location.backUp(setAccessMode(new BrokerRig().start().create('t', 1), original))
    const target = setAccessMode(new BrokerRig({ seed: 2 }).start(), mode)
    const context = location.context(target)
    const manifest = target.run(openBackup(context))
    const run = new RestoreRun(context, connect(target), manifest, false)
    if (isRefused) {
      expect(() => target.run(run.prepare())).toThrow('--access open')
      // A program that calls the API may skip the first check.
      const step = { backup: manifest.id, topics: [], metadata: manifest.metadata, finish: [] }
      expect(target.run(target.broker.backups.restore(step))).toMatchObject({ why: 'keys-required' })
    } else {
      target.run(run.prepare())
      target.run(run.restore())
    }
    expect(target.broker.image.names).toEqual(isRefused ? [] : ['t'])
    expect(target.broker.image.access.mode).toBe(mode)
  },
)
