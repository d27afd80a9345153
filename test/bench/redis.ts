// Runs Redis as a reference for small synced writes: a stream whose append-only file is synced before each response, on
// the broker's core.

import { join } from 'node:path'
import { RAW_RECORD_BYTES, rawRecordValue } from './payloads.ts'
import type { ReplyParser } from './reply-reader.ts'
import { SERVER_CORE, type BenchServer } from './servers.ts'

const START_MS_MAX = 10_000
const LF = 10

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

/**
 * Encodes an XADD with one field of the same size as a produced record. MAXLEN trims the stream, as retention trims a
 * log.
 */
export function encodeXaddCommand(): Uint8Array {
  const words = ['XADD', 'bench', 'MAXLEN', '~', '100000', '*', 'v']
  const head = `*${words.length + 1}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}$${RAW_RECORD_BYTES}\r\n`
  return Buffer.concat([Buffer.from(head), rawRecordValue, Buffer.from('\r\n')])
}

/** Parses the XADD response, which is the entry id as a bulk string: a length line followed by one data line. */
export class XaddReplyParser implements ReplyParser {
  status = 0
  #lines = 0

  take(bytes: Uint8Array): boolean {
    if (this.#lines === 0) this.status = bytes[0] === '$'.charCodeAt(0) ? 200 : 500
    for (const byte of bytes) if (byte === LF) this.#lines++
    if (this.#lines < 2 && this.status === 200) return false
    this.#lines = 0
    return true
  }
}

/** Returns a port that was free a moment ago, because Redis cannot choose its own. */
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
