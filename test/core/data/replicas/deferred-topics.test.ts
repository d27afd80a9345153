// Tests a standalone broker that opens its topics after it has become ready.

import { expect, test } from 'bun:test'
import { loseAllUnsynced } from '../../../sim/disk-outcome.ts'
import { BrokerRig, type BrokerRigOptions } from '../../../support/broker-rig.ts'

const WIDE_PARTITIONS = 70

/** Returns a stopped broker with the topics `wide` and `narrow`. Its next start defers them. */
function prepare(options: BrokerRigOptions = {}): BrokerRig {
  const rig = new BrokerRig({ ...options, settings: { deferredPartitionsMin: WIDE_PARTITIONS, ...options.settings } })
  rig.start().create('wide', WIDE_PARTITIONS).create('narrow')
  rig.produce('wide', ['w'], { partition: WIDE_PARTITIONS - 1 })
  for (const value of ['a', 'b', 'c']) rig.produce('narrow', [value])
  rig.run(rig.stopping())
  rig.disk = rig.disk.kill()
  return rig
}

/** Starts the broker, and calls `use` before the first topic opens. */
function startAnd<T>(rig: BrokerRig, use: () => Promise<T>): T {
  return rig.run(rig.starting().then(use))
}

test('opens a requested topic before the others, and then all the others', () => {
  const rig = prepare()
  const counts = startAnd(rig, async () => {
    const atReady = rig.broker.status.partitions
    await rig.broker.whenTopicOpen('narrow')
    return [atReady, rig.partitionsOf('narrow'), rig.partitionsOf('wide')]
  })
  expect(counts).toEqual([0, 1, 0])
  expect(rig.run(rig.broker.whenTopicsOpen())).toBe(true)
  expect(rig.broker.isOpeningTopics).toBe(false)
  expect([...rig.values('narrow'), ...rig.values('wide')]).toEqual(['a', 'b', 'c', 'w'])
})

test.each<[string, BrokerRigOptions]>([
  ['has few partitions', { settings: { deferredPartitionsMin: WIDE_PARTITIONS + 2 } }],
  ['belongs to a cluster', { isFirst: true }],
])('opens all topics before it is ready if it %s', (_, options) => {
  const rig = prepare(options)
  expect(startAnd(rig, async () => rig.broker.status.partitions)).toBe(WIDE_PARTITIONS + 1)
})

test('counts closed partitions against the partition limit', () => {
  const rig = prepare({ settings: { partitionsMax: WIDE_PARTITIONS + 1 } })
  const reply = startAnd(rig, () => rig.broker.submit({ kind: 'create-topic', name: 'more', partitions: 1 }))
  expect(reply.kind).toBe('too-many-partitions')
})

test('reports a partition whose files are missing, without a request for its topic', () => {
  const rig = prepare()
  const folder = `topics/${rig.broker.image.topicNamed('wide')!.id}/${WIDE_PARTITIONS - 1}`
  for (const name of rig.disk.list(folder)) rig.disk.remove(`${folder}/${name}`)
  rig.start().run(rig.broker.whenTopicsOpen())
  expect(rig.complaints).toContain('log-offline')
  expect(rig.produce('wide', ['x'], { partition: WIDE_PARTITIONS - 1 }).refusal?.kind).toBe('damaged')
})

test('releases waiting requests if it stops first, and loses nothing', () => {
  const rig = prepare()
  const opened = startAnd(rig, async () => {
    const waits = [rig.broker.whenTopicsOpen(), rig.broker.whenTopicOpen('wide')]
    await rig.stopping()
    return Promise.all(waits)
  })
  expect(opened).toEqual([false, false])
  rig.crash()
  expect([...rig.values('narrow'), ...rig.values('wide')]).toEqual(['a', 'b', 'c', 'w'])
  expect([...rig.halts, ...rig.complaints]).toEqual([])
})

test('keeps acknowledged records through power losses while topics are opening', () => {
  const rig = prepare({ isJournaled: true })
  const expected = ['a', 'b', 'c']
  for (const value of ['d', 'e', 'f']) {
    startAnd(rig, () => rig.broker.whenTopicOpen('narrow'))
    expect(rig.produce('narrow', [value]).refusal).toBeNull()
    expected.push(value)
    rig.disk = rig.disk.powerLoss(loseAllUnsynced)
  }
  rig.start()
  expect([...rig.values('narrow'), ...rig.values('wide')]).toEqual([...expected, 'w'])
  expect(rig.halts).toEqual([])
})
