// Tests the table of limits that state accumulates toward, and the budgets that follow the memory limit.

import { expect, test } from 'bun:test'
import { RESERVED_MEMORY_BYTES, STATE_BUDGETS, stateBudgetsFor } from '../../../src/core/foundation/base/index.ts'
import { TOPIC_SETTINGS } from '../../../src/core/cluster/metadata/index.ts'
import { CapacityMonitor } from '../../../src/core/health/capacity-monitor.ts'
import { CAPACITIES } from '../../../src/core/health/index.ts'
import { limitsView } from '../../../src/edge/wire/index.ts'
import { BrokerRig } from '../../support/broker-rig.ts'
import { QueueRig } from '../services/queues/queue-rig.ts'

const keyed = (length: number) => Array.from({ length }, (_, i) => ({ key: `k${i}`, value: '1' }))

function measure(rig: BrokerRig, requests = 0): CapacityMonitor {
  const monitor = new CapacityMonitor(rig.broker, () => ({ requests, calls: 0 }))
  rig.run(monitor.measure())
  return monitor
}

test('every row has the name and the value of a published limit', () => {
  const rig = new BrokerRig({ settings: { memoryBytes: 512 << 20 } }).start().create('t')
  const published = {
    ...limitsView({ ...rig.broker.budgets, pushConnectionsMax: 1, quotaWaiting: 1 }),
    overdueBytesMax: TOPIC_SETTINGS.overdueBytesMax.default,
  }
  expect(Object.keys(CAPACITIES).filter((name) => !(name in published))).toEqual([])
  expect(published).toMatchObject(
    Object.fromEntries(Array.from(measure(rig).fullest, ([name, { max }]) => [name, max])),
  )
})

test('a limit is reported from 80%, and a truncated report starts with the fullest subject', () => {
  const rig = new BrokerRig({ settings: { indexedKeysPerPartitionMax: 10 } }).start()
  for (let i = 0; i < 22; i++) rig.create(`t${i}`, 1, { keyIndex: 'on' }).produce(`t${i}`, keyed(7))
  expect(measure(rig, 79_999).findings).toEqual([])
  for (let i = 0; i < 22; i++) rig.produce(`t${i}`, keyed(i === 21 ? 9 : 8))
  const texts = measure(rig, 80_000).findings.map(({ what }) => what)
  expect(texts).toHaveLength(21)
  expect(texts[0]).toContain('80000 of at most 100000 forwarded requests')
  expect(texts[1]).toBe('Partition 0 of topic t21 has 9 of at most 10 indexed keys (indexedKeysPerPartitionMax)')
})

test.each(Object.entries(STATE_BUDGETS))(
  '%s takes at most its share of the memory',
  (name, { max, unitBytes, share }) => {
    expect(stateBudgetsFor(Infinity)[name]).toBe(max)
    expect(stateBudgetsFor(1 << 29)[name] * unitBytes).toBeLessThanOrEqual(((1 << 29) - RESERVED_MEMORY_BYTES) * share)
    expect(stateBudgetsFor(0)[name]).toBeGreaterThan(0)
  },
)

test('every use of a limit per partition names its partition', () => {
  const rig = new QueueRig().start().create('jobs').put({})
  rig.produce('jobs', ['a'])
  rig.receive()
  const uses = [...measure(rig).fullest].filter(([name, { used }]) => CAPACITIES[name].per === 'partition' && used > 0)
  expect(uses.map(([name]) => name)).toContain('queueLeasedMax')
  for (const [, { subject }] of uses) expect(subject?.partitions).toHaveLength(1)
})

test('a span with cancelled jobs counts until the queue has passed it', () => {
  const rig = new QueueRig().start().create('jobs').put({})
  rig.produce(
    'jobs',
    Array.from({ length: 2_100 }, () => 'a'),
  )
  for (const offset of [1, 2, 2_099])
    rig.run(rig.broker.queues.cancel({ topic: 'jobs', queue: 'q', job: { partition: 0, offset } }))
  const used = () => measure(rig).fullest.get('queueCancelledSpansMax')?.used
  expect(used()).toBe(2)
  for (let i = 0; i < 2; i++) rig.receive(600)
  expect(used()).toBe(1)
})
