// Tests the points of a backup location, reading one topic, and the preview of a restore, in virtual time.

import { expect, test } from 'bun:test'
import {
  BackupRun,
  describePoints,
  findStoredTopic,
  openBackup,
  openPoint,
  prepareRestore,
  readStoredTopic,
  RestoreRun,
  verifyAllPoints,
} from '../../../../src/core/services/backup/index.ts'
import { connectTool, createToolContext, MemoryBackupFiles } from '../../../sim/cluster/backup/tool.ts'
import { SimRandom } from '../../../sim/random.ts'
import { BrokerRig, decodeBatchRecords } from '../../../support/broker-rig.ts'
import { QueueRig } from '../queues/queue-rig.ts'

const KEEP_MS = 60_000

class HistoryRig extends QueueRig {
  files = new MemoryBackupFiles()
  readonly warnings: string[] = []
  readonly #random = new SimRandom(1, 'tool')

  get tool() {
    return createToolContext(this.files, this.clock, this.#random, this.warnings)
  }

  get newest() {
    return this.run(openBackup(this.tool))
  }

  backUp(keepMs?: number) {
    this.pass(10)
    return this.run(new BackupRun(this.tool, connect(this)).run(keepMs))
  }

  verify() {
    return this.run(verifyAllPoints(this.tool, this.newest))
  }

  readBack(topic: string, point?: string): string[] {
    const stored = this.run(findStoredTopic(this.tool, this.newest, topic, point))
    return this.run(Array.fromAsync(readStoredTopic(this.tool, stored))).flatMap(({ batch }) =>
      decodeBatchRecords(batch).map(({ value }) => value),
    )
  }

  override pass(ms: number): this {
    super.pass(ms)
    return this
  }

  seed(topic: string): this {
    this.create(topic).produce(topic, [topic])
    return this
  }

  drop(name: string): this {
    this.submit({ kind: 'delete-topic', name })
    return this
  }
}

function connect(rig: BrokerRig) {
  return connectTool((_, run) => run(rig.broker), rig.clock)
}

test('a deleted topic stays for the stored period after the next backup, however late that is', () => {
  const rig = new HistoryRig().start().seed('a')
  const first = rig.backUp(KEEP_MS)
  rig.drop('a').pass(3 * KEEP_MS)
  rig.backUp()
  expect(rig.backUp()).toMatchObject({ points: 3, droppedTopics: [] })
  expect(rig.readBack('a')).toEqual(['a'])
  expect(rig.run(describePoints(rig.tool, rig.newest)).points.map(({ deletedTopics }) => deletedTopics)).toEqual([
    ['a'],
    [],
    [],
  ])
  expect(rig.run(openPoint(rig.tool, rig.newest, Number(first.createdAt) + 1)).id).toBe(first.id)
  rig.pass(KEEP_MS)
  expect(rig.backUp()).toMatchObject({ points: 2, droppedTopics: ['a'] })
  rig.backUp(0)
  expect([...rig.files.files.keys()]).toEqual(['naru-backup.manifest'])
})

test('a backup without a history names the topic that it drops', () => {
  const rig = new HistoryRig().start().seed('a').seed('b')
  rig.backUp(0)
  rig.drop('a').backUp()
  expect(rig.warnings).toEqual([expect.stringContaining('deleted topic "a"')])
})

test('reading a topic that was created again requires a point', () => {
  const rig = new HistoryRig().start().seed('a')
  const { id } = rig.backUp()
  rig.drop('a').create('a').backUp(KEEP_MS)
  expect(() => rig.readBack('a')).toThrow(`--point ${id} for the deleted topic`)
  expect(rig.readBack('a', id)).toEqual(['a'])
})

test('reading keeps the order of a key that has moved between partitions', () => {
  const rig = new HistoryRig().start().create('t', 3)
  const values = Array.from({ length: 12 }, (_, i) => String(i))
  for (const [i, value] of values.entries()) rig.pass(5).produce('t', [{ key: 'k', value }], { partition: (2 * i) % 3 })
  rig.backUp()
  expect(rig.readBack('t')).toEqual(values)
})

test('every point is intact after each step of a run that begins, advances or ends a history', () => {
  const rig = new HistoryRig().start().seed('t0')
  rig.backUp()
  const { files } = rig
  const states: MemoryBackupFiles[] = []
  for (const method of ['put', 'remove'] as const) {
    const change = files[method].bind(files)
    files[method] = (name: string, bytes?: Uint8Array) => {
      states.push(new MemoryBackupFiles(files.files))
      return change(name, bytes!)
    }
  }
  for (const [i, keepMs] of [KEEP_MS, undefined, undefined, 0].entries())
    rig
      .drop(`t${i}`)
      .seed(`t${i + 1}`)
      .pass(KEEP_MS)
      .backUp(keepMs)
  expect(states.length).toBeGreaterThan(20)
  for (rig.files of states) {
    expect(rig.verify().damaged).toEqual([])
    rig.backUp()
    expect(rig.verify().damaged).toEqual([])
  }
})

test.each(['corrupt', 'missing'])(
  'any %s file is reported, and the next run deletes no data because of it',
  (damage) => {
    const rig = new HistoryRig().start().seed('a')
    rig.backUp(KEEP_MS)
    rig.drop('a').seed('b').backUp()
    const intact = rig.files.files
    for (const [name, bytes] of intact) {
      rig.files = new MemoryBackupFiles(intact)
      if (damage === 'missing') rig.files.files.delete(name)
      else rig.files.files.set(name, bytes.with(20, bytes[20] ^ 1))
      expect(rig.verify().damaged).toEqual([expect.stringContaining(`${name} is ${damage}`)])
      expect(rig.backUp().points).toBe(3)
      expect(
        [...intact.keys()].filter((one) => one !== name && !one.startsWith('manifests/') && !rig.files.files.has(one)),
      ).toEqual([])
    }
  },
)

test('points share the files with the idempotency keys of deleted jobs', () => {
  const rig = new HistoryRig().start().create('jobs').put({ deleteDone: true })
  rig.produce('jobs', [{ value: 'a', idempotencyKey: 'a' }])
  rig.settle(rig.receive())
  rig.pass(KEEP_MS).backUp(KEEP_MS)
  expect(rig.newest.partitions.find(({ startOffset }) => startOffset === 1)!.files).toHaveLength(1)
  expect(rig.backUp().copiedBytes).toBe(0)
})

test('the time of a backup survives a snapshot, and a restore previews the expired records and inherits that time', () => {
  const rig = new HistoryRig({ metadataSnapshotBytes: 1 }).start().seed('a').create('short')
  rig.produce(
    'short',
    ['x', 'y'].map((value) => ({ value, ttlMs: KEEP_MS })),
  )
  expect(rig.broker.image.backedUpAt).toBeNull()
  rig.backUp()
  const { createdAt } = rig.backUp()
  expect(rig.pass(KEEP_MS).restart().broker.image.backedUpAt).toBe(Number(createdAt))
  const target = new BrokerRig({ seed: 2 }).start()
  target.pass(KEEP_MS)
  const run = new RestoreRun(rig.tool, connect(target), rig.newest, false)
  expect(target.run(run.prepare())).toMatchObject({ records: 1, expiring: [{ topic: 'short', records: 2 }] })
  expect(target.broker.image.topicCount).toBe(0)
  target.run(run.restore())
  expect(target.broker.image.backedUpAt).toBe(Number(createdAt))
})

test('each point stores only the new idempotency keys of deleted jobs, and restores all of them', () => {
  const rig = new HistoryRig().start().create('t')
  const jobs = Array.from({ length: 40 }, (_, i) => ({ value: 'job', idempotencyKey: `${i}` }))
  const sizes = [10, 20, 30, 40].map((end) => {
    rig.produce('t', jobs.slice(end - 10, end))
    rig.run(rig.broker.trim('t', 0, end))
    return rig.backUp(KEEP_MS).copiedBytes
  })
  expect(new Set(sizes).size).toBe(1)
  rig.files.files.delete([...rig.files.files.keys()].filter((name) => name.startsWith('batches/'))[2])
  expect(rig.backUp().copiedBytes).toBe(2 * sizes[0])
  rig.restart().backUp()
  const target = new BrokerRig({ seed: 2 }).start()
  target.run(target.run(prepareRestore(rig.tool, connect(target), {})).run.restore())
  expect(target.produce('t', [...jobs, { value: 'new', idempotencyKey: 'new' }]).refusal).toBeNull()
  expect(target.values('t')).toEqual(['new'])
})

test('a point does not share the idempotency keys of a log that was rolled back', () => {
  // Brokers with the same seed have the same ids and epochs, like a data folder and an older copy of it.
  const [lost, rig] = ['lost', 'current'].map((value, i) => {
    const one = new HistoryRig()
      .start()
      .create('t')
      .pass(i * 10_000)
    one.produce('t', [{ value, idempotencyKey: value }])
    one.run(one.broker.trim('t', 0, 1))
    return one
  })
  lost.run(new BackupRun(rig.tool, connect(lost)).run())
  rig.backUp()
  const target = new BrokerRig({ seed: 2 }).start()
  target.run(target.run(prepareRestore(rig.tool, connect(target), {})).run.restore())
  for (const value of ['lost', 'current']) target.produce('t', [{ value, idempotencyKey: value }])
  expect(target.values('t')).toEqual(['lost'])
})

test.each([KEEP_MS, 0])(
  'after the next backup, an interrupted restore continues its point if that is kept (%d ms)',
  (keepMs) => {
    const rig = new HistoryRig().start().seed('a')
    const { id } = rig.backUp(keepMs)
    const target = new BrokerRig({ seed: 2 }).start()
    const restore = (cluster = connect(target), options = {}) =>
      target.run(target.run(prepareRestore(rig.tool, cluster, options)).run.restore())
    expect(() => restore({ ...connect(target), append: () => Promise.reject(new Error('cut off')) })).toThrow('cut off')
    const later = rig.seed('b').backUp()
    if (keepMs === 0) return expect(restore).toThrow('has dropped that point')
    expect(() => restore(undefined, { point: later.id })).toThrow(`Pass --point ${id}`)
    expect([restore().id, target.values('a')]).toEqual([id, ['a']])
  },
)
