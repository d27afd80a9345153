// Measures the memory used per idle subscriber and the time for one record to reach all subscribers.

import { createScratchFolder } from '../support/broker-process.ts'
import { CountingSubscribers } from './push-load.ts'
import { rssBytes, startBroker } from './servers.ts'

const WARM_UP_SUBSCRIBERS = 500
/** Time allowed for one-time allocations and garbage collection to settle. */
const SETTLE_MS = 1_500

export async function benchIdleSubscribers(short: boolean): Promise<string[]> {
  const count = short ? 2_000 : 10_000
  const scratch = createScratchFolder('bench')
  const broker = await startBroker(scratch.folder)
  try {
    await broker.call('PUT', '/v1/topics/t', { partitions: 1 })
    const subscribed = {
      port: broker.port,
      path: '/v1/ws',
      hello: { op: 'subscribe', id: 's', topics: ['t'], from: 'latest' },
    }
    const warm = await CountingSubscribers.open({ ...subscribed, count: WARM_UP_SUBSCRIBERS })
    await Bun.sleep(SETTLE_MS)
    const before = rssBytes(broker.pid)
    const subscribers = await CountingSubscribers.open({ ...subscribed, count })
    await Bun.sleep(SETTLE_MS)
    const each = (rssBytes(broker.pid) - before) / count
    const startedAt = performance.now()
    await broker.call('POST', '/v1/topics/t/records', [{ value: 1 }])
    await subscribers.waitForDelivery(1)
    const reachedMs = performance.now() - startedAt
    warm.close()
    subscribers.close()
    return [
      `${count} idle subscribers: ${(each / 1024).toFixed(1)} KB each; one record reaches all within ${reachedMs.toFixed(0)} ms`,
    ]
  } finally {
    await broker.kill()
    scratch.remove()
  }
}
