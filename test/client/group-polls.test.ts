// Tests where a group member sends its polls, and how large they are. Two proxies stand for a balancer and a coordinator.

import { afterAll, expect, test } from 'bun:test'
import { Consumer } from '../../src/client/index.ts'
import { BrokerFixture } from './broker-fixture.ts'
import { badGatewayResponse, FaultyProxy } from './faulty-proxy.ts'

const fixture = await BrokerFixture.start()
afterAll(() => fixture.end())
await fixture.broker.setUp('PUT', '/v1/topics/t', { partitions: 1 })
await fixture.broker.setUp('POST', '/v1/topics/t/records', Array(30).fill({ value: 'x'.repeat(100_000) }))

const createMember = (options) =>
  new Consumer({ topics: 't', group: crypto.randomUUID(), transports: ['poll'], onWarning() {}, ...options })

const FAULTS = {
  works: () => null,
  hangs: () => ({ kind: 'hold-request', until: new Promise(() => {}) }),
  'is another server': () => ({ kind: 'refuse', response: new Response('<html>') }),
  'fails later': (nth) => (nth < 3 ? null : { kind: 'refuse', response: badGatewayResponse() }),
}

test.each([
  [undefined, true, 'works', ['whoami', 'poll']],
  [undefined, false, 'works', []],
  ['any', false, 'works', ['whoami', 'poll']],
  ['none', true, 'works', []],
  [undefined, true, 'hangs', ['whoami']],
  ['any', false, 'is another server', ['whoami']],
  [undefined, true, 'fails later', ['whoami', 'poll']],
])(
  'with followLeader %p, a coordinator (listed: %p) that %s gets %j',
  async (followLeader, isListed, fault, expected) => {
    await using cleanup = new AsyncDisposableStack()
    const [balancer, coordinator] = [0, 1].map(() =>
      cleanup.adopt(new FaultyProxy(() => fixture.url), (one) => void one.end()),
    )
    const seen: string[] = []
    balancer.fault = () => ({ kind: 'name-leader', url: coordinator.url })
    coordinator.fault = ({ url }, nth) => (seen.push(...(/whoami|poll/.exec(url) ?? [])), FAULTS[fault](nth))
    const brokers = isListed ? [balancer.url, coordinator.url] : balancer.url
    await using consumer = createMember({ brokers, followLeader, prefetchRecords: 1 })
    const offsets: number[] = []
    for await (const { offset } of consumer) if (offsets.push(offset) === 30) break
    expect(offsets).toEqual([...Array(30).keys()])
    expect([...new Set(seen)]).toEqual(expected)
    expect(seen.lastIndexOf('whoami')).toBeLessThan(1)
  },
)

test.each([{}, { group: undefined }])('only pageBytes allows pages above 1 MiB with %o', async (options) => {
  for (const [size, count] of [
    [{ prefetchBytes: 8 << 20 }, 10],
    [{ pageBytes: 1, prefetchBytes: 1 }, 1],
    [{ pageBytes: 1 << 30 }, 30],
  ]) {
    await using consumer = createMember({ brokers: fixture.url, ...size, ...options })
    const batches = consumer.batches()
    const { value } = await batches.next()
    await batches.return()
    expect(value.records).toHaveLength(count)
  }
})
