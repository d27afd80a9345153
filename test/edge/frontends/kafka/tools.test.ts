// Tests what tools such as Terraform and Debezium expect of topics, their names and their settings.

import { beforeEach, expect, test } from 'bun:test'
import { gzipSync } from 'node:zlib'
import { INTERNAL_TOPICS } from '../../../../src/core/cluster/metadata/internal-names.ts'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { recordSizeFindings } from '../../../../src/core/health/kafka-findings.ts'
import { CAPACITY_NOTICE_SHARE } from '../../../../src/core/health/index.ts'
import { encodeBatch } from '../../../support/kafka/batches.ts'
import { KafkaRig, override } from './kafka-rig.ts'

const resource = { resourceType: 2, resourceName: 't' }
let rig: KafkaRig
beforeEach(() => void (rig = new KafkaRig().start()))

function create(settings: Record<string, string>, name = 't'): string | null {
  const configs = Object.entries(settings).map(([name, value]) => ({ name, value }))
  return rig.errorFrom('CreateTopics', { topics: [{ name, numPartitions: 1, replicationFactor: 1, configs }] })
}

function readOwnSettings(): Record<string, string | null> {
  const [{ configs }] = rig.send('DescribeConfigs', { resources: [resource] }, 0).results
  return Object.fromEntries(configs.filter(({ isDefault }) => !isDefault).map(({ name, value }) => [name, value]))
}

test('equivalent and ignored settings read back as declared, until they are changed or reset', () => {
  const declared = {
    'cleanup.policy': 'delete,compact',
    'compression.type': 'lz4',
    'max.message.bytes': '1048588',
    'message.timestamp.type': 'CreateTime',
    'min.cleanable.dirty.ratio': '0.1',
    'naru.partitioner': 'murmur2',
    'retention.ms': '9223372036854775807',
  }
  create(declared)
  rig.crash()
  expect([readOwnSettings(), recordSizeFindings(rig.broker.image)]).toEqual([declared, []])
  rig.submit({ kind: 'alter-topic', name: 't', config: { compression: 'gzip' }, partitioner: 'crc32' })
  expect(readOwnSettings()).toEqual({ ...declared, 'compression.type': 'gzip', 'naru.partitioner': 'crc32' })
  rig.send('AlterConfigs', { resources: [{ ...resource, configs: [] }] })
  expect(readOwnSettings()).toEqual({})
})

test('durability, retention and sizes read back as enforced, and too large a record size gives a notice', () => {
  create({
    'min.insync.replicas': '2',
    'unclean.leader.election.enable': 'true',
    'retention.ms': '5',
    'max.message.bytes': '20971520',
  })
  expect(readOwnSettings()).toEqual({
    'min.insync.replicas': '1',
    'unclean.leader.election.enable': 'false',
    'retention.ms': '1000',
    'max.message.bytes': '10485760',
  })
  expect(recordSizeFindings(rig.broker.image)).toMatchObject([{ subject: { topic: 't' } }])
  rig.submit({ kind: 'alter-topic', name: 't', config: { recordBytesMax: null } })
  expect(recordSizeFindings(rig.broker.image)).toEqual([])
})

test.each([
  [1_048_588, 1_048_576, false],
  [5_000_000, 5_000_000, false],
  [10_485_772, 10_485_760, false],
  [2_147_483_647, 10_485_760, true],
])('max.message.bytes=%d allows records of %d bytes', (declared, bytes, isClamped) => {
  create({ 'max.message.bytes': String(declared) })
  // Neither the new level nor a change of another setting raises the limit.
  rig.send('IncrementalAlterConfigs', { resources: [{ ...resource, configs: [{ name: 'flush.ms', value: '1' }] }] })
  expect(readOwnSettings()['max.message.bytes']).toBe(String(isClamped ? bytes : declared))
  expect(recordSizeFindings(rig.broker.image)).toHaveLength(isClamped ? 1 : 0)
  expect([bytes + 1, bytes].map((size) => rig.write('t', ['x'.repeat(size)]))).toEqual(['MESSAGE_TOO_LARGE', 0])
})

test.each([
  [1_048_588, 1_048_588, [false, false]],
  [1_048_588, 5_000_000, [false, true]],
  [5_000_000, 5_000_000, [true, false]],
])('max.message.bytes=%d and then %d logs a warning only when the limit rises', (first, second, expected) => {
  const countWarnings = (): number => rig.complaints.filter((event) => event === 'harmful-change').length
  create({ 'max.message.bytes': String(first) })
  const afterCreation = countWarnings()
  const configs = [{ name: 'max.message.bytes', value: String(second) }]
  rig.send('IncrementalAlterConfigs', { resources: [{ ...resource, configs }] })
  expect([afterCreation > 0, countWarnings() > afterCreation]).toEqual(expected)
})

test('with LogAppendTime, acknowledgements, fetches and searches have the time of the append', () => {
  using _ = override(rig.broker.codec, { compressAsync: async (_: string, bytes: Uint8Array) => gzipSync(bytes) })
  rig.listen({ fetchCompression: 'gzip' })
  create({ 'message.timestamp.type': 'LogAppendTime' })
  const times = [9, 5].map((timestamp) => {
    rig.pass(1_000)
    return rig.run(rig.client.produce('t', encodeBatch([{ value: 'x'.repeat(2_000), timestamp }]))).logAppendTimeMs
  })
  expect(rig.read('t').records.map(({ timestamp }) => timestamp)).toEqual(times)
  expect(rig.run(rig.client.fetch('t', 0)).records![22]).toBe(0b1001)
  const { topics } = rig.send('ListOffsets', { topics: [{ name: 't', partitions: [{ timestamp: times[0] + 1 }] }] })
  expect(topics[0].partitions).toMatchObject([{ offset: 1, timestamp: times[1] }])
})

test('a name with two underscores is ordinary, unless it is internal', () => {
  for (const name of [...INTERNAL_TOPICS, '__naru.later', '__proto__', '__consumer_offsets'])
    expect(create({}, name)).toBe('INVALID_TOPIC_EXCEPTION')
  const name = '__debezium-heartbeat.shop'
  rig.actAs('connect', [{ actions: ['create', 'read', 'write'], topics: ['__*'] }])
  expect([create({}, name), rig.write(name, ['x']), rig.broker.image.names]).toEqual([null, 0, [name]])
  for (const internal of INTERNAL_TOPICS) expect(create({}, internal)).toBe('TOPIC_AUTHORIZATION_FAILED')
})

test('a producer continues after it has given up a first batch that was too large', () => {
  create({ 'max.message.bytes': '100' })
  const producerId = rig.newProducerId()
  const write = (value: string, sequence: number) => rig.write('t', [value], { producerId, sequence })
  expect([write('x'.repeat(200), 0), write('a', 1), write('b', 2), write('a', 1), write('b', 2)]).toEqual([
    'MESSAGE_TOO_LARGE',
    'NOT_ENOUGH_REPLICAS',
    'NOT_ENOUGH_REPLICAS',
    0,
    1,
  ])
})

test('a new group each minute stays below the notice of the limit until the first has become idle', () => {
  expect(limits.GROUP_IDLE_MS / 60_000).toBeLessThan(CAPACITY_NOTICE_SHARE * limits.GROUPS_MAX)
})

test("clearing a broker's throttle succeeds, and setting one fails", () => {
  const alter = (...operations: number[]): string | null => {
    const names = ['leader.replication.throttled.rate', 'follower.replication.throttled.rate']
    const configs = operations.map((configOperation, i) => ({ name: names[i], configOperation, value: '1' }))
    return rig.errorFrom('IncrementalAlterConfigs', { resources: [{ resourceType: 4, resourceName: '1', configs }] })
  }
  expect([alter(1, 1), alter(1, 0)]).toEqual([null, 'INVALID_REQUEST'])
  rig.actAs('reader', [{ actions: ['read'], topics: ['t'] }])
  expect(alter(1, 1)).toBe('CLUSTER_AUTHORIZATION_FAILED')
})
