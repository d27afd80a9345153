// Tests delayed records and recurring schedules on one broker in virtual time, across crashes, clock changes and
// changes to their topic.

import { expect, spyOn, test } from 'bun:test'
import { StateMachineRuntime } from '../../../../src/core/foundation/machine/index.ts'
import { StateSnapshotStore } from '../../../../src/core/services/coordinator/state-snapshot-store.ts'
import { DelayedProduceSession } from '../../../../src/core/services/schedules/index.ts'
import { ScheduledPartitionDelivery } from '../../../../src/core/services/schedules/scheduled-partition-delivery.ts'
import { RecordFieldSpans } from '../../../../src/core/storage/record/index.ts'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { BrokerRig, buildProduceRequest } from '../../../support/broker-rig.ts'

const HOUR_MS = 3_600_000
const LONG_INTERVAL_MS = 600_000
const encoder = new TextEncoder()

interface DelayedTestRecord {
  readonly value: string
  readonly delayMs: number
  readonly key?: string
  readonly id?: string
}

function schedule(rig: BrokerRig, records: readonly DelayedTestRecord[], partition: number | null = null): void {
  expect(rig.run(openScheduleSession(rig, records, partition).finish())).toHaveProperty('places')
}

function openScheduleSession(
  rig: BrokerRig,
  records: readonly DelayedTestRecord[],
  partition: number | null = null,
): DelayedProduceSession {
  const session = rig.run(rig.broker.schedules.open(buildProduceRequest('t', { partition })))
  if (!(session instanceof DelayedProduceSession)) throw new Error(session.kind)
  for (const { value, delayMs, key, id = null } of records) {
    const record = new RecordFieldSpans()
    record.value = encoder.encode(value)
    record.valueEnd = record.value.length
    if (key !== undefined) Object.assign(record, { key: encoder.encode(key), keyStart: 0, keyEnd: key.length })
    session.add(record, id, session.nowMs + delayMs, delayMs)
  }
  return session
}

test('delivers overdue records exactly once and in order of due time after the broker was stopped', () => {
  const rig = new BrokerRig().start().create('t')
  const delays = Array.from({ length: 6_000 }, (_, i) => (i * 7_919) % 100_003)
  for (let from = 0; from < delays.length; from += 2_000) {
    schedule(
      rig,
      delays.slice(from, from + 2_000).map((delayMs) => ({ value: String(delayMs), delayMs: HOUR_MS + delayMs })),
    )
  }
  rig.pass(HOUR_MS - 60_000)
  expect(rig.values('t')).toEqual([])
  rig.crash(loseAllUnsynced)
  rig.pass(1_000)
  expect(rig.broker.schedules.count).toBe(delays.length)
  rig.run(rig.stopping())
  rig.pass(2 * HOUR_MS)
  rig.disk = rig.disk.kill()
  rig.start().pass(60_000)
  expect(rig.values('t').map(Number)).toEqual(delays.toSorted((a, b) => a - b))
  expect([rig.broker.schedules.count, rig.complaints]).toEqual([0, []])
})

test('restores scheduled records from a snapshot, and replays the full log if the snapshot is corrupt', () => {
  const rig = new BrokerRig({ scheduleSnapshotBytes: 4_000 }).start().create('t')
  const values = Array.from({ length: 400 }, (_, i) => String(i))
  const some = (from: number, to: number): void =>
    schedule(
      rig,
      values.slice(from, to).map((value, i) => ({ value, delayMs: 60_000 + 30_000 * (i % 40), id: `id${value}` })),
    )
  const saved = (): string[] => rig.disk.paths().filter((path) => path.endsWith('.machine'))
  for (let from = 0; from < 300; from += 20) some(from, from + 20)
  rig.pass(61_000)
  const delivered = rig.values('t')
  expect(delivered.length).toBeGreaterThan(0)
  const topicId = rig.broker.image.topicNamed('t')!.id
  expect(rig.run(rig.broker.schedules.cancel(topicId, { id: 'id7' }))).toEqual({ kind: 'cancelled' })
  expect(saved()).toHaveLength(1)
  rig.crash()
  some(300, 400)
  expect(rig.complaints).toEqual([])
  // The snapshot was never synced to disk.
  rig.crash(loseAllUnsynced)
  const [path] = saved()
  const file = rig.disk.open(path, 'write')
  const byte = new Uint8Array(1)
  file.read(byte, 200)
  file.write(
    byte.map((was) => was ^ 1),
    200,
  )
  file.close()
  rig.crash()
  rig.pass(1_000)
  expect(rig.complaints).toEqual(['machine-snapshot-unreadable', 'machine-snapshot-unreadable'])
  expect(rig.run(rig.broker.schedules.find(topicId, { id: 'id7' }))).toMatchObject({ kind: 'scheduled-ended' })
  rig.pass(HOUR_MS / 2)
  expect(rig.values('t').toSorted()).toEqual(values.filter((value) => value !== '7').toSorted())
  expect(rig.broker.schedules.count).toBe(0)
})

test('replays the full log if a snapshot passes validation and then fails to load', () => {
  const rig = new BrokerRig({ scheduleSnapshotBytes: 4_000 }).start().create('t')
  for (let n = 0; n < 300; n++) schedule(rig, [{ value: String(n), delayMs: HOUR_MS, id: `id${n}` }])
  rig.pass(61_000)
  const read = spyOn(StateSnapshotStore.prototype, 'read').mockImplementation(function (
    this: StateSnapshotStore,
    visit,
  ) {
    if (this.newest === null) return Promise.resolve(null)
    read.mockRestore()
    return this.read((record) => {
      visit(record)
      throw new Error('the record cannot be applied')
    })
  })
  rig.crash()
  rig.pass(1_000)
  expect(rig.complaints).toEqual(['machine-snapshot-unreadable'])
  expect(rig.broker.schedules.count).toBe(300)
})

test('a deleted schedule stays deleted after a restart from an old snapshot, even if compaction has removed its tombstone', () => {
  const config = { deleteRetentionMs: HOUR_MS }
  const topicDefaults = { partitions: 1, replicationFactor: 1, config }
  const rig = new BrokerRig({ scheduleSnapshotBytes: 4_000, settings: { topicDefaults } }).start().create('t')
  const { crons } = rig.broker.schedules
  const record = crons.encodeTemplate(rig.broker.image.topicNamed('t')!.id, new RecordFieldSpans())
  for (let hours = 100; hours < 140; hours++) {
    const rule = { cron: null, everyMs: hours * HOUR_MS, timeZone: 'UTC', from: null, until: null }
    rig.run(crons.put({ name: 'c', rule, missed: 'skip', topic: 't', record }))
  }
  rig.pass(1_000)
  const saved = (): string[] => rig.disk.paths().filter((path) => path.endsWith('.machine'))
  const [old] = saved()
  const content = rig.disk.contentOf(old)
  expect(rig.run(crons.delete('c'))).toEqual({ kind: 'cron-deleted' })
  // A segment of an internal topic is sealed after a day.
  rig.clock.wallOffsetMs += 24 * HOUR_MS
  rig.restart().pass(3 * HOUR_MS)
  const [latest] = saved()
  expect(latest > old).toBe(true)
  rig.restart().pass(1_000)
  expect(rig.run(rig.broker.schedules.crons.list())).toEqual([])
  // Restore the old snapshot, as if the disk had been too full to write a newer one.
  rig.disk.lose(latest)
  rig.disk.open(old, 'create').write(content, 0)
  rig.crash().pass(1_000)
  expect(rig.run(rig.broker.schedules.crons.list())).toEqual([])
})

test('chooses the partition of a delayed record at delivery time and skips retiring partitions', () => {
  const rig = new BrokerRig().start().create('t', 2)
  const records = Array.from({ length: 40 }, (_, i) => ({ value: `v${i}`, key: `key ${i}`, delayMs: HOUR_MS }))
  schedule(rig, records)
  schedule(rig, [{ value: 'chosen', delayMs: HOUR_MS }], 1)
  rig.submit({ kind: 'add-partitions', name: 't', count: 4 })
  rig.submit({ kind: 'retire-partition', name: 't', partition: 1, afterMs: 10 * HOUR_MS })
  rig.pass(HOUR_MS + 1_000)
  const later = rig.records('t').map((partition) => partition.map(({ value }) => value))
  expect(later[1]).toEqual([])
  const now = rig.produce('t', records)
  expect(now.partitions.map(({ partition, count }) => [partition, count])).toEqual(
    [0, 2, 3].map((partition) => [partition, later[partition].filter((value) => value !== 'chosen').length]),
  )
  expect(later.flat().toSorted()).toEqual([...records.map(({ value }) => value), 'chosen'].toSorted())
})

test('delivers delayed records once and in order if they become due during a resize', () => {
  const rig = new BrokerRig().start().create('t', 2)
  const records = Array.from({ length: 100 }, (_, i) => ({ value: `${i}`, key: 'k', delayMs: 1_000 + 30 * i }))
  schedule(rig, records)
  rig.pass(1_500)
  // Prolong the sealing, so that the delivery to the old partition is backing off when it ends.
  for (const replica of rig.broker.route(rig.broker.image.topicNamed('t')!.id)!.replicas)
    replica.isRetiring = replica.isSealing = true
  rig.pass(1_000)
  rig.submit({ kind: 'resize-topic', name: 't', count: 3 })
  rig.pass(30_000)
  expect(rig.values('t')).toEqual(records.map(({ value }) => value))
})

test("validates a schedule's record against the topic's configuration at the time of each run", () => {
  const rig = new BrokerRig().start().create('t')
  const { crons } = rig.broker.schedules
  const record = crons.encodeTemplate(rig.broker.image.topicNamed('t')!.id, new RecordFieldSpans())
  const rule = { cron: null, everyMs: 60_000, timeZone: 'UTC', from: null, until: null }
  expect(rig.run(crons.put({ name: 'c', rule, missed: 'skip', topic: 't', record }))).toHaveProperty('cron')
  rig.pass(61_000)
  expect(rig.values('t')).toHaveLength(1)
  rig.submit({ kind: 'delete-topic', name: 't' })
  rig.create('t', 1, { cleanup: 'compact' }).pass(61_000)
  expect([rig.values('t'), rig.complaints]).toEqual([[], ['schedule-refused']])
  expect(rig.run(crons.run('c'))).toMatchObject({ kind: 'key-required' })
})

test('delivers records that become due while a slow disk delays the delivery of earlier ones', () => {
  let syncMs = 1
  const rig = new BrokerRig({ syncMs: () => syncMs }).start().create('t')
  schedule(rig, [
    { value: 'before', delayMs: 0 },
    { value: 'first', delayMs: 5_000 },
    { value: 'second', delayMs: 6_000 },
  ])
  rig.pass(1_000)
  // This sync time exceeds the request timeout.
  syncMs = 15_000
  rig.pass(10_000)
  syncMs = 1
  rig.pass(60_000)
  expect(rig.values('t')).toEqual(['before', 'first', 'second'])
  expect(rig.broker.schedules.count).toBe(0)
})

test('postpones due records while the disk is full, and drops scheduled records when their topic is deleted', () => {
  const rig = new BrokerRig().start().create('t').create('u')
  schedule(rig, [
    { value: 'soon', delayMs: 5_000 },
    { value: 'late', delayMs: HOUR_MS, id: 'named' },
  ])
  rig.fill()
  rig.pass(20_000)
  expect(rig.values('t')).toEqual([])
  rig.makeRoom()
  rig.pass(5_000)
  expect(rig.values('t')).toEqual(['soon'])
  expect(rig.submit({ kind: 'delete-topic', name: 't' })).toBe('deleted')
  rig.pass(2_000)
  expect([rig.broker.schedules.count, rig.broker.schedules.metrics.dropped]).toEqual([0, 1])
  rig.restart().pass(2 * HOUR_MS)
  expect(rig.broker.schedules.count).toBe(0)
})

test('a delivery that meets a full disk is repeated about once a second', () => {
  const rig = new BrokerRig().start().create('t')
  // The first delivery obtains a producer id.
  schedule(rig, [
    { value: 'first', delayMs: 1_000 },
    { value: 'soon', delayMs: 3_000 },
  ])
  rig.pass(2_000)
  rig.fill()
  rig.pass(21_000)
  expect(rig.complaints.filter((name) => name === 'log-no-space').length).toBeWithin(10, 50)
})

test('a record that a failed write had replaced is delivered on time, without a further write', () => {
  const rig = new BrokerRig().start().create('t')
  schedule(rig, [{ value: 'kept', delayMs: 5_000, id: 'a' }])
  rig.fill()
  const refused = openScheduleSession(rig, [{ value: 'refused', delayMs: HOUR_MS, id: 'a' }]).finish()
  expect(rig.run(refused)).toMatchObject({ kind: 'no-space' })
  rig.makeRoom()
  rig.pass(5_100)
  expect(rig.values('t')).toEqual(['kept'])
})

test('a record whose write has failed is not reported as unreadable when it would be due', () => {
  const rig = new BrokerRig().start().create('t')
  schedule(rig, [{ value: 'kept', delayMs: 500 }])
  rig.fill()
  rig.run(openScheduleSession(rig, [{ value: 'refused', delayMs: 400 }]).finish())
  rig.makeRoom()
  rig.pass(2_000)
  expect(rig.values('t')).toEqual(['kept'])
  expect(rig.complaints).not.toContain('scheduled-unreadable')
})

test('a schedule still executes its missed runs after it is stored again, changed, paused or resumed', () => {
  const rig = new BrokerRig().start().create('t')
  const { crons } = rig.broker.schedules
  const topicId = rig.broker.image.topicNamed('t')!.id
  const rule = { cron: null, everyMs: 1_000, timeZone: 'UTC', from: null, until: null }
  const put = (value: string): void => {
    const record = new RecordFieldSpans()
    record.value = encoder.encode(value)
    record.valueEnd = record.value.length
    const given = { name: 'c', rule, missed: 'all', topic: 't', record: crons.encodeTemplate(topicId, record) } as const
    expect(rig.run(rig.broker.schedules.crons.put(given))).toHaveProperty('cron')
  }
  put('a')
  const startMs = rig.broker.nowMs()
  const timesSince = (): number => Math.floor(rig.broker.nowMs() / 1_000) - Math.floor(startMs / 1_000)
  rig.run(rig.stopping())
  rig.pass(16_000)
  rig.start()
  put('a')
  rig.pass(100)
  expect(rig.values('t')).toEqual(Array(timesSince()).fill('a'))
  rig.run(rig.stopping())
  rig.pass(16_000)
  rig.start()
  const before = timesSince()
  put('b')
  rig.pass(3_000)
  expect(rig.values('t')).toEqual([...Array(before).fill('a'), ...Array(timesSince() - before).fill('b')])
  for (const isPaused of [false, true]) {
    rig.run(rig.stopping())
    rig.pass(16_000)
    rig.start()
    expect(rig.run(rig.broker.schedules.crons.pause('c', isPaused))).toMatchObject({ cron: { isPaused } })
    const count = timesSince()
    rig.pass(100)
    expect(rig.values('t')).toHaveLength(count)
  }
})

test('a schedule returns to its normal interval after a fast wall clock is set back to the correct time', () => {
  const aheadMs = 9 * HOUR_MS
  const rig = new BrokerRig()
  rig.clock.wallOffsetMs += aheadMs
  rig.start().create('t')
  const { crons } = rig.broker.schedules
  const topicId = rig.broker.image.topicNamed('t')!.id
  const untilMs = rig.broker.nowMs() + 30_000
  for (const [name, everyMs, until] of [
    ['often', 20_000, null],
    ['ended', 20_000, untilMs],
    ['rarely', LONG_INTERVAL_MS, null],
  ] as const) {
    const record = new RecordFieldSpans()
    record.value = encoder.encode(name)
    record.valueEnd = record.value.length
    const rule = { cron: null, everyMs, timeZone: 'UTC', from: null, until }
    const given = { name, rule, missed: 'skip', topic: 't', record: crons.encodeTemplate(topicId, record) } as const
    expect(rig.run(crons.put(given))).toHaveProperty('cron')
  }
  const firedIn = (ms: number): Record<string, number> => {
    const before = rig.values('t').length
    rig.pass(ms)
    const fired = { often: 0, ended: 0, rarely: 0 }
    for (const value of rig.values('t').slice(before)) fired[value as keyof typeof fired]++
    return fired
  }
  firedIn(60_000)
  rig.run(rig.stopping())
  rig.clock.wallOffsetMs -= aheadMs
  rig.disk = rig.disk.kill()
  rig.start()
  firedIn(15_000)
  expect(firedIn(LONG_INTERVAL_MS)).toEqual({ often: 30, ended: 30, rarely: 1 })
  // Repeat the jump while the broker runs. The broker adopts the new wall clock time after 30 seconds.
  rig.clock.wallOffsetMs += 48 * HOUR_MS
  firedIn(50_000)
  rig.clock.wallOffsetMs -= 48 * HOUR_MS
  firedIn(50_000)
  expect(firedIn(LONG_INTERVAL_MS)).toEqual({ often: 30, ended: 30, rarely: 1 })
  // A small backward correction does not repeat a run.
  firedIn(LONG_INTERVAL_MS - (rig.broker.nowMs() % LONG_INTERVAL_MS) + 500)
  rig.clock.wallOffsetMs -= 5_000
  expect(firedIn(50_000)).toMatchObject({ rarely: 0 })
})

test('find, list and cancel see a scheduled record at every point while it is being replaced', () => {
  const rig = new BrokerRig().start().create('t')
  const { schedules } = rig.broker
  const topicId = rig.broker.image.topicNamed('t')!.id
  for (let ticks = 0; ticks < 40; ticks++) {
    const id = `id${ticks}`
    const name = { value: id, delayMs: HOUR_MS, id }
    const replaceWhile = <T>(act: () => Promise<T>): T => {
      const session = openScheduleSession(rig, [name])
      const later = async (): Promise<T> => {
        const acting = (async () => {
          for (let left = ticks; left > 0; left--) await Promise.resolve()
          return act()
        })()
        await session.finish()
        return acting
      }
      return rig.run(later())
    }
    schedule(rig, [name])
    expect([id, replaceWhile(() => schedules.find(topicId, { id }))]).toMatchObject([id, { id }])
    expect([id, replaceWhile(() => schedules.list(topicId, Infinity, 10))]).toMatchObject([id, { scheduled: [{ id }] }])
    expect([id, replaceWhile(() => schedules.cancel(topicId, { id }))]).toEqual([id, { kind: 'cancelled' }])
  }
  rig.pass(2 * HOUR_MS)
  expect(rig.values('t')).toEqual([])
})

test('counts and cancels all delayed records of a topic, with or without ids, also after a restart from a snapshot', () => {
  const rig = new BrokerRig({ scheduleSnapshotBytes: 4_000 }).start().create('t').create('other')
  const count = (topic: string, kind: 'countPending' | 'cancelAll' = 'countPending'): unknown =>
    (rig.run(rig.broker.schedules[kind](rig.broker.image.topicNamed(topic)!.id)) as { count?: number }).count
  expect([count('t'), count('t', 'cancelAll')]).toEqual([0, 0])
  const records = Array.from({ length: 1_500 }, (_, i) => {
    return { value: 'cancelled', delayMs: 60_000 + i ** 2 * 100, ...(i % 2 === 0 && { id: `id${i}` }) }
  })
  schedule(rig, [...records, { value: 'early', delayMs: 1_000 }])
  schedule(rig, [records[0], { value: 'retry', delayMs: 60_000, id: '~copy-1' }])
  rig.pass(2_000)
  expect([count('t'), count('other'), count('other', 'cancelAll')]).toEqual([1_501, 0, 0])
  rig.crash()
  expect([count('t'), count('t', 'cancelAll'), count('t')]).toEqual([1_501, 1_500, 1])
  rig.crash(loseAllUnsynced)
  expect(rig.run(openScheduleSession(rig, [records[2]]).finish())).toMatchObject({ ended: { isCancelled: true } })
  schedule(rig, [{ value: 'later', delayMs: 70_000 }])
  rig.pass(LONG_INTERVAL_MS)
  expect([rig.values('t'), rig.broker.schedules.count]).toEqual([['early', 'retry', 'later'], 0])
})

test('delivers large records that are due together in order, without holding them all in memory', () => {
  const rig = new BrokerRig().start().create('t')
  const numbers = Array.from({ length: 60 }, (_, i) => i)
  for (const i of numbers) schedule(rig, [{ value: String(i).padEnd(500_000), delayMs: HOUR_MS }])
  rig.run(rig.stopping())
  rig.pass(2 * HOUR_MS)
  rig.disk = rig.disk.kill()
  const push = Reflect.get(ScheduledPartitionDelivery.prototype, 'push')
  let peakBytes = 0
  using _ = spyOn(ScheduledPartitionDelivery.prototype, 'push').mockImplementation(function (position, value) {
    push.call(this, position, value)
    peakBytes = Math.max(peakBytes, this.cachedBytes)
  })
  rig.start().pass(60_000)
  expect(rig.values('t').map(Number)).toEqual(numbers)
  expect(peakBytes).toBeWithin(1, 16 << 20)
})

test.each([1, 2, 3].flatMap((partitions) => [0, 1, 2, 3].map((delivered) => [partitions, delivered])))(
  'with %d partitions, delivers every record once if the state is reloaded during a backup that began after %d of them',
  (partitions, delivered) => {
    const rig = new BrokerRig().start().create('t', partitions)
    const values = Array.from({ length: 9 }, (_, i) => String(i))
    using submit = spyOn(StateMachineRuntime.prototype, 'submit')
    // One record names its partition, so that the others take other partitions after the reload than before it.
    for (const [i, value] of values.entries())
      schedule(rig, [{ value, delayMs: 1_000 * (i + 1) }], i === delivered ? partitions - 1 : null)
    const runtime = submit.mock.contexts.at(-1)
    rig.pass(1_000 * delivered + 500)
    const backup = Promise.withResolvers<void>()
    for (const { partition } of rig.broker.image.topicNamed('__schedules')!.partitions)
      void rig.broker.schedules.pauseDeliveries(partition, backup.promise)
    rig.pass(10_000)
    expect(rig.values('t')).toHaveLength(delivered)
    // The log reports this when an append did not fit on the disk.
    runtime.onLost(Infinity, 'none')
    rig.pass(1_000)
    schedule(rig, [{ value: 'later', delayMs: HOUR_MS }])
    rig.pass(1_000)
    backup.resolve()
    rig.pass(60_000)
    expect(rig.values('t').toSorted()).toEqual(values)
  },
)
