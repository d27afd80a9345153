// The rule: the built-in retention never deletes an unfinished job or a live key, and a retention that a user states does.

import { describe, expect, spyOn, test } from 'bun:test'
import type { TopicDefaults } from '../../../src/core/cluster/metadata/index.ts'
import { HeldJobs } from '../../../src/core/storage/log/compact/held-jobs.ts'
import { MemoryBackupFiles } from '../../sim/cluster/backup/tool.ts'
import { withInjectedBug } from '../../sim/injected-bugs.ts'
import { DAY_MS } from './erasure-rig.ts'
import { KeepingRig } from './keeping-rig.ts'

const QUEUE = 'topics/t/queues/q'
const LARGE = 'x'.repeat(30_000)

function start(config: object = {}, settings?: ConstructorParameters<typeof KeepingRig>[0]): KeepingRig {
  const rig = new KeepingRig(settings).start()
  rig.call('PUT', 'topics/t', { partitions: 1, config })
  return rig
}

const dieIf = (name: string) => (value: string) => (value === name ? 'dead' : 'ack')
const deleteKey = (rig: KeepingRig, key: string) => rig.call('POST', 'topics/t/records', [{ key, tombstone: true }])

describe('a ledger of everything that was created without options', () => {
  const TOPICS = {
    plain: {},
    compacted: { cleanup: 'compact' },
    both: { cleanup: 'both' },
    indexed: { keyIndex: 'on' },
    indexedLog: { keyIndex: 'on', cleanup: 'delete' },
    guarded: { protected: 'data' },
    guardedKeys: { protected: 'data', keyIndex: 'on' },
  }
  const QUEUES = [...Object.keys(TOPICS), 'auto', 'single'].map((topic) => ({
    topic,
    path: topic === 'single' ? 'queues/single' : `topics/${topic}/queues/q`,
  }))
  const FATES = { done1: 'ack', dead1: 'dead', retried1: 'retry', running1: null } as const

  function fill(rig: KeepingRig): void {
    for (const [topic, config] of Object.entries(TOPICS)) rig.call('PUT', `topics/${topic}`, { config })
    for (const { topic, path } of QUEUES) {
      rig.call('PUT', path, {})
      rig.add(topic, Object.keys(FATES).join(' '))
      rig.serveQueue(path, (value) => FATES[value as keyof typeof FATES])
      // Each of these replaces an unfinished job.
      rig.add(topic, 'dead2 retried2 running2 waiting1 waiting2')
      rig.add(`${topic}?delay=30d`, 'delayed1')
    }
    rig.call('PUT', 'topics/store', { config: { keyIndex: 'on' } })
    rig.add('store', 'quiet1 replaced1 replaced2 deleted1').call('DELETE', 'topics/store/keys/deleted')
    rig.call('PUT', 'schedules/yearly', { topic: 'other', cron: '0 0 29 2 *', record: { value: 1 } })
  }

  function check(rig: KeepingRig): void {
    for (const { topic, path } of QUEUES) {
      const { dead, lost } = rig.call('GET', path)
      rig.call('POST', `${path}/redrive`, {})
      const jobs = [...rig.serveQueue(path), ...rig.serveQueue(path)].sort().join(' ')
      expect({ topic, dead, lost, jobs }).toEqual({
        topic,
        dead: 1,
        lost: 0,
        jobs: 'dead1 dead2 delayed1 retried1 retried2 running1 running2 waiting1 waiting2',
      })
    }
    expect(rig.values('store')).toEqual(['quiet1', 'replaced2'])
    expect(['quiet', 'replaced', 'deleted'].map((key) => rig.key('store', key))).toEqual(['quiet1', 'replaced2', null])
    expect([rig.key('indexed', 'done'), rig.key('guardedKeys', 'done')]).toEqual(['done1', 'done1'])
    expect(rig.http('GET', 'schedules/yearly').ok).toBe(true)
    expect(rig.halts).toEqual([])
  }

  const passYear = (rig: KeepingRig): KeepingRig => rig.skip(9).skip(180).skip(180)

  test.each(['new', 'upgraded', 'restored', 'restored from before the upgrade'])('keeps %s data for a year', (kind) => {
    let rig = new KeepingRig(kind.includes('upgrade') ? { raisePolicy: 'hold' } : {}).start()
    fill(rig)
    if (kind === 'upgraded') rig.call('POST', 'cluster/upgrade', {})
    if (kind.startsWith('restored')) {
      const files = new MemoryBackupFiles()
      const point = rig.backUp(files)
      rig = new KeepingRig().start().skip(9).restore(files, point)
    }
    check(passYear(rig))
  })

  test('fails if retention ignores the queues', () => {
    const rig = new KeepingRig().start()
    fill(rig)
    expect(() => withInjectedBug('expire-held-jobs', () => check(passYear(rig)))).toThrow()
  })
})

describe('keep=queues', () => {
  test.each([
    [{}, 'queues', 'delete'],
    [{ retentionMs: -1 }, 'queues', 'delete'],
    [{ retentionBytes: 1e9 }, 'queues', 'delete'],
    [{ retentionMs: 7 * DAY_MS }, 'recent', 'delete'],
    [{ archive: 'copy', archiveRetentionMs: DAY_MS }, 'recent', 'delete'],
    [{ cleanup: 'compact', retentionMs: DAY_MS }, 'queues', 'compact'],
    [{ cleanup: 'compact', compactionLagMsMax: DAY_MS }, 'recent', 'compact'],
    [{ keyIndex: 'on' }, 'queues', 'keys'],
    [{ keyIndex: 'on', protected: 'data' }, 'queues', 'keys'],
    [{ keyIndex: 'on', retentionMs: DAY_MS }, 'recent', 'delete'],
    [{ keyIndex: 'on', retentionMs: DAY_MS, cleanup: 'keys', keep: 'queues' }, 'queues', 'keys'],
  ])('a topic with %j has keep=%s and cleanup=%s', (config, keep, cleanup) => {
    expect(start(config).call('GET', 'topics/t').config).toMatchObject({
      keep: { value: keep },
      cleanup: { value: cleanup },
    })
  })

  describe.each([{}, { keyIndex: 'on' }, { keyIndex: 'on', protected: 'data' }, { cleanup: 'both' }])(
    'with %j',
    (config) => {
      test.each([7 * DAY_MS, 30 * DAY_MS, -1])('a change to retentionMs=%i deletes no job or key', (retentionMs) => {
        const rig = start(config)
        rig.call('PUT', QUEUE, {})
        rig.add('t', 'a1').serveQueue(QUEUE)
        const before = rig.add('t', 'b1').skip(40).values('t')
        expect(before).toEqual(expect.arrayContaining('keyIndex' in config ? ['a1', 'b1'] : ['b1']))
        const { effects = [] } = rig.call('PATCH', 'topics/t?dryRun=true', { config: { retentionMs } })
        expect(effects.filter(({ kind }: { kind: string }) => kind === 'deletes')).toEqual([])
        rig.call('PATCH', 'topics/t', { config: { retentionMs } })
        expect(rig.skip(40).values('t')).toEqual(before)
      })
    },
  )

  test.each([
    [{ archive: 'copy', archiveRetentionMs: 30 * DAY_MS }, 'queues (topic)'],
    [{ retentionMs: 30 * DAY_MS, keep: 'recent' }, 'recent (topic)'],
    [{ retentionMs: DAY_MS }, 'recent (default)'],
    [{ cleanup: 'compact', compactionLagMsMax: DAY_MS }, 'recent (default)'],
    [{ segmentMs: 1_000 }, 'queues (default)'],
  ])('a change to %j results in keep=%s', (config, keep) => {
    const rig = start()
    rig.call('PATCH', 'topics/t', { config })
    expect(rig.setting('t', 'keep')).toBe(keep)
  })

  test('says what a shorter retention deletes, and what it spares once that is stored', () => {
    const rig = start({ keyIndex: 'on' }).add('t', 'a1')
    rig.call('PUT', QUEUE, {})
    const shorten = (): string =>
      JSON.stringify(rig.call('PATCH', 'topics/t?dryRun=true', { config: { retentionMs: 1_000 } }))
    expect(shorten()).toMatch(/keep=queues.*set cleanup=keys/)
    rig.call('PATCH', 'topics/t', { config: { retentionMs: 30 * DAY_MS } })
    expect(shorten()).toContain('set cleanup=delete')
    expect(shorten()).toContain('set keep=recent')
    rig.call('PATCH', 'topics/t', { config: { keep: null, cleanup: null } })
    expect([rig.setting('t', 'keep'), rig.setting('t', 'cleanup')]).toEqual(['recent (default)', 'delete (default)'])
  })

  test('lets the messages of an SQS queue expire, even without a stated retention', () => {
    const rig = new KeepingRig().start()
    rig.sqs('CreateQueue', { QueueName: 't' })
    rig.call('PATCH', 'topics/t', { config: { retentionMs: null } })
    expect(rig.setting('t', 'keep')).toStartWith('recent')
  })

  test('holds nothing for a group, or after the last queue is deleted', () => {
    const rig = start().add('t', 'a1')
    rig.call('PUT', QUEUE, {})
    const offsets = [{ topicId: rig.broker.image.topicNamed('t')!.id, partition: 0, nextOffset: 0 }]
    rig.run(rig.broker.groups.commit({ group: 'g', member: null, generation: null, offsets }))
    expect(rig.skip(8).values('t')).toEqual(['a1'])
    rig.call('DELETE', QUEUE)
    rig.pass(30_000)
    expect(rig.values('t')).toEqual([])
  })

  test('names an abandoned queue before its jobs are due, and in the error that stops its producers', () => {
    const rig = start({ overdueBytesMax: 65_536 })
    rig.call('PUT', QUEUE, {})
    rig.add('t', 'a1').serveQueue(QUEUE, () => 'dead')
    rig.call('PUT', 'topics/t/queues/forgotten', { from: 'latest' })
    rig.add('t', 'b1 c1 d1', { value: `<${LARGE}>` }).serveQueue(QUEUE)
    expect(rig.skip(6).risks).toEqual(['work-at-risk forgotten'])
    const write = () => rig.http('POST', 'topics/t/records', [{ value: 1 }])
    expect(write().ok).toBe(true)
    rig.skip(2).pass(60_000)
    expect(write()).toMatchObject({ code: 'work-overdue', detail: expect.stringContaining('queue "forgotten"') })
    rig.call('DELETE', 'topics/t/queues/forgotten')
    rig.pass(10_000)
    expect(write().ok).toBe(true)
  })

  test.each([{}, { retentionMs: -1 }, { cleanup: 'both', retentionMs: -1 }])(
    'bounds a compacted topic with %j whose queue is abandoned',
    (config) => {
      const rig = start({ cleanup: 'compact', ...config, overdueBytesMax: 65_536 })
      rig.call('PUT', 'topics/t/queues/forgotten', {})
      rig.add('t', 'a1 a2 a3 a4 b1', { value: `<${LARGE}>` })
      const write = () => rig.http('POST', 'topics/t/records', [{ key: 'a', value: 1 }])
      expect([rig.skip(6).risks, write().ok]).toEqual([['work-at-risk forgotten'], true])
      rig.skip(2).pass(60_000)
      expect(write()).toMatchObject({ code: 'work-overdue', detail: expect.stringContaining('queue "forgotten"') })
      rig.call('DELETE', 'topics/t/queues/forgotten')
      rig.pass(10_000)
      expect(write().ok).toBe(true)
      expect(rig.skip(30).records('t')[0].length).toBeLessThan(4)
    },
  )

  test.each(['t', 't?ttl=1h'])('refuses no write after a long downtime if the records in %s are no jobs', (path) => {
    const rig = start({ overdueBytesMax: 65_536 })
    rig.call('PUT', QUEUE, path === 't' ? { tags: ['mine'] } : {})
    rig.add(path, 'a1 b1 c1 d1', { value: `<${LARGE}>` }).restart(30 * DAY_MS)
    for (let i = 0; i < 40; i++) rig.add(path, 'e1').pass(5_000)
    expect(rig.values('t').length).toBe(40)
  })

  test.each(['a deleted last queue', 'a group that has read once'])(
    'keeps the disk use flat for a year after %s',
    (kind) => {
      const rig = start({ overdueBytesMax: 65_536 }).add('t', 'a1')
      rig.call('PUT', QUEUE, {})
      const offsets = [{ topicId: rig.broker.image.topicNamed('t')!.id, partition: 0, nextOffset: 0 }]
      const hasQueue = kind.includes('group')
      if (hasQueue) rig.run(rig.broker.groups.commit({ group: 'g', member: null, generation: null, offsets }))
      else rig.call('DELETE', QUEUE)
      for (let week = 0; week < 53; week++) {
        rig.add('t', 'a2 b2 c2', { value: `<${LARGE}>` })
        if (hasQueue) rig.serveQueue(QUEUE)
        rig.skip(7.1).pass(60_000)
        expect(rig.broker.route(offsets[0].topicId)!.replica(0)!.bytes).toBeLessThan(LARGE.length)
      }
    },
  )

  test('moves an idle queue past the records that lack its tags', () => {
    const rig = start()
    rig.call('PUT', QUEUE, { tags: ['mine'] })
    rig
      .add('t', 'a1')
      .add('t', 'b1', { tags: ['mine'] })
      .add('t', 'c1')
    rig.skip(8).pass(90_000)
    expect(rig.values('t')).toEqual(['b1'])
  })

  test.each([
    {},
    { cleanup: 'compact' },
    { cleanup: 'both' },
    { keyIndex: 'on' },
    { keyIndex: 'on', cleanup: 'delete' },
  ])('keeps the disk use of %j flat for a year with a few dead jobs', (config) => {
    const rig = start({ ...config, overdueBytesMax: 200_000 })
    rig.call('PUT', QUEUE, {})
    const counts: number[] = []
    for (let round = 0; round < 26; round++) {
      if (round % 10 === 0) rig.add('t', 'a1')
      rig.add('t', 'a2 b2', { value: `<${LARGE}>` }).serveQueue(QUEUE, dieIf('a1'))
      counts.push(rig.skip(14).values('t').length)
    }
    expect(Math.max(...counts)).toBeLessThanOrEqual(3 + 4)
    expect(rig.call('GET', QUEUE)).toMatchObject({ dead: 3, lost: 0 })
    expect(rig.risks).toEqual([])
  })

  describe.each([{ cleanup: 'compact' }, { cleanup: 'both' }, { keyIndex: 'on' }])('with %j', (config) => {
    function holdDeletedKey(): KeepingRig {
      const rig = start(config)
      rig.call('PUT', QUEUE, {})
      rig.add('t', 'a1 a2 b1 b2').serveQueue(QUEUE, dieIf('a1'))
      deleteKey(rig, 'a')
      deleteKey(rig, 'b')
      for (const { receipt } of rig.call('POST', `${QUEUE}/receive?limit=9`).records)
        rig.call('POST', `${QUEUE}/ack`, { receipts: [receipt] })
      return rig.skip(9).skip(2).skip(2)
    }

    test('keeps the tombstone of a key for as long as its older job is unfinished', () => {
      const rig = holdDeletedKey()
      expect(rig.values('t')).toEqual(['a1', ''])
      rig.call('DELETE', QUEUE)
      expect(rig.skip(2).values('t')).not.toContain('a1')
      expect(rig.skip(2).values('t')).toEqual([])
    })

    test('shows a compaction that removes that tombstone', () => {
      using _ = spyOn(HeldJobs.prototype, 'mayHaveKeyOf').mockReturnValue(false)
      expect(holdDeletedKey().values('t')).toEqual(['a1'])
    })
  })
})

describe('cleanup=keys', () => {
  test('removes everything but the live values once retention would', () => {
    const rig = start({ keyIndex: 'on' }).add('t', 'a1 b1 b2 c1 d1 e1')
    rig.add('t?ttl=1h', 'c2').add('t?ttl=20d', 'd2')
    rig.call('POST', 'topics/t/records', [{ value: '<keyless>' }])
    deleteKey(rig, 'e')
    expect(rig.skip(6).values('t')).toEqual(expect.arrayContaining(['b1', 'keyless']))
    expect(rig.skip(3).skip(2).values('t')).toEqual(['a1', 'b2', 'd2'])
    expect(rig.http('PUT', 'topics/t/keys/a', 1, { 'if-none-match': '*' }).code).toBe('precondition-failed')
    rig.skip(10).skip(2)
    expect(['a', 'b', 'c', 'd', 'e'].map((key) => rig.key('t', key))).toEqual(['a1', 'b2', null, null, null])
    expect(rig.broker.route(rig.broker.image.topicNamed('t')!.id)!.replica(0)!.bytes).toBeLessThan(1_000)
  })

  test('does not apply to results, unless their topic already had keys', () => {
    const rig = start()
    for (const name of ['empty', 'store']) rig.call('PUT', `topics/${name}`, { config: { keyIndex: 'on' } })
    rig.add('store', 'a1')
    const cleanups = ['new', 'empty', 'store'].map((results) => {
      rig.call('PUT', `topics/t/queues/${results}`, { results })
      return rig.setting(results, 'cleanup')
    })
    expect(cleanups).toEqual(['delete (default)', 'delete (default)', 'keys (default)'])
  })
})

describe('the defaults of a broker', () => {
  test.each(['lone', 'hold'] as const)('stay with a topic that has stored them (%s)', (raisePolicy) => {
    const topicDefaults: TopicDefaults = { partitions: 1, replicationFactor: 1, config: { retentionMs: -1 } }
    const rig = start({}, { topicDefaults, raisePolicy }).add('t', 'a1')
    rig.call('POST', 'cluster/upgrade', {})
    topicDefaults.config = { segmentMs: 1_000 }
    expect(rig.skip(9).values('t')).toEqual(['a1'])
    expect([rig.setting('t', 'retentionMs'), rig.setting('t', 'segmentMs')]).toEqual([
      '-1 (broker)',
      `${DAY_MS} (default)`,
    ])
  })
})

describe('the upgrade', () => {
  test('lists its changes, and leaves results and a topic that has lost jobs as they were', () => {
    const rig = start({}, { raisePolicy: 'hold' })
    rig.call('PUT', 'topics/lossy/queues/q', {})
    rig.add('lossy', 'a1').skip(8)
    rig.call('PUT', QUEUE, { results: 'results', order: 'key', merge: true, mergeKeepsLast: false })
    rig.call('PUT', 'queues/single', { merge: true, mergeKeepsLast: false })
    rig.call('PUT', 'topics/store', { config: { keyIndex: 'on' } })
    for (const config of [{ keep: 'queues' }, { cleanup: 'keys' }])
      expect(rig.http('PATCH', 'topics/store', { config }).detail).toMatch(
        /Set \w+=\S+ meanwhile, or run naru cluster upgrade/,
      )
    const { changes, warnings } = rig.call('POST', 'cluster/upgrade', { dryRun: true })
    expect(warnings).toEqual([expect.stringContaining('topic "lossy" keeps'), expect.stringContaining('tickets=any')])
    expect(changes).toEqual([
      { topic: 'store', setting: 'cleanup', from: 'delete', to: 'keys' },
      { topic: 't', queue: 'q', setting: 'keep', from: 'recent', to: 'queues' },
      { topic: 't', queue: 'q', setting: 'mergeKeepsLast', from: 'false', to: 'true' },
    ])
    const [target, files] = [new KeepingRig().start(), new MemoryBackupFiles()]
    const { preview } = target.prepareRestore(files, rig.backUp(files))
    expect(new Set(preview.changes)).toEqual(new Set(changes))
    for (const text of ['topic "lossy" keeps', 'tickets=any', 'cleanup=keys', 'keep=queues instead', 'mergeKeepsLast'])
      expect(target.warnings.join()).toContain(text)
    expect(rig.setting('t', 'keep')).toBe('recent (default)')
    rig.call('POST', 'cluster/upgrade', {})
    expect([rig.setting('t', 'keep'), rig.setting('lossy', 'keep')]).toEqual(['queues (default)', 'recent (topic)'])
    expect([rig.setting('store', 'cleanup'), rig.setting('results', 'cleanup')]).toEqual([
      'keys (default)',
      'delete (default)',
    ])
    expect([QUEUE, 'queues/single'].map((path) => rig.call('GET', path).mergeKeepsLast === true)).toEqual([true, false])
    expect(rig.complaints).toContain('jobs-not-kept')
    // An export has the value, and an older manifest without it leaves it alone.
    const { isChange } = rig.planManifest('lossy', ([topic, ...others]) => {
      expect(topic.settings['config']).toEqual({ keep: 'recent' })
      return [{ ...topic, settings: { ...topic.settings, config: {} } }, ...others]
    })
    expect(isChange).toBe(false)
  })
})

describe.each(['an upgrade', 'a restore'])('older data after %s', (kind) => {
  function adopt(rig: KeepingRig): KeepingRig {
    const files = new MemoryBackupFiles()
    if (kind === 'a restore') return new KeepingRig().start().restore(files, rig.backUp(files))
    rig.call('POST', 'cluster/upgrade', {})
    return rig
  }

  test('lets the results of a deleted queue expire', () => {
    const rig = start({}, { raisePolicy: 'hold' })
    rig.call('PUT', QUEUE, { results: 'results' })
    rig.add('t', 'a1', { idempotencyKey: 'a' }).work('t/q', 'ack')
    rig.call('DELETE', QUEUE)
    const adopted = adopt(rig)
    expect(adopted.values('results').length).toBe(1)
    expect(adopted.skip(9).skip(2).values('results')).toEqual([])
  })

  test('refuses a push queue with tags beside one that has never stated them', () => {
    const [rig, push] = [start({}, { raisePolicy: 'hold' }), { url: 'https://example.com/hook' }]
    rig.call('PUT', QUEUE, { push })
    const reply = adopt(rig).http('PUT', 'topics/t/queues/tagged', { push, tags: ['x'] })
    expect(reply).toMatchObject({ ok: false, detail: expect.stringContaining('tags') })
  })

  test('runs the last value of a merged key in a queue with two names', () => {
    const rig = start({}, { raisePolicy: 'hold' })
    rig.call('PUT', QUEUE, { order: 'key', merge: true, mergeKeepsLast: false })
    rig.call('PUT', 'topics/t/queues/plain', {})
    rig.call('PUT', 'queues/single', { merge: true, mergeKeepsLast: false })
    const adopted = adopt(rig)
    const paths = [QUEUE, 'topics/t/queues/plain', 'queues/single']
    expect(paths.map((path) => adopted.call('GET', path).mergeKeepsLast === true)).toEqual([true, false, false])
  })
})

describe('a restore', () => {
  test.each(['lone', 'hold'] as const)('with --keep-expired leaves an SQS queue changeable (%s)', (raisePolicy) => {
    const [source, files] = [new KeepingRig({ raisePolicy }).start(), new MemoryBackupFiles()]
    source.sqs('CreateQueue', { QueueName: 't' })
    const rig = new KeepingRig().start().restore(files, source.backUp(files), { keepExpired: true })
    expect(rig.setting('t', 'keep')).toStartWith('recent')
    expect(rig.http('PATCH', 'topics/t', { config: { segmentMs: DAY_MS } }).ok).toBe(true)
  })

  test('leaves a mergeKeepsLast that was turned off after the upgrade', () => {
    const [rig, files] = [start(), new MemoryBackupFiles()]
    rig.call('PUT', QUEUE, { order: 'key', merge: true, mergeKeepsLast: false })
    expect(new KeepingRig().start().restore(files, rig.backUp(files)).call('GET', QUEUE).mergeKeepsLast).not.toBe(true)
  })

  test('does not count the time since its point toward the age of records, but toward their TTL', () => {
    const files = new MemoryBackupFiles()
    const source = start().add('t', 'a1').add('t?ttl=5d', 'b1').skip(2)
    const rig = new KeepingRig().start().skip(11).restore(files, source.backUp(files))
    expect(rig.warnings).toEqual([])
    expect(rig.skip(4).call('GET', 'topics/t/records?from=earliest').records).toMatchObject([{ value: '<a1>' }])
    const second = new MemoryBackupFiles()
    const again = new KeepingRig().start().skip(30).restore(second, rig.backUp(second))
    expect(again.skip(0.5).values('t')).toContain('a1')
    expect([rig.skip(2).values('t'), again.skip(2).values('t')]).toEqual([[], []])
  })
})

test('a tombstone inherits its tags after a restart, from a batch in which compaction has left gaps', () => {
  const rig = start({ keyIndex: 'on', cleanup: 'compact' })
  const records = ['a', 'b', 'c', 'd'].map((key) => ({ key, value: `<${key}1>`, tags: [`of-${key}`] }))
  rig.call('POST', 'topics/t/records', records)
  expect(rig.add('t', 'a2').skip(2).skip(2).values('t')).toEqual(['b1', 'c1', 'd1', 'a2'])
  const tombstones = ['b', 'c', 'd'].map((key) => ({ key, tombstone: true }))
  rig.restart(0).call('POST', 'topics/t/records', tombstones)
  expect(rig.call('GET', 'topics/t/records?from=earliest').records.slice(-3)).toMatchObject(
    tombstones.map((one) => ({ ...one, tags: [`of-${one.key}`] })),
  )
})

test('a delayed tombstone inherits the tags of its key', () => {
  const rig = start({ keyIndex: 'on' })
  rig.call('POST', 'topics/t/records', [{ key: 'a', value: 1, tags: ['red'] }])
  rig.call('POST', 'topics/t/records', [{ key: 'a', tombstone: true, delayMs: 1_000 }])
  rig.pass(2_000)
  expect(rig.call('GET', 'topics/t/records?from=earliest&tags=red').records.at(-1)).toMatchObject({ tombstone: true })
})

test.each([
  [{ retentionBytes: 1_000_000 }, 'set retentionBytes=-1.', { retentionBytes: -1 }],
  [
    { retentionBytes: 1_000_000, retentionMs: DAY_MS },
    'set cleanup=keys and retentionBytes=-1.',
    { cleanup: 'keys', retentionBytes: -1 },
  ],
])('the note that keys expire under %j says to %s', (limits, remedy, remedied) => {
  const rig = new KeepingRig().start()
  const plan = (config: object): string =>
    JSON.stringify(rig.call('PUT', 'topics/t?dryRun=true', { config: { keyIndex: 'on', ...limits, ...config } }))
  expect(plan({})).toContain(`To keep every key, ${remedy}`)
  expect(plan(remedied)).not.toContain('keys-expire')
})
