// Tests that a reader passes each kind of gap with each version of Fetch, also after retention has deleted the gap.

import { beforeEach, describe, expect, test } from 'bun:test'
import { decodeBatches } from '../../../support/kafka/batches.ts'
import { fetchRequest } from '../../../support/kafka/wire-client.ts'
import { errorOf, KafkaRig } from './kafka-rig.ts'

const WAIT_MS = 500

let rig: KafkaRig
beforeEach(() => void (rig = new KafkaRig().start().create('t', 1, { retentionMs: 120_000, segmentMs: 60_000 })))

/** Each appends two offsets that a `read_committed` consumer does not see. */
const GAPS: Record<string, () => unknown> = {
  markers: () => [rig.transact('t', [], 'commit'), rig.transact('t', [], 'commit')],
  'an aborted transaction': () => rig.transact('t', ['x'], 'abort'),
  'expired records': () => {
    rig.produce(
      't',
      ['x', 'y'].map((value) => ({ value, ttlMs: 1_000 })),
    )
    rig.pass(2_000)
  },
}

function fetchAt(offset: number, version = 12, isolationLevel = 1) {
  const startMs = rig.clock.monotonic()
  const request = fetchRequest('t', offset, { isolationLevel, maxWaitMs: WAIT_MS })
  const [response] = rig.send('Fetch', request, version).responses[0].partitions
  const { records, nextOffset } = decodeBatches(response.records, offset)
  return {
    error: errorOf(response),
    values: records.map(({ value }) => value),
    nextOffset,
    hasWaited: rig.clock.monotonic() - startMs >= WAIT_MS,
    bytes: Buffer.from(response.records ?? []),
  }
}

function awaitRetention(): void {
  rig.pass(600_000)
  expect(rig.values('t')).toEqual([])
}

describe.each(Object.entries(GAPS))('after %s', (_, appendGap) => {
  beforeEach(() => {
    rig.write('t', ['first'])
    appendGap()
  })

  test.each([
    [4, { baseOffset: 0n, attributes: 0x30, count: 1 }],
    [5, { baseOffset: 1n, attributes: 0, count: 0 }],
    [10, { baseOffset: 1n, attributes: 0, count: 0 }],
    [11, { baseOffset: 2n, attributes: 0x30, count: 1 }],
  ])('Fetch %d reaches the end with the batch that its clients pass', (version, batch) => {
    expect(fetchAt(0, version)).toMatchObject({ values: ['first'], nextOffset: version < 11 ? 1 : 3 })
    const { bytes, ...seen } = fetchAt(1, version)
    expect(seen).toEqual({ error: null, values: [], nextOffset: 3, hasWaited: version < 11 })
    expect({ baseOffset: bytes.readBigInt64BE(0), attributes: bytes[22], count: bytes.readInt32BE(57) }).toEqual(batch)
    expect(fetchAt(3, version)).toMatchObject({ bytes: Buffer.alloc(0), hasWaited: true })
  })

  test('rskafka, which cannot decode a marker, gets an empty batch', () => {
    rig.send('ApiVersions', { clientSoftwareName: 'rskafka', clientSoftwareVersion: '0.6.0' }, 3)
    const { bytes, ...seen } = fetchAt(1, 4)
    expect(seen).toEqual({ error: null, values: [], nextOffset: 3, hasWaited: true })
    expect({ attributes: bytes[22], count: bytes.readInt32BE(57) }).toEqual({ attributes: 0, count: 0 })
  })

  test.each([
    [0, 0],
    [1, 3],
  ])('a group at offset %d resumes at %d after retention', (committedOffset, resumed) => {
    fetchAt(0)
    rig.send('OffsetCommit', { groupId: 'g', topics: [{ name: 't', partitions: [{ committedOffset }] }] })
    awaitRetention()
    expect(rig.send('OffsetFetch', { groupId: 'g', topics: null }, 7).topics[0].partitions[0].committedOffset).toBe(
      resumed,
    )
  })

  test('retention resets only the reader that has missed a record', () => {
    fetchAt(0)
    appendGap()
    fetchAt(3)
    awaitRetention()
    expect(fetchAt(1)).toMatchObject({ error: null, nextOffset: 5 })
    rig.transact('t', ['new'], 'commit')
    for (const offset of [5, 1, 4]) expect(fetchAt(offset)).toMatchObject({ values: ['new'], nextOffset: 7 })
    expect(fetchAt(0).error).toBe('OFFSET_OUT_OF_RANGE')
    awaitRetention()
    expect([1, 5, 6].map((offset) => fetchAt(offset).error)).toEqual([
      'OFFSET_OUT_OF_RANGE',
      'OFFSET_OUT_OF_RANGE',
      null,
    ])
  })
})

test('deleted aborted records reset a reader that would have seen them', () => {
  rig.transact('t', ['x'], 'abort')
  fetchAt(0)
  awaitRetention()
  expect([fetchAt(0).error, fetchAt(0, 12, 0).error]).toEqual([null, 'OFFSET_OUT_OF_RANGE'])
})

test('two gaps that are read in reverse order do not hide the deleted record between them', () => {
  rig.transact('t', [], 'commit')
  rig.transact('t', ['a'], 'commit')
  rig.transact('t', ['b'], 'commit')
  fetchAt(4)
  rig.run(rig.client.fetch('t', 0, { isolationLevel: 1, partitionMaxBytes: 1 }))
  awaitRetention()
  expect([fetchAt(2).error, fetchAt(4).error]).toEqual(['OFFSET_OUT_OF_RANGE', null])
})

test('a marker does not move a reader into an open transaction', () => {
  rig.transact('t', ['a'], 'commit')
  const session = rig.transact('t', ['b'], 'leave open')
  expect(fetchAt(0)).toMatchObject({ values: ['a'], nextOffset: 2 })
  rig.send('EndTxn', { ...session, committed: true })
  expect(fetchAt(2)).toMatchObject({ values: ['b'], nextOffset: 4 })
})

test('a reader that has passed the last marker of a removed partition is in range', () => {
  rig.transact('t', ['a'], 'commit')
  rig.submit({ kind: 'alter-topic', name: 't', config: { kafkaProducers: 'off', idempotencyMs: 60_000 } })
  rig.submit({ kind: 'resize-topic', name: 't', count: 2 })
  rig.pass(600_000)
  expect(rig.broker.image.topicNamed('t')!.partitions[0].partition).toBe(1)
  expect([0, 1, 2].map((offset) => fetchAt(offset).error)).toEqual(['OFFSET_OUT_OF_RANGE', null, null])
})
