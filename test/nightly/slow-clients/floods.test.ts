// Sends large bodies from many clients at full speed to one broker, and checks its resident memory. Bun buffers a part of
// each body while the broker is busy with the others.

import { expect, test } from 'bun:test'
import { startStage } from '../../support/slow-clients/brokers.ts'
import { httpRequest, ROWS, WRITE_TOPIC } from '../../support/slow-clients/rows.ts'

const LINES = Buffer.from(`"${'x'.repeat(100)}"\n`.repeat(100_000))
const SHORT_LINES = {
  name: 'produce (short lines)',
  direction: 'in',
  port: 'http',
  request: () =>
    httpRequest('POST', `/v1/topics/${WRITE_TOPIC}/records`, { 'content-type': 'application/x-ndjson' }, LINES),
}

test('150 uploads of short lines at full speed stay within the pool of bodies', async () => {
  const { stage, cluster } = await startStage({
    brokers: 1,
    recordBytes: 1_000_000,
    recordCount: 1,
    memoryBytes: 2 ** 30,
  })
  try {
    const { poolShares, healthyErrors } = await stage.run([SHORT_LINES], {
      clients: 150,
      bytesPerS: 50_000_000,
      // A slow machine needs longer to fill the pool, and to report its use.
      isOver: (elapsedMs, _, shares) => elapsedMs >= (shares['bodies'] >= 0.5 ? 4_000 : 60_000),
    })
    expect(healthyErrors).toEqual([])
    expect(poolShares['bodies']).toBeWithin(0.5, 1.000_001)
  } finally {
    await cluster.end()
  }
})

test.each([1_000_000, 10 << 20])('1,000 writers of %d bytes at full speed stay within 1 GiB', async (recordBytes) => {
  const { stage, cluster } = await startStage({ brokers: 1, recordBytes, recordCount: 1, memoryBytes: 2 ** 30 })
  try {
    const writers = ROWS.filter(({ name }) => /^produce\b|^(SQS send|Kafka produce)/.test(name))
    for (const row of [SHORT_LINES, ...writers.filter((one) => stage.carries(one))]) {
      const shape = { clients: 1_000, bytesPerS: 50_000_000, isOver: (elapsedMs: number) => elapsedMs >= 8_000 }
      const { peakMib, poolShares, healthyErrors, healthyMsMax } = await stage.run([row], shape)
      console.log(
        `${row.name}, ${recordBytes} bytes: peak ${peakMib[0]} MiB, healthy client ${Math.round(healthyMsMax)} ms`,
      )
      expect(healthyErrors, row.name).toEqual([])
      expect(peakMib[0], row.name).toBeLessThan(1_024)
      expect(poolShares['bodies'] ?? 0, row.name).toBeLessThanOrEqual(1)
      await stage.waitUntilReturned()
    }
  } finally {
    await cluster.end()
  }
})
