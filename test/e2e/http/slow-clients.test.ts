// Runs every way to move records with stalled clients, on a broker whose memory limit leaves it very small budgets. The
// nightly suite `slow_clients` has large crowds, three brokers and real memory.

import { expect } from 'bun:test'
import { testRequiring } from '../../support/requirements.ts'
import { startStage } from '../../support/slow-clients/brokers.ts'
import { ROWS } from '../../support/slow-clients/rows.ts'

// A host on which bwrap works also lets the launcher create its mount namespace.
testRequiring('bwrap', 'unshare')(
  'stalled clients stay within the budgets, fail no other client, and return all memory',
  async () => {
    const { stage, cluster } = await startStage({
      brokers: 1,
      memoryBytes: 128 << 20,
      recordBytes: 1_000_000,
      recordCount: 12,
    })
    try {
      const report = await stage.run(ROWS, { clients: 6, bytesPerS: 0, isOver: (ms) => ms >= 2_000 })
      expect(report.healthyErrors).toEqual([])
      expect(Object.keys(report.poolShares)).toContain('push')
      expect(Object.entries(report.poolShares).filter(([, share]) => share > 1)).toEqual([])
      await stage.waitUntilReturned()
    } finally {
      await cluster.end()
    }
  },
)
