// Starts the brokers of a golden folder. The folder holds one data directory per broker, the archive and the secret.
// From feature level 6, the folder of one stopped broker also holds a backup.

import { join } from 'node:path'
import { BrokerProcess } from '../../support/broker-process.ts'
import type { Release } from '../../support/releases.ts'

export const SHAPES = [
  ['one', 'stopped'],
  ['one', 'killed'],
  ['three', 'stopped'],
  ['three', 'killed'],
] as const

export function tarballPath({ commit }: Release, size: string, end: string): string {
  return join(import.meta.dir, `${commit}-${size}-${end}.tar.gz`)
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
    // Releases without a Kafka listener would reject the flag.
    return BrokerProcess.spawn({
      data: join(folder, `data-${index + 1}`),
      flags,
      environment: { NARU_KAFKA_PORT: '0', ...environment },
    })
  })
}
