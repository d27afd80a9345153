// Tests that a value that was deleted from an internal topic leaves the disk within a bounded time, however few records
// the topic receives afterwards.

import { expect, spyOn, test } from 'bun:test'
import type { TopicConfigPatch } from '../../../../src/core/cluster/metadata/index.ts'
import { INTERNAL_TOPICS } from '../../../../src/core/cluster/metadata/internal-names.ts'
import { TopicRoutingTable } from '../../../../src/core/data/replicas/index.ts'
import { StateBatchEncoder } from '../../../../src/core/services/coordinator/index.ts'
import { DelayedProduceSession } from '../../../../src/core/services/schedules/index.ts'
import { Compactor } from '../../../../src/core/storage/log/compact/compactor.ts'
import { RecordFieldSpans } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { BrokerRig, buildProduceRequest } from '../../../support/broker-rig.ts'

const DAY_MS = 86_400_000
const encoder = new TextEncoder()

function isOnDisk({ disk }: BrokerRig, text: string): boolean {
  return disk.paths().some((path) => Buffer.from(disk.contentOf(path)).includes(text))
}

function passDays(rig: BrokerRig, days: number): void {
  rig.restart(days * DAY_MS).pass(60_000)
}

function append(rig: BrokerRig, topic: string, entries: readonly (readonly [string, string | null])[]): void {
  const route = rig.broker.routeOf(topic)
  if (!(route instanceof TopicRoutingTable)) throw new Error(route.kind)
  const records = entries.map(([key, value]) => ({
    key: encoder.encode(key),
    value: value === null ? null : encoder.encode(value),
  }))
  route.replica(0)!.append(new StateBatchEncoder(bunCodec, rig.clock).encodeBatch(records), null)
  rig.pass(1_000)
}

/** Returns a broker whose topic has compacted a value among many others, and has then received only its tombstone. */
function deleteOneOfMany(topic: (typeof INTERNAL_TOPICS)[number], config: TopicConfigPatch = {}): BrokerRig {
  const rig = new BrokerRig({ settings: { topicDefaults: { partitions: 1, replicationFactor: 1, config } } }).start()
  rig.submit({ kind: 'create-internal-topic', name: topic })
  const others = Array.from({ length: 200 }, (_, i) => [`other/${i}`, 'stays'] as const)
  append(rig, topic, [...others, ['ann', 'ann@example.org']])
  passDays(rig, 2)
  append(rig, topic, [['ann', null]])
  return rig
}

test.each([...INTERNAL_TOPICS])('removes a deleted value from %s after seven days', (topic) => {
  const rig = deleteOneOfMany(topic)
  passDays(rig, 6)
  expect(isOnDisk(rig, 'ann@example.org')).toBe(true)
  passDays(rig, 1.1)
  expect([isOnDisk(rig, 'ann@example.org'), isOnDisk(rig, 'other/199')]).toEqual([false, true])
})

test.each([
  [2, 2.1],
  [30, 7.1],
])('with a default lag of %d days, removes a deleted value after %d days', (lagDays, days) => {
  const rig = deleteOneOfMany('__queues', { compactionLagMsMax: lagDays * DAY_MS })
  passDays(rig, days)
  expect(isOnDisk(rig, 'ann@example.org')).toBe(false)
})

test('removes a delayed record that was cancelled, delivered or deleted with its topic', () => {
  const rig = new BrokerRig().start().create('reminders', 1, { retentionMs: DAY_MS }).create('gone')
  const schedule = (topic: string, id: string, delayMs: number): void => {
    const session = rig.run(rig.broker.schedules.open(buildProduceRequest(topic)))
    if (!(session instanceof DelayedProduceSession)) throw new Error(session.kind)
    const value = encoder.encode(`value of ${id}`)
    session.add(
      Object.assign(new RecordFieldSpans(), { value, valueEnd: value.length }),
      id,
      session.nowMs + delayMs,
      delayMs,
    )
    expect(rig.run(session.finish())).toHaveProperty('places')
  }
  for (const topic of ['reminders', 'gone'])
    for (let i = 0; i < 200; i++)
      schedule(topic === 'gone' && i > 0 ? 'reminders' : topic, `${topic}-${i}`, 90 * DAY_MS)
  schedule('reminders', 'delivered', 3 * DAY_MS)
  passDays(rig, 2)
  const { id } = rig.broker.image.topicNamed('reminders')!
  rig.run(rig.broker.schedules.cancel(id, { id: 'reminders-199' }))
  rig.submit({ kind: 'delete-topic', name: 'gone' })
  passDays(rig, 2)
  passDays(rig, 7.1)
  const ids = ['reminders-199', 'delivered', 'gone-0', 'reminders-198']
  expect(ids.filter((one) => isOnDisk(rig, `value of ${one}`))).toEqual(['reminders-198'])
})

test('rewrites the delayed records weekly, although each day deletes one, and still removes the tombstones', () => {
  const rig = deleteOneOfMany('__schedules')
  using runs = spyOn(Compactor.prototype, 'run')
  const days = Array.from({ length: 22 }, (_, day) => day + 1).filter((day) => {
    runs.mockClear()
    passDays(rig, 1)
    append(rig, '__schedules', [[`day/${day}.`, null]])
    return runs.mock.calls.length > 0
  })
  expect(days).toEqual([7, 14, 21])
  expect(['day/13.', 'day/14.'].map((key) => isOnDisk(rig, key))).toEqual([false, true])
})
