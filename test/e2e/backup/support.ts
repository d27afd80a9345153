// Helpers shared by the backup tests.

import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, type BrokerProcess, type StoredRecord } from '../../support/broker-process.ts'

export interface CommandResult {
  readonly code: number
  readonly stdout: string
  readonly stderr: string
}

/** Starts `naru backup` with the given arguments. */
export function spawnBackup(...args: string[]): { kill: () => void; result: Promise<CommandResult> } {
  const child = Bun.spawn([binaryPath(), 'backup', ...args], { stdout: 'pipe', stderr: 'pipe' })
  const result = Promise.all([child.exited, child.stdout.text(), child.stderr.text()])
  return {
    kill: () => child.kill('SIGKILL'),
    result: result.then(([code, stdout, stderr]) => ({ code, stdout, stderr })),
  }
}

export function runBackup(...args: string[]): Promise<CommandResult> {
  return spawnBackup(...args).result
}

/** Runs `naru backup` with `--json` and returns its output. Throws if the command fails. */
export async function backupJson(...args: string[]): Promise<{ bytes: number; copiedBytes: number; records: number }> {
  const { code, stdout, stderr } = await runBackup(...args, '--json')
  if (code !== 0) throw new Error(`naru backup ${args.join(' ')} exited with ${code}: ${stderr}`)
  return JSON.parse(stdout)
}

/** Reads all visible records of a topic, ordered by partition and offset. */
export async function readTopic<Value>(broker: BrokerProcess, topic: string): Promise<StoredRecord<Value>[]> {
  return (await broker.readAll<Value>(topic)).sort((a, b) => a.partition - b.partition || a.offset - b.offset)
}

export function listFiles(folder: string): string[] {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
}

/** Starts a proxy to `broker`. It awaits `before` for each request, and returns its response if there is one. */
export function startProxy(
  broker: BrokerProcess,
  before: (method: string, url: URL) => Promise<Response | null>,
): Bun.Server<undefined> {
  return Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    idleTimeout: 0,
    async fetch(request) {
      const { method, headers } = request
      const url = new URL(request.url)
      const body = method === 'GET' ? null : await request.bytes()
      const forward = (): Promise<Response> => fetch(broker.url + url.pathname + url.search, { method, headers, body })
      return (await before(method, url)) ?? forward()
    },
  })
}
