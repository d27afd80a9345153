// Sends the largest WebSocket frames from many clients to one broker, and checks its resident memory. The clients stay
// connected afterwards, because a socket keeps the buffer of its largest frame.

import { expect, test } from 'bun:test'
import { startStage } from '../../support/slow-clients/brokers.ts'
import { ROWS } from '../../support/slow-clients/rows.ts'

const GIB = 2 ** 30
const WRITERS = ROWS.filter(({ name }) => name === 'WebSocket produce')

test.each([
  { name: 'stall', clients: 1_000, bytesPerS: 0, memoryBytes: GIB, storedMin: 0 },
  { name: 'stall on a broker without a limit', clients: 1_000, bytesPerS: 0, memoryBytes: undefined, storedMin: 0 },
  { name: 'send 1 Mbit/s', clients: 100, bytesPerS: 125_000, memoryBytes: GIB, storedMin: 100 },
  { name: 'send 1 Mbit/s', clients: 1_000, bytesPerS: 125_000, memoryBytes: GIB, storedMin: 30 },
  { name: 'send 8 Mbit/s', clients: 1_000, bytesPerS: 1_000_000, memoryBytes: GIB, storedMin: 300 },
  { name: 'send at full speed', clients: 1_000, bytesPerS: 50_000_000, memoryBytes: GIB, storedMin: 300 },
])('$clients writers that $name stay within 1 GiB', async ({ name, clients, bytesPerS, memoryBytes, storedMin }) => {
  const { stage, cluster } = await startStage({ brokers: 1, recordBytes: 2_000_000, recordCount: 1, memoryBytes })
  try {
    let [stored, refused] = [0, 0]
    const { peakMib, healthyErrors, healthyMsMax } = await stage.run(WRITERS, {
      clients,
      bytesPerS,
      isOver(elapsedMs, all) {
        // All frames end together, so a slow disk makes some `busy`. Those writers retry, but a closed one counts as refused.
        if (storedMin === clients)
          for (const [i, one] of all.entries()) if (one.isRefused && !one.isClosed) all[i] = one.retry()
        stored = all.filter((one) => one.hasRecord).length
        refused = all.filter((one) => !one.hasRecord && one.isRefused).length
        return stored + refused === clients || (elapsedMs >= 15_000 && stored >= storedMin) || elapsedMs >= 120_000
      },
    })
    const healthy = `healthy client ${Math.round(healthyMsMax)} ms`
    console.log(`${clients} ${name}: peak ${peakMib[0]} MiB, ${stored} stored, ${refused} refused, ${healthy}`)
    expect(healthyErrors).toEqual([])
    expect(peakMib[0]).toBeLessThan(1_024)
    expect(stored).toBeGreaterThanOrEqual(storedMin)
    await stage.waitUntilReturned()
  } finally {
    await cluster.end()
  }
})
