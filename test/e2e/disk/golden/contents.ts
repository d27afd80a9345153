// Writes and reads back the contents of a golden data folder. The release that the folder is named after ran `fill`
// once. `picture` must return the same result on that release and on every later one.

import type { BrokerProcess } from '../../../support/broker-process.ts'

const PARTITION_RECORDS = 40

/** Topic settings that retain records for a century, and idempotency keys and producer sequences for a month. */
export const KEPT = {
  retentionMs: 100 * 365 * 86_400_000,
  segmentMs: 100 * 365 * 86_400_000,
  idempotencyMs: 30 * 86_400_000,
}

/** Requests whose retries every later release must recognise as duplicates. */
export const KEYED = {
  path: '/v1/topics/orders/records',
  key: 'golden-1',
  body: { records: [{ value: { once: true } }] },
}
export const NUMBERED = { path: '/v1/topics/numbered/partitions/0/records', seq: 3, body: 'numbered 3' }

export async function fill(broker: BrokerProcess): Promise<void> {
  await broker.call('PUT', '/v1/topics/orders', { partitions: 3, config: { ...KEPT, segmentBytes: 1 << 20 } })
  for (let i = 0; i < PARTITION_RECORDS; i++) {
    const key = `customer-${i % 7}`
    const headers = { trace: `t-${i}`, city: 'Zürich' }
    const value = { i, price: '1234567890.12345678901234567890', note: 'naïve — 나루' }
    await broker.call('POST', '/v1/topics/orders/records', {
      records: [{ key, value, headers, tags: [`t${i % 3}`, 'all'] }],
    })
  }
  for (const compression of ['gzip', 'zstd']) {
    await broker.call('PUT', `/v1/topics/${compression}`, { config: { ...KEPT, compression } })
    const records = Array.from({ length: 200 }, (_, i) => ({
      key: `k${i}`,
      value: `${compression} ${i} `.repeat(20),
      tags: [`g${i % 4}`],
    }))
    await broker.call('POST', `/v1/topics/${compression}/records`, { records })
  }
  await broker.call('PUT', '/v1/topics/raw', { config: KEPT })
  await sent(broker, '/v1/topics/raw/records?key=raw&tags=a&timestamp=1700000000000', new Uint8Array([0, 255, 1, 254]))
  await sent(broker, '/v1/topics/raw/records?key=raw&tombstone=true', '')

  await broker.call('PUT', '/v1/topics/latest', { config: { ...KEPT, cleanup: 'compact' } })
  const latest = Array.from({ length: 60 }, (_, i) => ({ key: `k${i % 5}`, value: i }))
  await broker.call('POST', '/v1/topics/latest/records', { records: latest })

  await broker.call('PUT', '/v1/topics/trimmed', { config: KEPT })
  for (let i = 0; i < 5; i++) await broker.call('POST', '/v1/topics/trimmed/records', { value: i })
  await broker.call('POST', '/v1/topics/trimmed/trim', { partition: 0, beforeOffset: 3 })

  await broker.call('PUT', '/v1/topics/gone', {})
  await broker.call('POST', '/v1/topics/gone/records', { value: 1 })
  await broker.call('DELETE', '/v1/topics/gone')

  await sent(broker, KEYED.path, JSON.stringify(KEYED.body), {
    'idempotency-key': KEYED.key,
    'content-type': 'application/json',
  })
  await broker.call('PUT', '/v1/topics/numbered', { config: KEPT })
  const producer = await broker.call<Producer>('POST', '/v1/producers')
  for (let seq = 0; seq <= NUMBERED.seq; seq++)
    await sent(broker, NUMBERED.path, `numbered ${seq}`, numbersOf(producer, seq))

  await broker.call('PUT', '/v1/groups/readers/members/one', { topics: ['orders', 'zstd'] })
  const polled = await broker.call<{ cursor: string }>('POST', '/v1/groups/readers/members/one/poll?limit=10&wait=2s')
  await broker.call('POST', `/v1/groups/readers/members/one/poll?limit=1&commit=${polled.cursor}`)
  await broker.call('DELETE', '/v1/groups/readers/members/one')
}

interface Producer {
  producerId: number
  producerEpoch: number
}

/** The producer id and epoch that the broker assigned in `fill`. */
export const FIRST_PRODUCER: Producer = { producerId: 1, producerEpoch: 0 }

export function numbersOf({ producerId, producerEpoch }: Producer, seq: number): Record<string, string> {
  return { 'producer-id': `${producerId}`, 'producer-epoch': `${producerEpoch}`, 'producer-seq': `${seq}` }
}

export async function sent(
  broker: BrokerProcess,
  path: string,
  body: string | Uint8Array<ArrayBuffer>,
  headers: Record<string, string> = {},
): Promise<Response> {
  const response = await fetch(broker.url + path, { method: 'POST', body, headers, proxy: '' })
  if (!response.ok) throw new Error(`POST ${path}: ${response.status} ${await response.text()}`)
  return response
}

/** Returns everything that a client can read from the broker, keyed by request path or label. */
export async function picture(broker: BrokerProcess): Promise<Record<string, unknown>> {
  const seen: Record<string, unknown> = {}
  const { topics } = await broker.call<{ topics: { topic: string; partitions: number | unknown[] }[] }>(
    'GET',
    '/v1/topics',
  )
  seen['topics'] = topics.map(({ topic }) => topic)
  for (const { topic } of topics) {
    const path = `/v1/topics/${topic}/records?limit=10000&maxBytes=8MiB`
    const { records } = await broker.call<{ records: { partition: number; offset: number }[] }>('GET', path)
    seen[path] = records.sort((a, b) => a.partition - b.partition || a.offset - b.offset)
    const stored = await fetch(`${broker.url}/v1/topics/${topic}/partitions/0/batches?maxBytes=8MiB`, { proxy: '' })
    seen[`${topic} batches`] = Bun.hash(await stored.bytes()).toString(16)
  }
  const { offsets } = await broker.call<{ offsets: unknown[] }>('GET', '/v1/groups/readers/offsets')
  seen['readers'] = offsets
  return seen
}
