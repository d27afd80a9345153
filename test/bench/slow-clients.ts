// Prints the peak memory of each broker, and the slowest request of a healthy client, beside crowds of slow clients.
// Run it with `test/nightly/slow-clients/run test/bench/slow-clients.ts`, which provides small socket buffers.

import { parseArgs } from 'node:util'
import { startStage } from '../support/slow-clients/brokers.ts'
import { ROWS } from '../support/slow-clients/rows.ts'

const { values: flags } = parseArgs({
  options: {
    binary: { type: 'string' },
    brokers: { type: 'string', default: '3' },
    'memory-mib': { type: 'string' },
    clients: { type: 'string', default: '100' },
    'record-bytes': { type: 'string', default: String(10 << 20) },
    records: { type: 'string', default: '24' },
    'bytes-per-s': { type: 'string', default: '0' },
    seconds: { type: 'string', default: '3' },
    rows: { type: 'string', default: '' },
    together: { type: 'boolean', default: false },
  },
})
const { stage, cluster } = await startStage({
  binary: flags.binary,
  brokers: flags.brokers === '1' ? 1 : 3,
  memoryBytes: flags['memory-mib'] === undefined ? undefined : Number(flags['memory-mib']) * 2 ** 20,
  recordBytes: Number(flags['record-bytes']),
  recordCount: Number(flags.records),
})
try {
  const rows = ROWS.filter((row) => stage.carries(row) && new RegExp(flags.rows).test(row.name))
  for (const group of flags.together ? [rows] : rows.map((row) => [row])) {
    const { peakMib, poolShares, healthyErrors, healthyMsMax, statuses } = await stage.run(group, {
      clients: Number(flags.clients),
      bytesPerS: Number(flags['bytes-per-s']),
      isOver: (elapsedMs) => elapsedMs >= 1_000 * Number(flags.seconds),
    })
    const pools = Object.entries(poolShares).map(([pool, share]) => `${pool} ${Math.round(100 * share)}%`)
    console.log(
      (flags.together ? 'all rows' : group[0].name).padEnd(32),
      `peak ${peakMib.join(', ')} MiB; healthy: ${Math.round(healthyMsMax)} ms, ${healthyErrors.length} errors;`,
      `${pools.join(', ')}; statuses ${JSON.stringify(statuses)}`,
      healthyErrors[0] ?? '',
    )
    await stage.waitUntilReturned({ isLastRun: false })
  }
} finally {
  await cluster.end()
}
