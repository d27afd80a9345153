// Measures the load generator's maximum rate against a server that returns a constant response. A result well below
// this rate is limited by the server, not by the load generator.

import type { BenchContext, BenchResultRow } from './bench-world.ts'
import { compareVariants } from './comparison.ts'
import { RAW_RECORD_BYTES, encodeRawProduceRequest } from './payloads.ts'

export async function benchLoadGeneratorLimit(world: BenchContext): Promise<BenchResultRow[]> {
  const rows: BenchResultRow[] = []
  for (const connections of [1, 8, 32, 128]) {
    const server = { port: world.floors.trivialPort, pid: world.floors.pid }
    const [measured] = await compareVariants(world, [
      { name: 'trivial', server, connections, requests: [encodeRawProduceRequest('/')] },
    ])
    const path = `load generator maximum, n=${connections}`
    rows.push({ path, measured, recordsPerRequest: 1, payloadBytes: RAW_RECORD_BYTES })
  }
  return rows
}
