// The part of the golden data folders that needs feature level 12: an API key with a name of 256 code points, and a
// request with a `sendId`. At this level, cancellations also store their ids, and the backup has a merged file.

import { expect } from 'bun:test'
import type { BrokerProcess } from '../../support/broker-process.ts'
import { expectEventually, readValues } from './reading.ts'

export interface Level12Manifest {
  keyName: string
}

const send = (broker: BrokerProcess) =>
  broker.call('POST', '/v1/topics/sent/records?sendId=0123456789abcdef0123456789abcdef', [{ value: 'once' }])

export async function writeLevel12Contents(broker: BrokerProcess): Promise<Level12Manifest> {
  const keyName = `z${'🔑'.repeat(255)}`
  await broker.call('POST', '/v1/keys', { name: keyName, grants: [{ actions: ['read'], topics: ['sent'] }] })
  await broker.call('PUT', '/v1/topics/sent', { partitions: 1, config: { retentionMs: -1, archive: 'off' } })
  await send(broker)
  return { keyName }
}

/** Checks that a retry of the request stores nothing. */
export async function expectSendIdRecognized(broker: BrokerProcess): Promise<void> {
  await expectEventually(() => readValues(broker, 'sent'), ['once'])
  await expectEventually(() => send(broker), { count: 1 })
  expect(await readValues(broker, 'sent')).toEqual(['once'])
}
