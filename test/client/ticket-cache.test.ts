// When a consumer's ticket is replaced, on a fake clock.

import { afterEach, beforeEach, expect, jest, test } from 'bun:test'
import { StopConsumerError, TicketCache } from '../../src/client/ticket-cache.ts'

beforeEach(() => void jest.useFakeTimers())
afterEach(() => void jest.useRealTimers())

async function advance(ms: number): Promise<void> {
  jest.advanceTimersByTime(ms)
  for (let turn = 0; turn < 10; turn++) await Promise.resolve()
}

const createTicket = (): string => `nt1.${btoa(JSON.stringify(['key:a', Date.now() + 600_000, 't']))}.signature`

/** Returns a cache whose function succeeds, then does what `second` does, and then succeeds again. */
async function openCache(second: () => Promise<string>) {
  const counts = { calls: 0, renewals: 0 }
  const cache = new TicketCache(() => (++counts.calls === 2 ? second() : createTicket()))
  cache.onRenewed = () => {
    counts.renewals++
  }
  return { cache, counts, first: await cache.get() }
}

test.each([
  ['fails', () => Promise.reject(new Error('down')), 5_000],
  ['hangs', () => new Promise<string>(() => {}), 30_000],
])('keeps the old ticket if the renewal before its expiry %s, and tries again', async (_, second, retryMs) => {
  const { cache, counts, first } = await openCache(second)
  await advance(480_000)
  expect([await cache.get(), counts]).toEqual([first, { calls: 2, renewals: 0 }])
  await advance(retryMs)
  expect(await cache.get()).not.toBe(first)
  expect(counts).toEqual({ calls: 3, renewals: 1 })
})

test('gives up the old ticket at once if the function stops the consumer', async () => {
  const { cache, counts } = await openCache(() => Promise.reject(new StopConsumerError('signed out')))
  await advance(480_000)
  expect(await cache.get().catch(String)).toContain('signed out')
  expect(counts).toEqual({ calls: 2, renewals: 1 })
})

test('ignores a ticket that was requested before the latest renewal', async () => {
  const { promise, resolve } = Promise.withResolvers<string>()
  const { cache, counts } = await openCache(() => promise)
  cache.renew()
  cache.renew()
  await advance(0)
  resolve('stale')
  await advance(0)
  expect([await cache.get(), counts.renewals]).toEqual([createTicket(), 1])
})
