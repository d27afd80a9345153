// Starts the brokers of a golden folder. The folder holds one data directory per broker, the archive and the secret.

import { join } from 'node:path'
import { BrokerProcess } from '../../support/broker-process.ts'

export const SHAPES = [
  ['one', 'stopped'],
  ['one', 'killed'],
  ['three', 'stopped'],
  ['three', 'killed'],
] as const

export function tarballPath(release: string, size: string, end: string): string {
  return join(import.meta.dir, `${release}-${size}-${end}.tar.gz`)
}

/** Starts one broker per port. The caller waits until they are ready. */
export function spawnBrokers(
  folder: string,
  ports: readonly number[],
  environment: Record<string, string> = {},
): BrokerProcess[] {
  return ports.map((port, index) => {
    const flags = ['--port', String(port), '--archive', `file://${join(folder, 'archive')}`]
    if (ports.length > 1) flags.push('--node-id', String(index + 1), '--cluster-secret-file', join(folder, 'secret'))
    if (index > 0) flags.push('--join', `127.0.0.1:${ports[0]}`)
    return BrokerProcess.spawn({ data: join(folder, `data-${index + 1}`), flags, environment })
  })
}
