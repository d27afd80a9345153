// Records which functions a broker runs until its first write. The build stores their bytecode together, so that a
// broker maps fewer pages of the executable. The list is committed, which keeps builds reproducible. It identifies a
// function by a hash of its syntax, so an outdated list costs only memory.

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

export const BYTECODE_ORDER_FILE = join(import.meta.dir, 'bytecode-order.txt')

/** Long enough for the periodic tasks of an idle broker to run. */
const IDLE_MS = 11_000
/** The lines for strings and unused functions. They are nine tenths of the profile, and save no memory. */
const OMITTED_LINES = /^[KS] .*\n/gm

export async function recordBytecodeOrder(executable: string): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'naru-profile-'))
  try {
    // The first run creates the data folder, and the second one is a restart.
    await runBroker(executable, folder, 0)
    await runBroker(executable, folder, IDLE_MS)
    writeFileSync(BYTECODE_ORDER_FILE, readFileSync(join(folder, 'order'), 'utf8').replace(OMITTED_LINES, ''))
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

async function runBroker(executable: string, folder: string, idleMs: number): Promise<void> {
  const command = [executable, 'serve', '--data', join(folder, 'data'), '--port', '0']
  const env = { ...process.env, BUN_BYTECODE_ORDER_OUT: join(folder, 'order') }
  await using broker = Bun.spawn(command, { env, stderr: 'pipe' })
  let log = ''
  for await (const chunk of broker.stderr.values({ preventCancel: true })) {
    log += Buffer.from(chunk).toString()
    if (/"url":".*\n/.test(log)) break
  }
  const url = /"url":"([^"]+)"/.exec(log)?.[1]
  if (url === undefined) throw new Error(`The broker did not start: ${log}`)
  const headers = { 'content-type': 'text/plain' }
  const response = await fetch(`${url}/v1/topics/one/records`, { method: 'POST', headers, body: 'record' })
  if (!response.ok) throw new Error(`The broker rejected a record: ${await response.text()}`)
  await Bun.sleep(idleMs)
  broker.kill('SIGTERM')
  await broker.exited
}
