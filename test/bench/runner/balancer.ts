// Runs HAProxy, which sends each request to the next server.

import { join } from 'node:path'
import { findFreePort } from '../../support/free-port.ts'
import { track, waitFor } from './processes.ts'
import { HOST } from './systems.ts'

export async function startBalancer(
  folder: string,
  ports: readonly number[],
): Promise<{ url: string } & AsyncDisposable> {
  const executable = Bun.which('haproxy') ?? Bun.which('/usr/sbin/haproxy')
  if (executable === null) throw new Error('This benchmark needs HAProxy')
  const address = `${HOST}:${findFreePort()}`
  const timeouts = ['connect 5s', 'client 5m', 'server 5m'].map((timeout) => `timeout ${timeout}`)
  const servers = ports.map((port) => `server broker-${port} ${HOST}:${port}`)
  const lines = ['listen naru', 'mode http', `bind ${address}`, 'balance roundrobin', ...timeouts, ...servers]
  const file = join(folder, 'haproxy.cfg')
  await Bun.write(file, `${lines.join('\n  ')}\n`)
  const child = track(Bun.spawn([executable, '-db', '-q', '-n', '256', '-f', file]))
  const url = `http://${address}`
  await waitFor('HAProxy', () => fetch(`${url}/readyz`).catch(() => null))
  return { url, [Symbol.asyncDispose]: () => child[Symbol.asyncDispose]() }
}
