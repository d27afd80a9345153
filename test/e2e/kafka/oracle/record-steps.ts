// The steps of the comparison that write and read records.

import type { SimRandom } from '../../../sim/random.ts'
import { waitUntil } from '../../../support/broker-process.ts'
import { BASE_TIMESTAMP, encodeBatch, type KafkaRecord, reseal } from '../../../support/kafka/batches.ts'
import { type FetchOptions, fetchRequest, produceRequest } from '../../../support/kafka/wire-client.ts'
import type { Round } from './round.ts'

const UNKNOWN_UUID = '12'.repeat(16)

function randomRecords(random: SimRandom): KafkaRecord[] {
  const bytes = (): string | null =>
    random.pick([null, '', 'text', '{"a": 1}', '[1,\n2]', '42', '"quoted"', '\xff\0\xfe', 'json'])
  const name = (): string =>
    random.pick(['', 'id', 'größe', 'a;null', 'b;base64', 'naru-null-value', 'naru-value-type'])
  return Array.from({ length: random.int(2, 4) }, () => ({
    key: bytes(),
    value: bytes(),
    headers: Array.from({ length: random.int(0, 3) }, () => [name(), bytes()] as const),
    timestamp: BASE_TIMESTAMP + random.int(0, 100_000),
  }))
}

export async function readSteps(round: Round): Promise<void> {
  const { name, topicId } = await round.createTopic('log', { 'compression.type': 'uncompressed' })
  let end = 0
  for (const codec of ['none', 'gzip', 'snappy', 'xerial', round.version('Produce') >= 7 ? 'zstd' : 'none'] as const) {
    const records = randomRecords(round.random)
    end += records.length
    const request = { ...produceRequest(name, encodeBatch(records, { codec })), acks: round.random.pick([1, -1]) }
    await round.step('Produce', `with ${codec}`, request)
  }
  await waitUntil(async () => (await round.client.fetch(name, 0)).highWatermark === end)
  const epoch = (await round.client.send('Metadata', { topics: [{ name }] })).topics[0].partitions[0].leaderEpoch

  const fetch = (step: string, offset: number, options: FetchOptions = {}): Promise<unknown> =>
    round.step('Fetch', step, fetchRequest(name, offset, { topicId, ...options }))
  await fetch('from the start', 0, { isolationLevel: round.random.int(0, 1), currentLeaderEpoch: epoch })
  await fetch('at the end', end, { maxWaitMs: 20 })
  await fetch('past the end', end + 1)
  await fetch('at a negative offset', -5)
  await fetch('of one byte', 0, { partitionMaxBytes: 1 })
  await fetch('of an unknown partition', 0, { partition: 2 })
  await fetch('in a future epoch', end, { currentLeaderEpoch: epoch + 1 })
  await fetch('in an unknown session', end, { sessionId: 7, sessionEpoch: 3 })
  const select = ({ sessionId }: { sessionId: number }): boolean => sessionId !== 0
  const opening = fetchRequest(name, end, { topicId, sessionEpoch: 0 })
  const { sessionId } = await round.step('Fetch', 'that opens a session', opening, { select })
  const inSession = (step: string, sessionEpoch: number, request: object): Promise<unknown> =>
    round.step(
      'Fetch',
      `in a session ${step}`,
      { minBytes: 1, ...request, sessionId, sessionEpoch },
      {
        select: (response) => ({ ...response, sessionId: select(response) }),
      },
    )
  if (round.version('Fetch') >= 7) {
    await inSession('without news', 1, {})
    await inSession('with a wrong epoch', 9, {})
    await inSession('that adds a partition', 2, fetchRequest(name, 0, { topicId, partition: 1 }))
    await inSession('that rewinds', 3, fetchRequest(name, 0, { topicId }))
    await inSession('that does not move on', 4, {})
    await inSession('that forgets a partition', 5, { forgottenTopicsData: [{ topic: name, topicId, partitions: [0] }] })
    await inSession('that ends it', -1, {})
    await inSession('that has ended', 6, {})
  }
  await round.step('Fetch', 'of an unknown topic', fetchRequest('missing', 0, { topicId: UNKNOWN_UUID }))

  const list = (step: string, timestamp: number, more: object = {}): Promise<unknown> =>
    round.step('ListOffsets', step, { replicaId: -1, topics: [{ name, partitions: [{ timestamp, ...more }] }] })
  for (const timestamp of [-1, -2, -3, -4, 0, BASE_TIMESTAMP + round.random.int(50_000, 100_000), 2 * BASE_TIMESTAMP]) {
    await list(`at ${timestamp}`, timestamp)
    await list(`at ${timestamp} in an empty partition`, timestamp, { partitionIndex: 1 })
  }
  await list('in an unknown partition', -1, { partitionIndex: 2 })
  await list('in a future epoch', -1, { currentLeaderEpoch: epoch + 1 })
  for (const [step, partition] of Object.entries({
    'of the current epoch': { leaderEpoch: epoch },
    'of a future epoch': { leaderEpoch: epoch + 1 },
    'of no epoch': { leaderEpoch: -1 },
    'in an empty partition': { leaderEpoch: epoch, partition: 1 },
    'in an unknown partition': { partition: 2 },
  })) {
    await round.step('OffsetForLeaderEpoch', step, {
      replicaId: -1,
      topics: [{ topic: name, partitions: [partition] }],
    })
  }
  for (const offset of [3, 1, end + 1, -2, -1]) {
    const partitions = [{ offset }, { partitionIndex: 2 }]
    await round.step('DeleteRecords', `before ${offset}`, { timeoutMs: 30_000, topics: [{ name, partitions }] })
    await list(`after a deletion before ${offset}`, -2)
  }
  await fetch('below the start', 0)
}

export async function writeSteps(round: Round): Promise<void> {
  const { name } = await round.createTopic('writes', { 'cleanup.policy': 'compact' })
  const record = { key: 'k', value: 'v' }
  const produce = (step: string, batch: Uint8Array | null, partition = 0): Promise<unknown> =>
    round.step('Produce', step, produceRequest(name, batch, partition))
  const valid = encodeBatch([record])
  const changed = (at: number, byte: number): Buffer => Buffer.from(valid).fill(byte, at, at + 1)
  await round.step('Produce', 'with invalid acks', { ...produceRequest(name, valid), acks: 2 })
  await round.step('Produce', 'to an unknown topic', produceRequest('missing', valid))
  await produce('to an unknown partition', valid, 2)
  await produce('with a wrong checksum', changed(30, 9))
  await produce('of no bytes', new Uint8Array(0))
  await produce('of no records', encodeBatch([]))
  await produce('of a truncated batch', valid.subarray(0, -1))
  await produce('of two batches', Buffer.concat([valid, valid]))
  await produce('of a control batch', reseal(changed(22, 32)))
  await produce('with a wrong count', reseal(changed(60, 2)))
  await produce('with a wrong record length', reseal(changed(61, 4)))
  await produce('with corrupt gzip', reseal(changed(22, 1)))
  await produce('without a key', encodeBatch([record, 'keyless']))
  await produce('of a huge record', encodeBatch([{ key: 'k', value: 'x'.repeat(1_100_000) }]))
  await round.step('DeleteRecords', 'in a compacted topic', { topics: [{ name, partitions: [{}] }] })

  await waitUntil(async () => (await round.client.send('InitProducerId', { transactionalId: null })).errorCode === 0)
  const { producerId } = await round.step('InitProducerId', 'without a transaction', { transactionalId: null })
  for (const [step, sequence, producerEpoch] of [
    ['of the first sequence', 0, 0],
    ['of the next sequence', 2, 0],
    ['of a duplicate', 0, 0],
    ['after a sequence gap', 6, 0],
    ['of overlapping sequences', 3, 0],
    ['in a new epoch without a restart', 4, 1],
    ['in a new epoch', 0, 1],
    ['in an old epoch', 4, 0],
    ['without a sequence', -1, 1],
  ] as const) {
    await produce(step, encodeBatch([record, record], { producerId, producerEpoch, sequence }))
  }
  await produce('of a huge key', encodeBatch([{ key: 'k'.repeat(40_000) }]))
  await produce('of a future timestamp', encodeBatch([{ key: 'k', timestamp: 3 * BASE_TIMESTAMP }]), 1)
  await produce('that skips the first sequence', encodeBatch([record], { producerId, sequence: 2 }), 1)
  await round.step('InitProducerId', 'with an empty name', { transactionalId: '', transactionTimeoutMs: 1_000 })
}
