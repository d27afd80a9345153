// Runs PostgreSQL for the examples that need a database.

import { $ } from 'bun'
import { join } from 'node:path'
import { createScratchFolder } from '../support/broker-process.ts'
import { findFreePort } from '../support/free-port.ts'

/** Starts a temporary PostgreSQL server and returns its port. */
export async function startPostgres(cleanup: AsyncDisposableStack): Promise<number> {
  const { folder, remove } = createScratchFolder('postgres')
  cleanup.defer(remove)
  const bin = (await $`pg_config --bindir`.text()).trim()
  // PostgreSQL refuses to run as root.
  const asOwner = process.getuid!() === 0 ? ['runuser', '-u', 'postgres', '--'] : ['env']
  if (process.getuid!() === 0) await $`chown postgres ${folder}`
  const run = (program: string, ...args: string[]) =>
    $`${asOwner} ${join(bin, program)} -D data ${args}`.cwd(folder).quiet()
  const port = findFreePort()
  await run('initdb', '--auth=trust', '--username=postgres', '--no-sync')
  await run('pg_ctl', 'start', '-l', 'log', '-o', `-h 127.0.0.1 -p ${port} -k ${folder} -c wal_level=logical`)
  cleanup.defer(async () => {
    await run('pg_ctl', 'stop', '-m', 'immediate')
  })
  return port
}
