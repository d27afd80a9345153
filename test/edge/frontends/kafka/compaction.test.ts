// Tests that the compacted topics of Kafka clients behave as they do on Kafka while they are idle.

import { beforeEach, expect, spyOn, test } from 'bun:test'
import { Compactor } from '../../../../src/core/storage/log/compact/compactor.ts'
import { KafkaRig } from './kafka-rig.ts'

const IDLE_MS = 20 * 60_000

let rig: KafkaRig
beforeEach(() => {
  rig = new KafkaRig().start().create('t', 1, { cleanup: 'compact', segmentMs: 1_000, deleteRetentionMs: 300_000 })
})

function set(name: string, value: string): void {
  const resources = [{ resourceType: 2, resourceName: 't', configs: [{ name, value }] }]
  expect(rig.errorFrom('IncrementalAlterConfigs', { resources })).toBeNull()
}

function write(keys: readonly string[], value: string | null): void {
  expect(
    rig.write(
      't',
      keys.map((key) => ({ key, value })),
    ),
  ).toBeNumber()
}

function countCompactions(during: () => void): number {
  using run = spyOn(Compactor.prototype, 'run')
  during()
  const { id } = rig.broker.image.topicNamed('t')!
  return (run.mock.contexts as Compactor[]).filter(({ folder }) => folder.includes(id)).length
}

function readAfterIdling(): string[] {
  rig.pass(IDLE_MS)
  return rig.read('t').records.map(({ key, value }) => `${key}=${value}`)
}

test.each([
  ['nothing', () => {}],
  ['a transaction marker', () => rig.transact('t', [], 'commit')],
])('only the final tombstone stays if %s follows it', (_, append) => {
  write(['a', 'b', 'c'], '1')
  write(['c', 'b'], null)
  append()
  expect(readAfterIdling()).toEqual(['a=1', 'b=null'])
})

test.each([
  ['another record follows', () => write(['a'], '1')],
  ['the topic asks for erasure', () => set('max.compaction.lag.ms', '60000')],
  [
    'Kafka producers have left',
    () => rig.submit({ kind: 'alter-topic', name: 't', config: { kafkaProducers: 'off' } }),
  ],
])('the final tombstone causes no compaction, even after a restart, until %s', (_, release) => {
  write(['a', 'b'], '1')
  write(['b'], null)
  expect(countCompactions(() => rig.pass(IDLE_MS))).toBe(1)
  rig.restart()
  expect(countCompactions(() => expect(readAfterIdling()).toEqual(['a=1', 'b=null']))).toBe(0)
  release()
  expect(readAfterIdling()).toEqual(['a=1'])
})

const KEYS = Array.from({ length: 1_000 }, (_, i) => `key-${i}`)

test.each([
  ['0', 900],
  ['0.01', 900],
  ['0.3', 1_000],
])('with min.cleanable.dirty.ratio=%s, deleting 100 of 1,000 keys leaves %d values', (ratio, count) => {
  write(KEYS, 'value')
  rig.pass(IDLE_MS)
  set('min.cleanable.dirty.ratio', ratio)
  write(KEYS.slice(0, 100), null)
  expect(readAfterIdling().filter((record) => record.endsWith('=value'))).toHaveLength(count)
})

test('a ratio of 0 compacts a partition of 18 MiB at most every three minutes, and never while it is idle', () => {
  set('min.cleanable.dirty.ratio', '0')
  set('compression.type', 'uncompressed')
  for (const key of KEYS.slice(0, 36)) write([key], 'x'.repeat(512 * 1024))
  rig.pass(IDLE_MS)
  const count = countCompactions(() => {
    for (let ms = 0; ms < 9 * 60_000; ms += 10_000) {
      write(['hot'], '1')
      rig.pass(10_000)
    }
  })
  expect(count).toBeOneOf([2, 3])
  rig.pass(IDLE_MS)
  expect(countCompactions(() => rig.pass(IDLE_MS))).toBe(0)
})
