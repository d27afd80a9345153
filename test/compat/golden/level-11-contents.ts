// The part of the golden data folders that needs feature level 11: a protected topic, a record above 2 MiB, and the delay
// of a delayed record with an id. At this level, the contents of level 10 also store a change of the timestamp type and
// the order of cancellations.

import { expect } from 'bun:test'
import type { BrokerProcess } from '../../support/broker-process.ts'
import { expectEventually, readValues } from './reading.ts'

const TOPIC = '/v1/topics/documents'
const RECORD_BYTES_MAX = 4 * 2 ** 20
const LARGE_VALUE = 'large '.repeat(2 ** 19)

export async function writeLevel11Contents(broker: BrokerProcess): Promise<void> {
  const config = { retentionMs: -1, archive: 'off', protected: 'on', recordBytesMax: RECORD_BYTES_MAX }
  await broker.call('PUT', TOPIC, { partitions: 1, config })
  for (const value of [LARGE_VALUE, 'small']) await broker.produce('documents', [{ value }])
  await broker.call('POST', `${TOPIC}/records?delay=300d&scheduleId=reminder`, { value: 'reminder' })
}

/** Checks the stored contents without changing them. */
export async function expectLevel11Contents(broker: BrokerProcess): Promise<void> {
  await expectEventually(() => broker.call('GET', TOPIC), { config: { recordBytesMax: { value: RECORD_BYTES_MAX } } })
  const readFirst = async () => ({ isIntact: (await readValues(broker, 'documents'))[0] === LARGE_VALUE })
  await expectEventually(readFirst, { isIntact: true })
  expect(await broker.call('DELETE', TOPIC).catch(String)).toContain('topic-protected')
}

/** Checks the record that is not due yet. */
export function expectDelayedRecordWithId(broker: BrokerProcess): Promise<void> {
  const scheduled = [{ id: 'reminder', value: 'reminder' }]
  return expectEventually(() => broker.call('GET', `${TOPIC}/scheduled`), { scheduled })
}
