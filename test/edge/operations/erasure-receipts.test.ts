// Tests that a receipt lists everything of a key that remains, and that its dates hold. A marker is planted through every
// feature, and then searched in every file and in the response of every route that reads.

import { expect, test } from 'bun:test'
import openapi from '../../../openapi/openapi.json'
import { FEATURE_LEVELS } from '../../../src/core/cluster/metadata/index.ts'
import { clusterSnapshotRecords } from '../../../src/core/cluster/metadata/snapshot.ts'
import { OWN_ENTRIES } from '../../../src/edge/host/data-entries.ts'
import { ERASURE_PLACES } from '../../../src/edge/wire/schemas/erasure-places.ts'
import { MemoryBackupFiles } from '../../sim/cluster/backup/tool.ts'
import { textOfFiles } from '../../support/stored-text.ts'
import { DAY_MS, ErasureRig, start } from './erasure-rig.ts'

const KEY = 'ann.secret'
/** The marker, and its Base64 at each of the three alignments. */
const FORMS = [KEY, ...['', 'x', 'xx'].map((padding) => btoa(padding + KEY).slice(4, -4))]
const RECORD = { key: KEY, value: `of ${KEY}` }

type Leftover = { place: string; goneBy: number | null; message: string }

const hasMarker = (text: string): boolean => FORMS.some((form) => text.includes(form))
const putSchedule = (rig: ErasureRig, name: string, record: object = RECORD) =>
  rig.call('PUT', `schedules/${name}`, { topic: 't', cron: '0 0 29 2 *', record })

/** Names the topics, or the other entries of the data folder, whose files have the marker. */
function findInFiles(rig: ErasureRig): string[] {
  const paths = [...textOfFiles(rig.disk)].flatMap(([path, text]) => (hasMarker(text) ? [path.split('/')] : []))
  const names = paths.map(([entry, id]) => (entry === 'topics' ? rig.broker.image.topicById(id as never)!.name : entry))
  return [...new Set(names)].sort()
}

/** Lists the requests whose response has the marker. It tries every route that reads, with every resource. */
function findInResponses(rig: ErasureRig): string[] {
  const values: Record<string, string[]> = {
    topic: [...rig.broker.image.names],
    queue: ['q'],
    group: ['g'],
    partition: ['0'],
    name: ['deleted', 'replaced', 'paused'],
    schedule: ['deleted', 'replaced', 'paused'],
  }
  const expand = (path: string): string[] => {
    const [parameter, name] = /\{(\w+)\}/.exec(path) ?? []
    return parameter === undefined
      ? [path]
      : (values[name!] ?? []).flatMap((one) => expand(path.replace(parameter, one)))
  }
  const routes = Object.entries(openapi.paths).filter(([path, methods]) => path.startsWith('/v1/') && 'get' in methods)
  const paths = routes.flatMap(([path]) => (/\/(ws|watch|stream|events)$/.test(path) ? [] : expand(path.slice(4))))
  const requests = paths.flatMap((path) => {
    if (path.endsWith('/job')) return [0, 1, 2, 3].map((offset) => `${path}?record=0:${offset}`)
    return path.endsWith('/records') ? `${path}?from=earliest` : path
  })
  return requests.filter((path) => hasMarker(rig.text(path)))
}

/** Lets the days pass. The broker runs for a few minutes on each of them, and receives no record. */
function passUntil(rig: ErasureRig, atMs: number): void {
  while (rig.clock.now() + 180_000 < atMs)
    rig.restart(Math.min(DAY_MS, atMs - rig.clock.now() - 180_000)).pass(11 * 60_000)
}

function plant(rig: ErasureRig): void {
  const queue = 'topics/t/queues/q'
  const send = (more: object = {}, query = '') => rig.call('POST', `topics/t/records${query}`, [{ ...RECORD, ...more }])
  const take = () => rig.call('POST', `${queue}/receive?limit=1&wait=5s`).records[0].receipt
  rig.call('PUT', queue, { attemptsMax: 1, results: 't.results', progress: 't.progress', leaseMs: 3_600_000 })
  send({ headers: { 'job-id': `done-${KEY}` }, tags: [KEY] })
  const done = take()
  rig.call('POST', `${queue}/extend`, { receipts: [done], progress: [KEY] })
  rig.call('POST', `${queue}/ack`, { receipts: [done], values: [KEY] })
  send()
  rig.call('POST', `${queue}/nack`, { receipts: [take()], reason: `no ${KEY}`, detail: `Traceback: ${KEY}` })
  send()
  take()
  send({ headers: { 'job-id': `waiting-${KEY}` } })
  send({ scheduleId: `later-${KEY}` }, '?delay=300d')
  const { transaction } = rig.call('POST', 'transactions', {})
  // A topic with a key index takes no transaction.
  if (rig.broker.image.topicNamed('t')!.config.keyIndex !== 'on') send({}, `?transaction=${transaction}`)
  rig.call('POST', `transactions/${transaction}/abort`)
  rig.call('PUT', 'groups/g/members/m', { topics: ['t', 'g.retry'], from: 'earliest' })
  rig.call('POST', 'groups/g/members/m/poll?wait=5s')
  rig.call('POST', 'groups/g/members/m/retry', { records: [{ topic: 't', partition: 0, offset: 0 }], reason: KEY })
  for (const name of ['deleted', 'replaced', 'paused']) putSchedule(rig, name)
  rig.call('DELETE', 'schedules/deleted')
  putSchedule(rig, 'replaced', { key: 'bob', value: 1 })
  rig.call('POST', 'schedules/paused/pause')
  rig.pass(15_000)
}

test('every entry of a data folder has a row in the table of places', () => {
  expect(Object.keys(ERASURE_PLACES.dataFolder).sort()).toEqual([...OWN_ENTRIES].sort())
})

test.each([{ retentionMs: -1 }, { cleanup: 'compact' }, { cleanup: 'compact', keyIndex: 'on' }])(
  'with %j, the receipt lists each place that has the marker, and only its undated entries outlast its dates',
  (config) => {
    const rig = start(config)
    plant(rig)
    expect(findInFiles(rig)).toEqual(
      expect.arrayContaining(['__attempts', '__queues', '__schedules', 't', 't.results']),
    )
    expect(findInResponses(rig)).toContain('topics/t/queues/q/attempts')
    const leftovers: Leftover[] = rig.erase('t', KEY).leftovers
    const isListed = (name: string): boolean =>
      leftovers.some(({ place, message }) =>
        name.startsWith('__')
          ? place === 'internal-topics'
          : place === 'tombstones' && message.startsWith(name === 't' ? 'The topic' : `Topic "${name}"`),
      )
    expect(findInFiles(rig).filter((name) => !isListed(name))).toEqual([])
    const withTombstones = (path: string): boolean => /\/(records\?|batches)/.test(path) && isListed(path.split('/')[1])
    const ofSchedule = ['schedules', 'schedules/paused']
    expect(findInResponses(rig).filter((path) => !withTombstones(path))).toEqual(ofSchedule)
    expect(leftovers.filter(({ goneBy }) => goneBy === null)).toMatchObject([
      { place: 'schedules', message: expect.stringContaining('(1): paused.') },
    ])

    passUntil(rig, Math.max(...leftovers.map(({ goneBy }) => goneBy ?? 0)))
    expect([findInFiles(rig), findInResponses(rig)]).toEqual([['__schedules'], ofSchedule])
    rig.call('DELETE', 'schedules/paused')
    expect(rig.erase('t', KEY).remedies).toEqual([])
    expect([findInFiles(rig), findInResponses(rig)]).toEqual([[], []])
  },
)

test.each([
  [{}, 14],
  [{ segmentMs: 365 * DAY_MS }, 14],
  [{ deleteRetentionMs: 20 * DAY_MS }, 28],
  [{ compactionLagMs: 10 * DAY_MS }, 19],
])('with %j, the tombstone in a large idle topic is gone at its date, within %d days', (config, days) => {
  const rig = start({ cleanup: 'compact', ...config })
  const others = Array.from({ length: 500 }, (_, i) => ({ key: `user-${i}`, value: i }))
  rig.call('POST', 'topics/t/records', [...others, RECORD])
  passUntil(rig, rig.clock.now() + 2 * DAY_MS)
  const { completedAt, leftovers } = rig.erase('t', KEY)
  const { goneBy } = leftovers.find(({ place }: Leftover) => place === 'tombstones')
  expect([findInFiles(rig), goneBy <= completedAt + days * DAY_MS]).toEqual([['t'], true])
  passUntil(rig, goneBy)
  expect([findInFiles(rig), rig.values('t').length]).toEqual([[], others.length])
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

test('below its feature level, the receipt says that schedules and failure texts have not been searched', () => {
  const rig = start({}, { raisePolicy: 'hold' })
  rig.raiseLevelTo(FEATURE_LEVELS.erasureLeftovers - 1)
  putSchedule(rig, 'live')
  expect(rig.erase('t', KEY).remaining).toEqual([
    expect.stringContaining('has not searched the recurring schedules'),
    expect.stringContaining('failure texts of the erased jobs'),
  ])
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
  const rig = start({}, { raisePolicy: 'hold' })
  rig.raiseLevelTo(FEATURE_LEVELS.erasure)
  rig.pass(10)
  for (const topic of ['t', 'invoices']) {
    rig.call('PUT', `topics/${topic}`)
    rig.call('PUT', `topics/${topic}/queues/q`, { attemptsMax: 1, deadLetter: 'd' })
    rig.add(topic, topic === 't' ? 'ann1' : 'ann2').work(`${topic}/q`, 'nack')
  }
  rig.call('DELETE', 'topics/invoices')
  rig.raiseLevelTo(FEATURE_LEVELS.erasure + 1)
  rig.erase('t', 'ann')
  expect(rig.stored).toEqual(['<ann2>'])
  const { erasureLevelAt, levelRaisedAt } = rig.broker.image
  expect([...clusterSnapshotRecords(rig.broker.image)].slice(0, 2)).toMatchObject([
    { level: FEATURE_LEVELS.erasure, raisedAt: erasureLevelAt },
    { level: FEATURE_LEVELS.erasure + 1, raisedAt: levelRaisedAt },
  ])
})
