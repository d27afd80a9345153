// Measures the longest pause between two deliveries of each application: first without maintenance, and then while three
// brokers behind HAProxy restart in turn. Each application gets a record every 100 ms. It needs `haproxy`.
//
//   scripts/build && bun test/bench/maintenance.ts

import { PLAIN_APPLICATIONS, SHIPPED_APPLICATIONS, startApplications } from '../e2e/maintenance/applications.ts'
import { Stage } from '../e2e/maintenance/stage.ts'

const QUIET_MS = 10_000

await using stage = new Stage()
await stage.startCluster()
await startApplications(stage, { ...SHIPPED_APPLICATIONS, ...PLAIN_APPLICATIONS })

async function measurePauses(run: () => Promise<void>): Promise<number[]> {
  for (const tally of stage.tallies.values()) tally.pauseMsMax = 0
  await run()
  await stage.whenAllProgress()
  return Array.from(stage.tallies.values(), ({ pauseMsMax }) => Math.round(pauseMsMax))
}

const quiet = await measurePauses(() => Bun.sleep(QUIET_MS))
const restarting = await measurePauses(async () => {
  for (const id of [1, 2, 3]) await stage.restart(id)
  await stage.balance()
})
console.table(
  Array.from(stage.tallies.keys(), (application, i) => ({
    application,
    quietMs: quiet[i],
    restartMs: restarting[i],
    addedMs: restarting[i] - quiet[i],
  })),
)
console.log('noticed:', await stage.finish())
