// Tests recovery from the loss of all brokers: a new cluster restores the archived data and takes over the archive.

import { expect, test } from 'bun:test'
import { ADMIN_PRINCIPAL, resolveTopicConfig } from '../../../../src/core/cluster/metadata/index.ts'
import type { RestoreProgress } from '../../../../src/core/services/archive/index.ts'
import { ArchiveError } from '../../../../src/core/foundation/ports/index.ts'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { SKIPS_REPETITIONS } from '../../../support/repetitions.ts'
import { ArchiveRig, ARCHIVE_COPY_CONFIG, HOUR_MS, RECORDS_PER_SEGMENT } from './archive-rig.ts'

test('an empty cluster restores topic names, ids, records and group offsets from the archive and continues archiving', () => {
  const { rig: lost, values, end } = createLostCluster()
  const { id } = lost.broker.image.topicNamed('t')!
  const rig = new ArchiveRig(lost.archive).start()
  expect(restore(rig, false)).toMatchObject({ state: 'refused', why: 'still-written' })
  expect(restore(rig)).toMatchObject({ state: 'done', topics: 1, emptyTopics: 1, groups: 2, unknownObjects: 0 })
  expect(rig.broker.image.topicNamed('t')!.id).toBe(id)
  expect(rig.broker.image.topicNamed('plain')!.id).not.toBe(lost.broker.image.topicNamed('plain')!.id)
  expect(rig.values('t')).toEqual(values.slice(0, end))
  expect(committedOffsetOf(rig, 'behind')).toBe(5)
  expect(committedOffsetOf(rig, 'ahead')).toBe(end)
  const more = rig.fillSegments('t', 3, end)
  rig.pass(2 * 60_000)
  rig.restart()
  rig.pass(60_000)
  expect(rig.localStart('t')).toBeGreaterThan(end)
  expect(rig.values('t')).toEqual([...values.slice(0, end), ...more])
  expect(restore(rig)).toMatchObject({ state: 'refused', why: 'is-ours' })
  expect(rig.complaints).toEqual([])
})

test('a restore omits records below the log start offset even if they share an archived object with retained records', () => {
  const { rig: lost, values, end } = createLostCluster()
  lost.run(lost.broker.trim('t', 0, 3))
  lost.pass(2 * 60_000)
  const rig = new ArchiveRig(lost.archive).start()
  expect(restore(rig)).toMatchObject({ state: 'done' })
  expect(rig.values('t')).toEqual(values.slice(3, end))
})

test('rejects a restore if the cluster already has topics or the archive is empty', () => {
  const { rig: lost } = createLostCluster()
  const rig = new ArchiveRig(lost.archive).start().create('t', 1, {})
  expect(restore(rig)).toMatchObject({ state: 'refused', why: 'not-empty' })
  expect(restore(new ArchiveRig().start())).toMatchObject({ state: 'refused', why: 'nothing-archived' })
})

test('rejects a restore if a metadata object in the archive is malformed', () => {
  const { rig: lost } = createLostCluster()
  const put = (name: string, text: string): ArchiveRig => {
    const rig = new ArchiveRig(lost.archive).start()
    rig.archive.objects.set(name, new TextEncoder().encode(text))
    return rig
  }
  const groups = [...lost.archive.objects.keys()].find((name) => name.startsWith('groups/'))!
  for (const [name, text] of [
    ['cluster', 'what\nend\n'],
    ['cluster', 'cut'],
    ['seen', 'long ago'],
    [groups, '{"group":7}\nend\n'],
  ] as const) {
    expect(restore(put(name, text)), name).toMatchObject({ state: 'refused', why: 'damaged' })
  }
})

test('a restore detects a flipped bit in topic metadata, group offsets or start offsets, even if the text still parses', () => {
  const { rig: lost } = createLostCluster()
  lost.run(lost.broker.trim('t', 0, 3))
  lost.pass(2 * 60_000)
  for (const member of ['"partitionCount":', '"nextOffset":', '"startOffset":']) {
    const [name, good] = [...lost.archive.objects].find(([, bytes]) => Buffer.from(bytes).includes(member))!
    const flipped = Buffer.from(good)
    flipped[flipped.indexOf(member) + member.length] ^= 2
    const rig = new ArchiveRig(lost.archive).start()
    rig.archive.objects.set(name, flipped)
    expect(restore(rig), name).toMatchObject({
      state: 'refused',
      why: 'damaged',
      detail: expect.stringContaining(name),
    })
    rig.archive.objects.set(name, good)
  }
})

test('restores metadata objects that were written without checksums', () => {
  const { rig: lost, values, end } = createLostCluster()
  for (const [name, bytes] of lost.archive.objects) {
    if (name !== 'cluster' && !name.startsWith('groups/')) continue
    lost.archive.objects.set(
      name,
      Buffer.from(
        Buffer.from(bytes)
          .toString()
          .replace(/end \w{8}\n$/, 'end\n'),
      ),
    )
  }
  const rig = new ArchiveRig(lost.archive).start()
  expect(restore(rig)).toMatchObject({ state: 'done', topics: 1, groups: 2 })
  expect(rig.values('t')).toEqual(values.slice(0, end))
})

test('if an archive object is corrupt or missing, a restore requires acceptDataLoss and does not delete the other objects', () => {
  const { rig: lost, values } = createLostCluster()
  for (let round = 0; round < 2; round++) {
    values.push(...lost.fillSegments('t', 3, values.length))
    lost.pass(3 * 60_000)
  }
  const end = lost.localStart('t')
  const objects = [...lost.archive.objects.keys()].filter((name) => name.startsWith('topics/')).sort()
  const whole = new Map(lost.archive.objects)
  const rig = new ArchiveRig(lost.archive).start()
  const [first, middle] = [objects[0], objects.at(-2)!]
  rig.archive.objects.set(middle, whole.get(middle)!.slice(0, 100))
  expect(restore(rig)).toMatchObject({
    state: 'refused',
    why: 'damaged',
    detail: expect.stringContaining(`of topic "t", only offsets`),
  })
  expect(restore(rig).detail).toStartWith(`object ${middle} is corrupt`)
  rig.archive.objects.set(middle, whole.get(middle)!)
  expect(restore(rig)).toMatchObject({ state: 'done' })
  expect(rig.values('t')).toEqual(values.slice(0, end))

  const other = new ArchiveRig(lost.archive).start()
  other.archive.objects.delete(middle)
  const groups = [...whole.keys()].find((name) => name.startsWith('groups/'))!
  other.archive.objects.set(groups, whole.get(groups)!.slice(0, -2))
  expect(restore(other)).toMatchObject({ state: 'refused', why: 'damaged' })
  expect(restore(other, true, true)).toMatchObject({ state: 'done', unknownObjects: objects.length - 2 })
  other.pass(60_000)
  expect(other.archive.objects.get(first)).toEqual(whole.get(first)!)
})

test('if a power loss interrupts a restore at any object storage request, retrying the restore produces the same cluster', () => {
  const { rig: lost, values, end } = createLostCluster()
  const attempt = (dieAt: number): number => {
    const rig = new ArchiveRig(lost.archive).start()
    rig.archive.onCall = (_, number) => {
      if (number === dieAt) rig.disk.die()
    }
    void rig.broker.archives.restore({ takeOver: true, acceptDataLoss: false })
    rig.pass(20_000)
    const { calls } = rig.archive
    if (dieAt !== Infinity) rig.crash(loseAllUnsynced)
    rig.archive.onCall = null
    const why = `died at call ${dieAt}`
    // The last call transfers ownership of the archive, so the retry may be rejected with `is-ours`.
    const progress = restore(rig)
    expect(progress.state === 'done' || progress.why === 'is-ours', `${why}: ${progress.detail}`).toBe(true)
    const more = rig.fillSegments('t', 3, end)
    rig.pass(2 * 60_000)
    expect(rig.values('t'), why).toEqual([...values.slice(0, end), ...more])
    expect(rig.localStart('t'), why).toBeGreaterThan(end)
    expect(committedOffsetOf(rig, 'ahead'), why).toBe(end)
    return calls
  }
  const calls = attempt(Infinity)
  expect(calls).toBeGreaterThan(6)
  for (let dieAt = 1; dieAt <= calls; dieAt += SKIPS_REPETITIONS ? 3 : 1) attempt(dieAt)
})

test('restores a new topic and a new partition that were archived seconds before the cluster was lost', () => {
  const lost = new ArchiveRig().start()
  const filled = ['first', 'second'].map((name) => {
    lost.create(name, 1, ARCHIVE_COPY_CONFIG)
    const values = lost.fillSegments(name, 3)
    lost.pass(5_000)
    return values
  })
  const described = lost.archive.objects.get('cluster')!
  lost.submit({ kind: 'add-partitions', name: 'first', count: 2 })
  const more = Array.from({ length: 20 }, (_, i) => `${i} ${'y'.repeat(8_000)}`)
  for (const value of more) lost.produce('first', [value], { partition: 1 })
  lost.pass(5_000)
  lost.archive.objects.set('cluster', described)
  const rig = new ArchiveRig(lost.archive).start()
  expect(restore(rig)).toMatchObject({ state: 'done', topics: 2, unknownObjects: 0 })
  expect(rig.values('second')).toEqual(filled[1].slice(0, 2 * RECORDS_PER_SEGMENT))
  expect(rig.values('first')).toEqual([filled[0], more].flatMap((values) => values.slice(0, 2 * RECORDS_PER_SEGMENT)))
})

test('a restore recovers a topic that was archived because of a cluster-wide default, even if the new cluster has different defaults', () => {
  const lost = new ArchiveRig(null, ARCHIVE_COPY_CONFIG).start().create('t')
  const values = lost.fillSegments('t', 3)
  lost.pass(2 * 60_000)
  const rig = new ArchiveRig(lost.archive).start().create('t')
  expect(restore(rig)).toMatchObject({ state: 'refused', why: 'not-empty' })
  rig.submit({ kind: 'delete-topic', name: 't' })
  expect(restore(rig)).toMatchObject({ state: 'done', topics: 1 })
  expect(rig.values('t')).toEqual(values.slice(0, lost.localStart('t')))
})

test('rejects a restore if a topic with the same name is created while it runs, and succeeds after that topic is deleted', () => {
  const { rig: lost, values, end } = createLostCluster()
  const rig = new ArchiveRig(lost.archive).start()
  rig.archive.onCall = ({ kind }) => {
    if (kind !== 'list') return
    rig.archive.onCall = null
    void rig.broker.submit({ kind: 'create-topic', name: 't' })
  }
  expect(restore(rig)).toMatchObject({ state: 'refused', why: 'not-empty' })
  rig.submit({ kind: 'delete-topic', name: 't' })
  expect(restore(rig)).toMatchObject({ state: 'done' })
  expect(rig.values('t')).toEqual(values.slice(0, end))
})

test('a restore requires the takeOver option if the archive does not record when the original cluster was last active', () => {
  const { rig: lost, values, end } = createLostCluster()
  lost.archive.objects.delete('seen')
  const rig = new ArchiveRig(lost.archive).start()
  expect(restore(rig, false)).toMatchObject({ state: 'refused', why: 'still-written' })
  expect(restore(rig)).toMatchObject({ state: 'done', seenAt: null })
  expect(rig.values('t')).toEqual(values.slice(0, end))
})

test('restores all group offsets if the archive listing spans several pages', () => {
  const { rig: lost, end } = createLostCluster()
  const rig = new ArchiveRig(lost.archive).start()
  rig.archive.objects.set('groups/-not-ours', new Uint8Array(1))
  const list = rig.archive.list.bind(rig.archive)
  rig.archive.list = async (prefix, after) => (await list(prefix, after)).slice(0, 1)
  expect(restore(rig)).toMatchObject({ state: 'done', groups: 2 })
  expect(committedOffsetOf(rig, 'ahead')).toBe(end)
})

test('a restore with acceptDataLoss fails instead of skipping objects during a storage outage', () => {
  const { rig: lost, values, end } = createLostCluster()
  for (const code of ['unavailable', 'refused'] as const) {
    const rig = new ArchiveRig(lost.archive).start()
    let isDown = false
    rig.archive.onCall = ({ kind }) => {
      if (isDown) throw new ArchiveError(code, 'outage')
      isDown = kind === 'list'
    }
    expect(restore(rig, true, true)).toMatchObject({ why: 'storage', detail: expect.stringContaining('read topics/') })
    rig.archive.onCall = null
    expect(restore(rig, true, true)).toMatchObject({ state: 'done', skippedObjects: [] })
    expect(rig.values('t')).toEqual(values.slice(0, end))
  }
})

test.each([
  { original: 'required', mode: null, isRefused: true },
  { original: 'unrecorded', mode: null, isRefused: true },
  { original: 'unrecorded', mode: 'open', isRefused: false },
  { original: 'required', mode: 'open', isRefused: false },
  { original: 'required', mode: 'required', isRefused: false },
  { original: 'open', mode: null, isRefused: false },
] as const)(
  'restoring access mode $original into mode $mode is refused: $isRefused',
  ({ original, mode, isRefused }) => {
    const lost = new ArchiveRig().start().create('t', 1, ARCHIVE_COPY_CONFIG)
    lost.pass(10_000)
    if (original === 'unrecorded') {
      const text = Buffer.from(lost.archive.objects.get('cluster')!).toString()
      lost.archive.objects.set('cluster', Buffer.from(text.replace(/.*access-set.*\nend \w{8}\n$/, 'end\n')))
    } else {
      lost.run(lost.broker.member.changeAccess({ kind: 'set-access', by: ADMIN_PRINCIPAL, mode: original }))
      lost.pass(5_000)
    }
    const rig = new ArchiveRig(lost.archive).start()
    if (mode !== null) rig.run(rig.broker.member.changeAccess({ kind: 'set-access', by: ADMIN_PRINCIPAL, mode }))
    expect(restore(rig).why).toBe(isRefused ? 'keys-required' : null)
    expect(rig.broker.image.names).toEqual(isRefused ? [] : ['t'])
    expect(rig.broker.image.access.mode).toBe(mode)
  },
)

test.each([
  { level: 'the newest level', settings: {}, defaults: { retentionMs: HOUR_MS, tickets: 'any' } },
  { level: 'the previous level', settings: { raisePolicy: 'hold' }, defaults: {} },
] as const)('the topics of $level get the settings that an upgrade would give them', ({ settings, defaults }) => {
  const configs = {
    archived: { archive: 'copy', protected: 'data' },
    plain: {},
    jobs: { protected: 'data' },
    keys: { protected: 'data', keyIndex: 'on' },
    short: { retentionMs: 2 * HOUR_MS, keyIndex: 'on' },
  } as const
  const lost = new ArchiveRig(null, {}, settings).start()
  for (const [name, config] of Object.entries(configs)) lost.create(name, 1, config)
  lost.pass(60_000)
  const rig = new ArchiveRig(lost.archive, defaults).start()
  const progress = restore(rig)
  expect(progress).toMatchObject({ state: 'done', emptyTopics: 4 })
  expect(progress?.warnings?.length).toBe('raisePolicy' in settings ? 2 : undefined)
  lost.run(lost.broker.member.upgrade({ kind: 'upgrade-cluster', isDryRun: false }))
  const [restored, upgraded] = [rig, lost].map((one) => {
    one.pass(5_000)
    return Object.keys(configs).map((name) => resolveTopicConfig(one.broker.image.topicNamed(name)!.config).config)
  })
  expect(restored).toEqual(upgraded)
  expect(restored[3]).toMatchObject({ cleanup: 'keys', keep: 'queues' })
})

test('rejects a restore into a cluster that is held at a lower feature level', () => {
  const rig = new ArchiveRig(createLostCluster().rig.archive, {}, { raisePolicy: 'hold' }).start()
  expect(restore(rig)).toMatchObject({ state: 'refused', why: 'level-too-low' })
})

test('the time between the loss and the restore does not count toward the retention of the archive', () => {
  const lost = new ArchiveRig().start().create('t', 1, { ...ARCHIVE_COPY_CONFIG, archiveRetentionMs: HOUR_MS })
  const values = lost.fillSegments('t', 3)
  lost.pass(2 * 60_000)
  const rig = new ArchiveRig(lost.archive)
  rig.clock.wallOffsetMs += 48 * HOUR_MS
  expect(restore(rig.start())).toMatchObject({ state: 'done' })
  rig.pass(HOUR_MS / 2)
  expect(rig.values('t')).toEqual(values.slice(0, lost.localStart('t')))
  rig.pass(HOUR_MS)
  expect(rig.values('t')).toEqual([])
})

function createLostCluster(): { rig: ArchiveRig; values: string[]; end: number } {
  const rig = new ArchiveRig().start()
  rig.create('t', 1, ARCHIVE_COPY_CONFIG).create('plain', 2, {})
  const values = rig.fillSegments('t', 5)
  rig.produce('plain', ['gone'])
  commit(rig, 'behind', 5)
  commit(rig, 'ahead', values.length)
  rig.pass(3 * 60_000)
  const status = rig.run(rig.broker.statuses(rig.broker.image.topicNamed('t')!)).get(0)!
  return { rig, values, end: status.localStartOffset! }
}

function restore(rig: ArchiveRig, takeOver = true, acceptDataLoss = false): Readonly<RestoreProgress> {
  for (;;) {
    const progress = rig.run(rig.broker.archives.restore({ takeOver, acceptDataLoss }))!
    if (progress.state !== 'running') return progress
  }
}

function commit(rig: ArchiveRig, group: string, nextOffset: number): void {
  const offsets = [{ topicId: rig.broker.image.topicNamed('t')!.id, partition: 0, nextOffset }]
  const reply = rig.run(rig.broker.groups.commit({ group, member: null, generation: null, offsets }))
  expect(reply.kind).toBe('committed')
}

function committedOffsetOf(rig: ArchiveRig, group: string): number | null {
  const described = rig.run(rig.broker.groups.describe(group))
  if (!('places' in described)) throw new Error(described.kind)
  return described.places[0].nextOffset
}
