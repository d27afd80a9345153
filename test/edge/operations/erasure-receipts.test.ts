// Tests what the receipt of an erasure lists, and what a restore does with it.

import { expect, test } from 'bun:test'
import { NEWEST_FEATURE_LEVEL, OLDEST_FEATURE_LEVEL } from '../../../src/core/cluster/metadata/index.ts'
import { clusterSnapshotRecords } from '../../../src/core/cluster/metadata/snapshot.ts'
import { OWN_ENTRIES } from '../../../src/edge/host/data-entries.ts'
import { ERASURE_PLACES } from '../../../src/edge/wire/schemas/erasure-places.ts'
import { MemoryBackupFiles } from '../../sim/cluster/backup/tool.ts'
import { KEY, RECORD } from '../../support/erasure-marker.ts'
import { DAY_MS, ErasureRig, findInFiles, putSchedule, start, startOnOldFolder } from './erasure-rig.ts'

test('every entry of a data folder has a row in the table of places', () => {
  expect(Object.keys(ERASURE_PLACES.dataFolder).sort()).toEqual([...OWN_ENTRIES].sort())
})

test.each([
  [{ keyIndex: 'on', retentionMs: -1 }, 'never remove it'],
  [{ cleanup: 'compact', kafkaProducers: 'on' }, 'compactionLagMsMax'],
])('with %j, the receipt gives the condition under which the tombstone leaves', (config, text) => {
  expect(start(config).add('t', 'ann1').erase('t', 'ann').remedies).toEqual([expect.stringContaining(text)])
})

test('removes the failure texts of the erased jobs, and keeps those of other jobs in the same batch', () => {
  const rig = start()
  rig.call('PUT', 'topics/t/queues/q', { attemptsMax: 1 })
  const { records } = rig.add('t', 'ann1 bob1').call('POST', 'topics/t/queues/q/receive?limit=2&wait=1s')
  for (const { receipt, value } of records)
    rig.call('POST', 'topics/t/queues/q/nack', { receipts: [receipt], reason: 'failed', detail: value })
  rig.erase('t', 'ann')
  const { attempts } = rig.restart().call('GET', 'topics/t/queues/q/attempts')
  expect(
    attempts.map(({ offset, reason, detail }: Record<string, unknown>) => [offset, reason ?? null, detail ?? null]),
  ).toEqual([
    [1, 'failed', '<bob1>'],
    [0, null, null],
  ])
})

test('a receipt from level 14 says that schedules and failure texts have not been searched', () => {
  const rig = startOnOldFolder('level 14: an erasure beside a schedule')
  expect(rig.receipt('t').leftovers).toMatchObject([
    { message: expect.stringContaining('has not searched the recurring schedules') },
    { message: expect.stringContaining('failure texts of the erased jobs') },
  ])
})

test("the broker's own files do not make `remaining` of an ordinary receipt longer", () => {
  const rig = start()
  putSchedule(rig, 'theirs', { key: 'bob', value: 1 })
  expect(rig.erase('t', KEY)).toMatchObject({ remaining: [], leftovers: [{ place: 'internal-topics' }] })
})

test('a dry run lists the schedules of the key, and the receipt forgets their names with the fingerprints', () => {
  const rig = start()
  putSchedule(rig, 'mine')
  putSchedule(rig, 'theirs', { key: 'bob', value: 1 })
  rig.call('PUT', 'schedules/elsewhere', { topic: 'other', cron: '0 0 29 2 *', record: RECORD })
  const listed = expect.stringContaining('(1): mine.')
  expect(rig.call('POST', 'topics/t/erasures?dryRun=true', { keys: [KEY] }).warnings).toContainEqual(listed)
  expect(rig.erase('t', KEY).remedies).toEqual([listed])
  rig.restart(31 * DAY_MS).pass(10_000)
  expect(rig.receipt('t').remedies).toEqual([expect.stringContaining('(1). Delete')])
})

test('a restore leaves out the schedules of an erased key, and says so', () => {
  const [rig, files] = [start(), new MemoryBackupFiles()]
  putSchedule(rig, 'mine', { key: 'bob', value: 'an earlier definition' })
  putSchedule(rig, 'mine')
  putSchedule(rig, 'theirs')
  putSchedule(rig, 'theirs', { key: 'bob', value: 1 })
  const point = rig.backUp(files, 30 * DAY_MS)
  rig.call('DELETE', 'schedules/mine')
  rig.erase('t', KEY)
  rig.backUp(files, 30 * DAY_MS)
  const restored = new ErasureRig().start().restore(files, point)
  expect([restored.call('GET', 'schedules').schedules, findInFiles(restored)]).toMatchObject([[{ name: 'theirs' }], []])
  expect(restored.warnings).toContainEqual(expect.stringContaining('leaves out schedule "mine"'))
})

test('a restore names an erasure whose fingerprints expired before the next backup', () => {
  const [rig, files] = [start().add('t', 'ann1'), new MemoryBackupFiles()]
  const before = rig.backUp(files, 90 * DAY_MS)
  const { id } = rig.erase('t', 'ann')
  rig.restart(31 * DAY_MS).pass(10_000)
  const isNamed = (point: string): boolean =>
    new ErasureRig()
      .start()
      .restore(files, point)
      .warnings.some((text) => text.includes(`brings back the records of erasure ${id}`))
  expect([before, rig.backUp(files, 90 * DAY_MS)].map(isNamed)).toEqual([true, false])
})

test('erases the dead letters and results of a deleted topic, but not those of its successor', () => {
  const [rig, files] = [start(), new MemoryBackupFiles()]
  const settings = { attemptsMax: 1, results: 'r', deadLetter: 'd' }
  rig.call('PUT', 'topics/t/queues/q', settings)
  rig.add('t', 'ann1 bob1').work('t/q', 'ack')
  rig.add('t', 'ann2 bob2').work('t/q', 'nack')
  const point = rig.backUp(files, 30 * DAY_MS)
  rig.call('DELETE', 'topics/t')
  rig.pass(10)
  expect(rig.call('POST', 'topics/t/erasures?dryRun=true', { keys: ['ann'] }).counts.copies).toBe(1)
  rig.call('POST', 'topics/t/erasures', { keys: ['ann'] })
  rig.call('PUT', 'topics/t', { partitions: 1 })
  rig.call('PUT', 'topics/t/queues/q', settings)
  rig.add('t', 'ann3').work('t/q', 'nack')
  expect(rig.settled('t')).toMatchObject({ state: 'complete', counts: { copies: 1, results: 2 } })
  expect([rig.stored, rig.values('d').length]).toEqual([['<ann3>', '<bob1>', '<bob2>'], 2])
  rig.backUp(files, 30 * DAY_MS)
  expect(new ErasureRig().start().restore(files, point).stored).toEqual(['<bob1>', '<bob2>'])
})

test('warns if nothing matches', () => {
  const rig = start().add('t', 'ann1')
  const warningsOf = (key: string) => [
    ...rig.call('POST', 'topics/t/erasures?dryRun=true', { keys: [key] }).warnings,
    ...rig.erase('t', key).warnings,
  ]
  expect([warningsOf('Ann'), warningsOf('ann')]).toEqual([Array(2).fill(expect.stringContaining('matched')), []])
})

test('a later feature level does not make the copies from the level of erasure count as untraceable', () => {
  const rig = startOnOldFolder('level 14: a dead letter of a deleted topic')
  rig.erase('t', 'ann')
  expect(rig.stored).toEqual(['<ann2>'])
  const { levelRaises } = rig.broker.image
  expect(levelRaises.map(({ level }) => level)).toEqual([14, OLDEST_FEATURE_LEVEL, NEWEST_FEATURE_LEVEL])
  expect([...clusterSnapshotRecords(rig.broker.image)].slice(0, 3)).toMatchObject(levelRaises)
})
