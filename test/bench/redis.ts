// Runs Redis for BullMQ, with an append-only file that is synced before each response, on
// the broker's core.

import { join } from 'node:path'
import { SERVER_CORE, type BenchServer } from './servers.ts'

const START_MS_MAX = 10_000

export interface RedisProcess extends BenchServer {
  stop(): Promise<void>
}

/**
 * Starts Redis with its data in `folder`, which is on the disk being measured. Returns null if `redis-server` is not
 * installed.
 */
export async function startRedis(folder: string): Promise<RedisProcess | null> {
  const binary = Bun.which('redis-server')
  if (binary === null) return null
  const port = freePort()
  const pinned = Bun.which('taskset') === null ? [] : ['taskset', '-c', String(SERVER_CORE)]
  const settings = [
    '--port',
    `${port}`,
    '--bind',
    '127.0.0.1',
    '--save',
    '',
    '--appendonly',
    'yes',
    '--appendfsync',
    'always',
  ]
  const child = Bun.spawn([...pinned, binary, ...settings, '--dir', folder], {
    stdin: 'ignore',
    stdout: Bun.file(join(folder, 'redis.log')),
    stderr: 'inherit',
  })
  const stop = async (): Promise<void> => {
    child.kill('SIGKILL')
    await child.exited
  }
  for (const deadline = Date.now() + START_MS_MAX; !(await acceptsConnections(port));) {
    if (Date.now() > deadline) {
      await stop()
      throw new Error('redis-server does not respond')
    }
    await Bun.sleep(20)
  }
  return { port, pid: child.pid, stop }
}

function freePort(): number {
  const listener = Bun.listen({ hostname: '127.0.0.1', port: 0, socket: { data() {} } })
  const { port } = listener
  listener.stop(true)
  return port
}

async function acceptsConnections(port: number): Promise<boolean> {
  const opened = Bun.connect({ hostname: '127.0.0.1', port, socket: { data() {} } })
  return opened.then(
    (socket) => {
      socket.end()
      return true
    },
    () => false,
  )
}
