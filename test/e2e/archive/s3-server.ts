// Runs a real S3 server from `.tools` with a fault-injecting proxy. The proxy can throttle, report clock skew, truncate
// bodies, ignore ranges or deny access. It also applies the rules in amazon-rules.ts, but leaves signatures to the server.
//
// The default server is moto (from PyPI), which accepts any key. NARU_S3_SERVER=versitygw selects versitygw (from the
// Go module proxy), which validates keys, signatures and request times.

import { existsSync, mkdirSync } from 'node:fs'
import { createServer, request, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import { join } from 'node:path'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { findFreePort } from '../../support/free-port.ts'
import { errorResponse, findRefusal } from './amazon-rules.ts'

const TOOLS_DIR = join(import.meta.dir, '../../../.tools')
const STARTUP_TIMEOUT_MS = 60_000
export const S3_TEST_BUCKET = 'records'
export const S3_TEST_CREDENTIALS = { accessKeyId: 'AKIDEXAMPLE', secretAccessKey: 'not-to-be-seen-in-any-log' }

interface S3ServerProgram {
  readonly path: string
  readonly installs: readonly (readonly string[])[]
  arguments(port: number, folder: string): readonly string[]
}

const MOTO_DIR = join(TOOLS_DIR, 'moto-5.2.7')
const VERSITYGW_DIR = join(TOOLS_DIR, 'versitygw-1.12.0')
const PROGRAMS: Readonly<Record<string, S3ServerProgram>> = {
  moto: {
    path: join(MOTO_DIR, 'bin/moto_server'),
    installs: [
      ['python3', '-m', 'venv', MOTO_DIR],
      // Install only the packages needed to serve S3. The full dependency list of moto has about a hundred more, for
      // other services.
      [
        join(MOTO_DIR, 'bin/pip'),
        'install',
        '-q',
        '--no-compile',
        'moto[s3]==5.2.7',
        'flask==3.1.3',
        'flask-cors==6.1.0',
      ],
    ],
    arguments: (port) => ['-p', String(port)],
  },
  versitygw: {
    path: join(VERSITYGW_DIR, 'versitygw'),
    installs: [
      ['env', `GOBIN=${VERSITYGW_DIR}`, 'go', 'install', 'github.com/versity/versitygw/cmd/versitygw@v1.12.0'],
    ],
    arguments: (port, folder) => [
      '--quiet',
      '--port',
      `127.0.0.1:${port}`,
      '--access',
      S3_TEST_CREDENTIALS.accessKeyId,
      '--secret',
      S3_TEST_CREDENTIALS.secretAccessKey,
      'posix',
      folder,
    ],
  },
}
const S3_SERVER_NAME = process.env['NARU_S3_SERVER'] ?? 'moto'
/** True if the S3 server itself rejects invalid credentials and skewed request times. */
export const S3_VALIDATES_CREDENTIALS = S3_SERVER_NAME === 'versitygw'

export type S3ProxyFault = 'none' | 'slow-down' | 'cut' | 'forbidden' | 'skewed' | 'no-ranges'

/** A request that the S3 server has executed and whose response the proxy has not yet forwarded. */
export interface CompletedS3Request {
  readonly method: string
  readonly url: string
  readonly accessKeyId: string
}

/** The status and S3 error code returned for every request while a rejecting fault is active. */
const ERROR_RESPONSES: Partial<Record<S3ProxyFault, readonly [status: number, code: string]>> = {
  'slow-down': [503, 'SlowDown'],
  forbidden: [403, 'InvalidAccessKeyId'],
  skewed: [403, 'RequestTimeTooSkewed'],
}

export class S3Server {
  fault: S3ProxyFault = 'none'
  /** The proxy awaits this hook before it forwards each response. */
  beforeAnswer: ((done: CompletedS3Request) => Promise<void>) | null = null
  /** Number of requests that the proxy has received, regardless of their outcome. */
  requests = 0
  /** An S3 client that connects directly to the server, bypassing the proxy. */
  readonly client: Bun.S3Client
  readonly #port = findFreePort()
  readonly #scratch = createScratchFolder('s3')
  readonly #process: Bun.Subprocess
  readonly #proxy: Server

  private constructor(program: S3ServerProgram) {
    // versitygw treats each directory as a bucket.
    mkdirSync(join(this.#scratch.folder, S3_TEST_BUCKET))
    this.#process = Bun.spawn([program.path, ...program.arguments(this.#port, this.#scratch.folder)], {
      stdout: 'ignore',
      stderr: 'ignore',
    })
    this.#proxy = createServer((asked, answer) => void this.#pass(asked, answer))
    const endpoint = `http://127.0.0.1:${this.#port}`
    this.client = new Bun.S3Client({ ...S3_TEST_CREDENTIALS, bucket: S3_TEST_BUCKET, region: 'us-east-1', endpoint })
  }

  /** Installs the server unless it is already installed. */
  static async install(): Promise<void> {
    const program = PROGRAMS[S3_SERVER_NAME]!
    for (const command of existsSync(program.path) ? [] : program.installs) {
      if ((await Bun.spawn([...command], { stdout: 'ignore', stderr: 'inherit' }).exited) !== 0) {
        throw new Error(`${command.join(' ')} failed`)
      }
    }
  }

  static async start(): Promise<S3Server> {
    await S3Server.install()
    const server = new S3Server(PROGRAMS[S3_SERVER_NAME]!)
    await new Promise<void>((resolve) => server.#proxy.listen(0, '127.0.0.1', resolve))
    await pollUntilTrue(Date.now() + STARTUP_TIMEOUT_MS, async () => {
      if (!S3_VALIDATES_CREDENTIALS)
        await fetch(`http://127.0.0.1:${server.#port}/${S3_TEST_BUCKET}`, { method: 'PUT' })
      return (await server.objects()).length === 0
    })
    return server
  }

  /** The URL of the fault-injecting proxy. */
  get endpoint(): string {
    return `http://127.0.0.1:${(this.#proxy.address() as { port: number }).port}`
  }

  /** Lists the keys of all objects in the bucket. */
  async objects(): Promise<string[]> {
    return ((await this.client.list()).contents ?? []).map(({ key }) => key)
  }

  async stop(): Promise<void> {
    this.#proxy.closeAllConnections()
    this.#proxy.close()
    this.#process.kill('SIGKILL')
    await this.#process.exited
    this.#scratch.remove()
  }

  async #pass(asked: IncomingMessage, answer: ServerResponse): Promise<void> {
    this.requests++
    const { fault } = this
    const { method = '', url = '', headers } = asked
    const target = new URL(url, this.endpoint)
    const [, bucket, ...path] = target.pathname.split('/')
    const parsed = { method, url: target, headers, key: decodeURIComponent(path.join('/')) }
    const injected = ERROR_RESPONSES[fault]
    const refusal =
      injected === undefined
        ? await findRefusal(parsed, { bucket, region: 'us-east-1', prefix: '' })
        : errorResponse(...injected, 'said by the proxy')
    if (refusal !== null) {
      const body = await refusal.text()
      asked.resume()
      asked.on('end', () => answer.writeHead(refusal.status, { 'content-type': 'application/xml' }).end(body))
      return
    }
    if (fault === 'no-ranges') delete headers.range
    const accessKeyId = /Credential=([^/]+)/.exec(headers.authorization ?? '')?.[1] ?? ''
    const passOn = async (found: IncomingMessage): Promise<void> => {
      await this.beforeAnswer?.({ method, url, accessKeyId })
      answer.writeHead(found.statusCode ?? 500, found.headers)
      if (fault !== 'cut' || method !== 'GET') return void found.pipe(answer)
      found.once('data', (chunk: Buffer) => {
        answer.write(chunk.subarray(0, chunk.length >> 1), () => answer.destroy())
        found.destroy()
      })
    }
    const passed = request(
      { host: '127.0.0.1', port: this.#port, method, path: url, headers },
      (found) => void passOn(found),
    )
    passed.on('error', () => answer.destroy())
    asked.pipe(passed)
  }
}
