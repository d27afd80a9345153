// Tests that a results topic makes room for new results, and that nothing else is deleted for them.

import { expect, test } from 'bun:test'
import { CapacityMonitor } from '../../../src/core/health/capacity-monitor.ts'
import { QueueRig } from '../services/queues/queue-rig.ts'

const PER_PARTITION = { indexedKeysPerPartitionMax: 100 }
const PER_BROKER = { indexedKeysMax: 130 }
const LITTLE_MEMORY = { budgets: { indexedKeysSoftMax: 130 } }

function start(settings: object, config = {}, partitions = 1): QueueRig {
  const rig = new QueueRig({ settings })
    .start()
    .create('jobs')
    .create('out', partitions, { keyIndex: 'on', cleanup: 'delete', ...config })
  return rig.create('app', 1, { keyIndex: 'on' }).put({ results: 'out' })
}

function runJobs(rig: QueueRig, count: number, pauseMs = 7_000): void {
  for (let done = 0; done < count; done += 5) {
    rig.produce('jobs', ['a', 'b', 'c', 'd', 'e'])
    expect(rig.settle(rig.receive())).toEqual([])
    rig.pass(pauseMs)
  }
}

const lookalikes = (length: number) =>
  Array.from({ length }, (_, i) => ({ key: `jobs:q:${i}`, value: '{"status":"completed","value":1}' }))
const statsOf = ({ broker }: QueueRig, topic: string) => broker.statsOf(broker.image.topicNamed(topic)!)

test.each([
  ['partition', PER_PARTITION, 1],
  ['broker', PER_BROKER, 3],
  ['small broker', LITTLE_MEMORY, 3],
])(
  'a queue runs past the limit on keys per %s, and the lifetime of its results is reported',
  (_, settings, partitions) => {
    const rig = start(settings, {}, partitions)
    rig.produce('app', lookalikes(30))
    runJobs(rig, 300)
    expect(rig.broker.queues.results.counts.completed).toBe(300)
    expect(statsOf(rig, 'out').records).toBeWithin(80, 91)
    expect(statsOf(rig, 'out').effectiveRetentionMs).toBeWithin(60_000, 140_000)
    expect(statsOf(rig, 'app').records).toBe(30)
  },
)

test('keeps results that are less than a minute old', () => {
  const rig = start(PER_PARTITION)
  runJobs(rig, 95, 0)
  rig.pass(50_000)
  expect(statsOf(rig, 'out').records).toBe(95)
  rig.pass(15_000)
  expect(statsOf(rig, 'out').records).toBe(85)
})

test.each([{ retentionMs: -1 }, { cleanup: 'compact' }])('keeps the results in a topic with %j', (config) => {
  const rig = start(PER_PARTITION, config)
  runJobs(rig, 100)
  expect(statsOf(rig, 'out').records).toBe(100)
})

test("keeps an application's records, in a results topic and in any other", () => {
  const rig = start(PER_PARTITION)
  rig.produce('app', lookalikes(100))
  runJobs(rig, 5)
  rig.produce('out', [{ key: 'user:1:name', value: '"Ada"' }])
  runJobs(rig, 95)
  expect([statsOf(rig, 'out').records, statsOf(rig, 'app').records]).toEqual([96, 100])
})

test.each([
  ['{"status":"completed","amount":5}', 96],
  ['{"status":"failed","reason":"declined"}', 96],
  ['{"status":"failed","card":"visa","attempts":2}', 96],
  ['{"status":"failed","reason":"declined","attempts":1000}', 85],
  ['{"status":"failed","reason":null,"attempts":1}', 85],
])('deletes the unmarked %s from before the upgrade only if it has the fields of a result', (value, records) => {
  const rig = start(PER_PARTITION)
  rig.produce('out', [{ key: 'jobs:q:42', value }])
  rig.pass(10)
  const upgradedAt = rig.broker.nowMs()
  runJobs(rig, 95, 0)
  // The first completion creates the attempt history, which replaces the image.
  rig.pass(15_000)
  Object.defineProperty(rig.broker.image, 'hasFeatureSince', { value: () => upgradedAt })
  rig.pass(50_000)
  expect(statsOf(rig, 'out').records).toBe(records)
})

test.each([
  ['the value of a result', [{ ...lookalikes(1)[0], key: 'order:42:payment' }]],
  ['the key and the value of a result', lookalikes(1)],
  ['the keys and values of results', lookalikes(2)],
])('keeps a batch with %s, and reports it until it is trimmed', (_, records) => {
  const rig = start(PER_PARTITION)
  const monitor = new CapacityMonitor(rig.broker, () => ({ requests: 0, calls: 0 }))
  rig.produce('out', records)
  runJobs(rig, 95)
  rig.run(monitor.measure())
  expect(statsOf(rig, 'out').records).toBe(95 + records.length)
  expect(monitor.findings[0].what).toContain('the record at offset 0 is not a result')
  rig.run(rig.broker.trim('out', 0, records.length))
  rig.pass(3_000)
  rig.run(monitor.measure())
  expect(statsOf(rig, 'out').records).toBe(85)
  expect(monitor.findings[0].what).not.toContain('not a result')
})

test('a broker with little memory accepts keys beyond its soft limit, and reports them', () => {
  const rig = start(LITTLE_MEMORY)
  const monitor = new CapacityMonitor(rig.broker, () => ({ requests: 0, calls: 0 }))
  rig.produce('app', lookalikes(300))
  rig.run(monitor.measure())
  expect(statsOf(rig, 'app').records).toBe(300)
  expect(monitor.findings).toMatchObject([{ limit: 'indexedKeysSoftMax' }])
})

test('deletes the results of a queue that no longer uses the topic', () => {
  const rig = start(PER_PARTITION)
  runJobs(rig, 95, 0)
  rig.put({ results: null })
  const other = { topic: 'jobs', queue: 'other', settings: { results: 'out' }, deadLetterIfNew: null }
  rig.run(rig.broker.queues.put({ ...other, from: { kind: 'latest' } }))
  rig.pass(65_000)
  expect(statsOf(rig, 'out').records).toBe(85)
})

test('the time from which results have a mark survives a snapshot of the metadata', () => {
  const rig = new QueueRig({ metadataSnapshotBytes: 1 }).start().create('jobs').create('out')
  const markedSince = rig.broker.image.hasFeatureSince('markedResults')
  expect(rig.broker.nowMs() - markedSince).toBeWithin(0, 10_000)
  rig.pass(10_000)
  expect(rig.restart().broker.image.hasFeatureSince('markedResults')).toBe(markedSince)
})
