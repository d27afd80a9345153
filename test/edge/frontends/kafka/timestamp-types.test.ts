// Tests that a record keeps the type of timestamp that its topic had when the record was written.

import { beforeEach, expect, test } from 'bun:test'
import { TIMESTAMP_TYPE_CHANGES_MAX } from '../../../../src/core/cluster/metadata/kafka-topic-fields.ts'
import { decodeBatches, encodeBatch } from '../../../support/kafka/batches.ts'
import { KafkaRig } from './kafka-rig.ts'

let rig: KafkaRig
beforeEach(() => void (rig = new KafkaRig().start().create('t', 1)))

function setType(value: string | null): void {
  const configs = value === null ? [] : [{ name: 'message.timestamp.type', value }]
  expect(rig.errorFrom('AlterConfigs', { resources: [{ resourceType: 2, resourceName: 't', configs }] })).toBeNull()
  rig.pass(10)
}

/** Returns the timestamp that the producer is told. */
function write(timestamp: number): number {
  const { logAppendTimeMs } = rig.run(rig.client.produce('t', encodeBatch([{ value: 'x', timestamp }])))
  return logAppendTimeMs < 0 ? timestamp : logAppendTimeMs
}

const readTimes = (): unknown[] => rig.read('t').records.map(({ timestamp }) => timestamp)

test('fetches and searches agree with the acknowledgements after each change, and after a restart', () => {
  const times: number[] = []
  for (const type of [null, 'LogAppendTime', 'LogAppendTime', 'CreateTime', 'LogAppendTime', null]) {
    setType(type)
    times.push(write(times.length + 1))
    expect(readTimes()).toEqual(times)
    for (const timestamp of times) {
      const { topics } = rig.send('ListOffsets', { topics: [{ name: 't', partitions: [{ timestamp }] }] })
      const offset = times.findIndex((time) => time >= timestamp)
      expect(topics[0].partitions).toMatchObject([{ offset, timestamp: times[offset] }])
    }
  }
  rig.crash()
  expect(readTimes()).toEqual(times)
  const bytes = Buffer.from(rig.run(rig.client.fetch('t', 0)).records!)
  const attributes: number[] = []
  for (let at = 0; at < bytes.length; at += 12 + bytes.readInt32BE(at + 8)) attributes.push(bytes[at + 22])
  expect(attributes).toEqual([0, 8, 8, 0, 8, 0])
})

test('a fetch that waits during a change returns the new type', () => {
  const fetched = rig.listener.connect().fetch('t', 0, { maxWaitMs: 10_000 })
  rig.pass(10)
  setType('LogAppendTime')
  const timestamp = write(1)
  expect(decodeBatches(rig.run(fetched).records).records).toMatchObject([{ timestamp }])
})

test('the first records keep their type when the list of changes overflows', () => {
  write(1)
  for (let i = 0; i <= TIMESTAMP_TYPE_CHANGES_MAX; i++) setType(i % 2 === 0 ? 'LogAppendTime' : null)
  const last = write(2)
  rig.crash()
  expect(readTimes()).toEqual([1, last])
})
