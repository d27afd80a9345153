// Measures the load generator's maximum rate against a server that returns a constant response. A result well below
// this rate is limited by the server, not by the load generator.

import type { BenchWorld, Row } from './bench-world.ts'
import { compare } from './comparison.ts'
import { RAW_BYTES, rawPost } from './payloads.ts'

export async function ceiling(world: BenchWorld): Promise<Row[]> {
  const rows: Row[] = []
  for (const connections of [1, 8, 32, 128]) {
    const server = { port: world.floors.trivialPort, pid: world.floors.pid }
    const [measured] = await compare(world, [{ name: 'trivial', server, connections, requests: [rawPost('/')] }])
    const path = `load generator maximum, n=${connections}`
    rows.push({ path, measured: measured, recordsPerRequest: 1, payloadBytes: RAW_BYTES })
  }
  return rows
}
