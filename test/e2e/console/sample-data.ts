// The data that the tests of the console's appearance display.

import type { Stats } from '../../../openapi/client/types.gen.ts'
import type { BrokerProcess } from '../../support/broker-process.ts'

const SAMPLES = 60

export async function createSampleData(broker: BrokerProcess): Promise<void> {
  for (const topic of ['orders', 'mail', 'clicks']) await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 3 })
  const records = Array.from({ length: 100 }, (_, i) => ({
    key: `customer-${i % 7}`,
    value: { order: i, total: i * 2.5 },
  }))
  await broker.call('POST', '/v1/topics/orders/records', { records })
  await broker.call('PUT', '/v1/groups/billing/members/worker', { topics: ['orders'], sessionMs: 300_000 })
  const offsets = [0, 1, 2].map((partition) => ({ topic: 'orders', partition, nextOffset: 0 }))
  await broker.call('PUT', '/v1/groups/billing/offsets', { member: 'worker', offsets })
  await broker.call('PUT', '/v1/topics/mail/queues/send')
  await broker.call('POST', '/v1/topics/mail/records', { records: records.slice(0, 5) })
  await broker.call('PUT', '/v1/schedules/nightly', { cron: '0 3 * * *', topic: 'mail', record: { value: 'report' } })
}

/** Replaces each series with ten minutes of a different wave. A new broker has few samples, and their lines coincide. */
export function fillWithWaves(stats: Stats): Stats {
  const stepMs = 10_000
  const from = new Date(Date.now() - SAMPLES * stepMs).toISOString()
  const wave = (phase: number): number[] =>
    Array.from({ length: SAMPLES }, (_, i) => Math.round(600 + 300 * Math.sin(i / 5 + phase)))
  const brokers = stats.brokers.map((broker) => {
    const series = Object.fromEntries(Object.keys(broker.series).map((name, i) => [name, wave(i)]))
    return { ...broker, from, series }
  })
  return { ...stats, stepMs, brokers }
}
