// Tests topics that have the partitioner of their Kafka producers.

import { expect, test } from 'bun:test'
import { clusterRecordCodec } from '../../../../src/core/cluster/metadata/records.ts'
import { parseTopicBackup, topicBackupRecords } from '../../../../src/core/cluster/metadata/topics/restoring.ts'
import type { Partitioner } from '../../../../src/core/foundation/base/index.ts'
import { keyOrderFindings } from '../../../../src/core/health/index.ts'
import { HashSlotToPartitionTable } from '../../../../src/core/storage/record/index.ts'
import { buildIdempotencyKey } from '../../../support/broker-rig.ts'
import { encodeBatch } from '../../../support/kafka/batches.ts'
import { errorOf, KafkaRig } from './kafka-rig.ts'
import kafkajs from 'kafkajs'

const PARTITIONS = [0, 1, 2, 3, 4, 5]
const KEYS = Array.from({ length: 60 }, (_, i) => `${'é'.repeat(i % 5)}${i * 37}`)
const RECORDS = KEYS.map((key) => ({ key, value: key }))
const REFERENCES = {
  murmur2: (key: Buffer) =>
    kafkajs.Partitioners.DefaultPartitioner()({
      topic: 't',
      partitionMetadata: PARTITIONS.map((partitionId) => ({ partitionId })) as never,
      message: { key, value: null },
    }),
  crc32: (key: Buffer) => Bun.hash.crc32(key) % 6,
  fnv1a: (key: Buffer) =>
    Math.abs(
      Number(key.reduce((hash, byte) => BigInt.asIntN(32, (hash ^ BigInt(byte)) * 16_777_619n), 2_166_136_261n)) % 6,
    ),
}
const NAMES = Object.keys(REFERENCES) as (keyof typeof REFERENCES)[]

const start = () => new KafkaRig().start().create('t', 6)
const alter = (rig: KafkaRig, partitioner: Partitioner, config = {}) =>
  rig.submit({ kind: 'alter-topic', name: 't', config, partitioner })
const write = (rig: KafkaRig, partition: number, ...keys: string[]) =>
  rig.run(
    rig.client.produce(
      't',
      encodeBatch(keys.map((key) => ({ key: Buffer.from(key).toString('latin1'), value: 'kafka' }))),
      partition,
    ),
  )
const readKinds = (rig: KafkaRig) =>
  new Set(KEYS.map((key) => rig.run(rig.broker.keys.read({ topic: 't', key: Buffer.from(key) })).kind))

test.each(NAMES)('with %s, a topic that Kafka clients wrote gains an index, and HTTP writes follow them', (name) => {
  const rig = start()
  for (const key of KEYS) write(rig, REFERENCES[name](Buffer.from(key)), key)
  expect(alter(rig, name, { keyIndex: 'on' })).toBe('altered')
  expect(readKinds(rig.restart())).toEqual(new Set(['found']))
  expect(rig.produce('t', RECORDS).splitsKeys).toBeUndefined()
  for (const [partition, records] of rig.records('t').entries())
    for (const { key } of records) expect(REFERENCES[name](Buffer.from(key!))).toBe(partition)
  expect([keyOrderFindings(rig.broker), alter(rig, 'naru')]).toEqual([[], 'invalid-topic'])
  const archived = Array.from(topicBackupRecords(rig.broker.image), (record) => clusterRecordCodec.encode(record))
  expect(parseTopicBackup(archived).topics).toMatchObject([{ partitioner: name }])
})

test.each(NAMES)('%s hashes only the given bytes, and indexes the active partitions', (name) => {
  const table = new HashSlotToPartitionTable(
    PARTITIONS.map((one) => one + 10),
    name,
  )
  expect(table.partitionOfKey(Buffer.from('[order]'), 1, 6)).toBe(10 + REFERENCES[name](Buffer.from('order')))
})

test('a misplaced key gives a notice, and with an index rejects its whole batch', () => {
  const rig = start()
  const [own, foreign] = [0, 1].map((partition) =>
    KEYS.find((key) => REFERENCES.crc32(Buffer.from(key)) === partition)!,
  )
  alter(rig, 'crc32')
  expect([errorOf(write(rig, 0, foreign)), keyOrderFindings(rig.broker).length]).toEqual([null, 1])
  alter(rig, 'crc32', { keyIndex: 'on' })
  const refused = write(rig, 0, ...Array<string>(12_000).fill(own), foreign)
  expect([errorOf(refused), refused.errorMessage]).toEqual(['POLICY_VIOLATION', expect.stringContaining('crc32')])
  expect([rig.values('t').length, errorOf(write(rig, 0, own))]).toEqual([1, null])
})

test('a retry stores nothing again, whether its first attempt came before or after a change', () => {
  const rig = start()
  const send = (key: string) => rig.produce('t', RECORDS, { idempotency: buildIdempotencyKey(key) })
  send('before')
  alter(rig, 'murmur2')
  rig.pass(10)
  send('after')
  alter(rig, 'crc32')
  rig.crash()
  expect([send('before').replayed, send('after').replayed, rig.values('t').length]).toEqual([
    true,
    true,
    2 * KEYS.length,
  ])
})

test('the default partitioner applies to the topics that Kafka clients create', () => {
  const rig = start().listen({ partitioner: 'murmur2' })
  const create = (name: string) => rig.send('Metadata', { topics: [{ name }], allowAutoTopicCreation: true })
  create('auto')
  rig.send('CreateTopics', {
    topics: [
      { name: 'own', numPartitions: 1, replicationFactor: 1, configs: [{ name: 'naru.partitioner', value: 'crc32' }] },
    ],
  })
  rig.send('AlterConfigs', { resources: [{ resourceType: 2, resourceName: 'own', configs: [] }] })
  expect(['auto', 'own', 't'].map((name) => rig.broker.image.topicNamed(name)!.partitioner)).toEqual([
    'murmur2',
    'crc32',
    undefined,
  ])
})
