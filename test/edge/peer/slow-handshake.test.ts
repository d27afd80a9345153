// Tests that brokers connect although each handshake takes longer than the initial timeout.

import { expect, test } from 'bun:test'
import type { Clock } from '../../../src/core/foundation/ports/index.ts'
import { systemClock } from '../../../src/edge/host/index.ts'
import { DelayingProxy } from '../../support/delaying-proxy.ts'
import { waitForCondition, withPeerNodes } from './peer-rig.ts'

const SPEEDUP = 20
const ROUND_TRIP_MS = 3_000
const clock: Clock = {
  ...systemClock,
  monotonic: () => systemClock.monotonic() * SPEEDUP,
  wakeAt: (atMs, wake) => systemClock.wakeAt(atMs / SPEEDUP, wake),
}

test('an introduction and both channels succeed over a link with a round trip of 3 seconds', async () => {
  const proxies = [1, 2].map(() => new DelayingProxy(() => ROUND_TRIP_MS / SPEEDUP))
  const addresses = proxies.map(({ port }) => `http://127.0.0.1:${port}`)
  await withPeerNodes(async (make) => {
    const nodes = addresses.map((address, i) => make(i + 1, { address, clock }).start())
    for (const [i, { address }] of nodes.entries()) proxies[i].target = Number(new URL(address).port)
    nodes[1].transport.know(1, addresses[0])
    await waitForCondition(() => nodes.every(({ news }) => news.length > 0), 20_000)
    // An attempt every 300 ms would make more than a hundred.
    expect(nodes[0].raws.length).toBeLessThan(70)
  }).finally(() => proxies.forEach((proxy) => proxy.stop()))
})
