// Measures a Python group that drains 16 partitions through HAProxy, under the `cloud` profile. Each version uses its own
// client.

import { $ } from 'bun'
import { join } from 'node:path'
import { PROFILES } from '../../support/broker-host.ts'
import { PYTHON, PYTHON_CLIENT } from '../../support/python.ts'
import { startBalancer } from '../runner/balancer.ts'
import { median } from '../runner/results.ts'
import { startStage, type Version } from './stage.ts'

const RECORDS = 160_000
const WARM_UP_DRAINS = 4
const FAR_MS = PROFILES.cloud.clientRoundTripMs
const LARGE_PAGES = { prefetch_records: 20_000, page_bytes: 8 << 20 }
const NEAR = { label: 'Defaults, client 2 ms away', clientRoundTripMs: 2, records: RECORDS / 2, options: {} }
const ROWS = [
  NEAR,
  { label: 'Defaults', clientRoundTripMs: FAR_MS, records: 19_000, options: {} },
  { label: 'Large pages', clientRoundTripMs: FAR_MS, records: RECORDS / 2, options: LARGE_PAGES },
]

export async function comparePythonDrains(versions: readonly Version[], rounds: number): Promise<void> {
  await using cleanup = new AsyncDisposableStack()
  const drains = await Array.fromAsync(versions, async (version) => {
    const { cluster, fill } = cleanup.use(await startStage(version, { ...PROFILES.cloud, clientRoundTripMs: 0 }))
    await fill('t', { partitions: 16 }, RECORDS / 16 / 500, 500, 200)
    const hosts = cluster.up.map((id) => cluster.host(id))
    const { url } = cleanup.use(
      await startBalancer(
        cluster.folder,
        hosts.map(({ proxy }) => proxy!.port),
      ),
    )
    const drain = async ({ clientRoundTripMs, records, options }: (typeof ROWS)[number]): Promise<number> => {
      for (const host of hosts) host.set({ clientRoundTripMs })
      // The client of 0.8.0 has no `page_bytes`.
      const known = version.pythonClient === PYTHON_CLIENT ? options : { ...options, page_bytes: undefined }
      const script = join(import.meta.dir, 'python_drain.py')
      return Number(
        await $`${PYTHON} ${script} ${version.pythonClient} ${url} ${records} ${JSON.stringify(known)}`.text(),
      )
    }
    // Each group may have another coordinator, and each broker compiles its own code.
    await Promise.all(Array.from({ length: WARM_UP_DRAINS }, () => drain({ ...NEAR, records: RECORDS })))
    return drain
  })
  console.log(`Records per second of ${versions.map(({ name }) => name).join(' and ')}, and their ratio`)
  for (const row of ROWS) {
    const rates = await Array.fromAsync({ length: rounds }, () => Array.fromAsync(drains, (drain) => drain(row)))
    const medians = drains.map((_, n) => Math.round(median(rates.map((round) => round[n]))))
    const ratios = rates.map((round) => round[0] / round.at(-1)!)
    const [middle, least, most] = [median(ratios), Math.min(...ratios), Math.max(...ratios)].map((one) =>
      one.toFixed(2),
    )
    console.log(`| ${row.label} | ${medians.join(' | ')} | ${middle} (${least}–${most}) |`)
  }
}
