// Writes a golden data folder with a committed, an aborted, a single-request and an open transaction. The release that
// the folder is named after ran `fillTransactions` once.

import type { BrokerProcess } from '../../../support/broker-process.ts'
import { KEPT, sent } from './contents.ts'

/** A single-request transaction whose retry every later release must recognise as a duplicate. */
const ONE_SHOT = {
  key: 'golden-shot',
  body: JSON.stringify({ records: [{ topic: 'ledger', value: 'at once' }] }),
}

/** The transaction ids that a client still holds when the broker is upgraded. */
export interface Begun {
  readonly committed: string
  readonly aborted: string
  readonly open: string
}

export async function fillTransactions(broker: BrokerProcess): Promise<Begun> {
  for (const topic of ['source', 'ledger']) await broker.call('PUT', `/v1/topics/${topic}`, { config: KEPT })
  const begin = async (name: string): Promise<string> => {
    const { transaction } = await broker.call<{ transaction: string }>('POST', '/v1/transactions', {
      name,
      timeoutMs: 900_000,
    })
    await broker.call('POST', `/v1/topics/ledger/records?transaction=${transaction}`, { value: name })
    return transaction
  }
  await broker.call('POST', '/v1/topics/source/records', [{ value: 1 }, { value: 2 }])
  const committed = await begin('committed')
  const offsets = [{ topic: 'source', partition: 0, nextOffset: 2 }]
  await broker.call('POST', `/v1/transactions/${committed}/offsets`, { group: 'copiers', offsets })
  await broker.call('POST', `/v1/transactions/${committed}/commit`)
  const aborted = await begin('aborted')
  await broker.call('POST', `/v1/transactions/${aborted}/abort`)
  await shootAgain(broker)
  const open = await begin('open')
  await broker.call('POST', '/v1/topics/ledger/records', { value: 'behind' })
  return { committed, aborted, open }
}

export function shootAgain(broker: BrokerProcess): Promise<Response> {
  const headers = { 'idempotency-key': ONE_SHOT.key, 'content-type': 'application/json' }
  return sent(broker, '/v1/records', ONE_SHOT.body, headers)
}
