// Runs the third-party programs that `run` installs, without the AWS settings or proxies of the caller's environment.

import { networkInterfaces } from 'node:os'
import { dirname, join } from 'node:path'
import { binaryPath } from '../../support/broker-process.ts'

export const TOOLS = process.env['NARU_SQS_TOOLS'] ?? ''

if (TOOLS === '' || Object.keys(networkInterfaces()).some((name) => name !== 'lo'))
  throw new Error('these tests need a network namespace with only a loopback interface: run scripts/nightly sqs')

const ENVIRONMENT = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(AWS|BOTO)_|_proxy$/i.test(name))),
  PATH: `${join(TOOLS, 'python/bin')}:${dirname(binaryPath())}:${process.env['PATH']}`,
  AWS_EC2_METADATA_DISABLED: 'true',
  AWS_CONFIG_FILE: '/dev/null',
  AWS_SHARED_CREDENTIALS_FILE: '/dev/null',
  PYTHONUNBUFFERED: '1',
  PYTHONDONTWRITEBYTECODE: '',
  PYTHONPYCACHEPREFIX: join(TOOLS, 'bytecode'),
  GOPROXY: 'off',
}

/** A shell script in its own process group. */
export class ClientProgram {
  readonly #child: Bun.Subprocess<'ignore', 'pipe', 'pipe'>
  readonly #read: Promise<unknown>
  out = ''
  err = ''

  constructor(script: string, folder: string, environment: Readonly<Record<string, string>> = {}) {
    this.#child = Bun.spawn(['timeout', '-k', '5', '1800', 'bash', '-eo', 'pipefail', '-c', script], {
      cwd: folder,
      env: { ...ENVIRONMENT, ...environment },
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    this.#read = Promise.all([this.#collect('out', this.#child.stdout), this.#collect('err', this.#child.stderr)])
  }

  get isRunning(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null
  }

  /** Waits for the script to exit and returns its standard output. Throws if the exit code is not 0. */
  async output(): Promise<string> {
    const [code] = await Promise.all([this.#child.exited, this.#read])
    if (code !== 0) throw new Error(`exit code ${code}:\n${this.out.slice(-20_000)}\n${this.err.slice(-20_000)}`)
    return this.out
  }

  async end(): Promise<void> {
    this.#child.kill('SIGTERM')
    await this.#child.exited
  }

  async #collect(name: 'out' | 'err', stream: ReadableStream<Uint8Array>): Promise<void> {
    const decoder = new TextDecoder()
    for await (const chunk of stream) this[name] += decoder.decode(chunk, { stream: true })
  }
}
