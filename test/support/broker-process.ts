// Runs the compiled broker as a child process on a data folder. Tests call it over HTTP and stop it with a signal. The
// broker binds a free port, so many can run concurrently. Its output is captured for failure reports.

import { appendFileSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { BrokerHost } from './broker-host.ts'
import { openBrokerLog } from './broker-logs.ts'
import type { DelayingProxy } from './delaying-proxy.ts'
import { findFreePort, reservePort } from './free-port.ts'

const REPOSITORY = join(import.meta.dir, '../..')
const READY_TIMEOUT_MS = 60_000
const POLL_INTERVAL_MS_MIN = 10
const POLL_INTERVAL_MS_MAX = 100
/** Slightly shorter than the runner's timeout, so that a failure names its condition. */
const CONDITION_TIMEOUT_MS = 110_000
const SAFE_TO_RETRY_PATTERN = /: 503 (?=.*"outcome":"none")(?=.*"retryable":true)/
const CAPTURED_OUTPUT_CHARS_MAX = 20_000

export interface BrokerProcessOptions {
  data: string
  flags?: readonly string[]
  /** The CPU core to pin the process to, if `taskset` is installed. */
  core?: number
  readyMs?: number
  /** The executable to run instead of the one under test. */
  binary?: string
  /** Environment variables to set in addition to those of this process. */
  environment?: Readonly<Record<string, string>>
  /** A file to which all output of the broker is appended. */
  outputFile?: string
  /** The CA certificate file used to verify the broker, if `flags` enable TLS. */
  caFile?: string | undefined
  /** The disk, clock and network conditions of the broker. The caller ends the host. */
  host?: BrokerHost | undefined
}

export interface StoredRecord<Value = unknown> {
  readonly partition: number
  readonly offset: number
  readonly appendedAt: number
  readonly key?: string
  readonly value: Value
}

export interface CliOptions {
  /** The text to write to standard input. */
  input?: string
  /** Environment variables to set in addition to those of this process. An undefined value removes the variable. */
  environment?: Readonly<Record<string, string | undefined>>
}

export interface CliResult {
  code: number
  out: string
  err: string
}

export class BrokerProcess {
  readonly #child: Bun.Subprocess<'ignore', 'pipe', 'pipe'>
  readonly #outputFile: string | null
  /** The TLS options for `fetch`, or null if the broker serves plain HTTP. */
  readonly #trust: { tls: { ca: string } } | null
  /** Resolves when stdout and stderr have both been read to the end. */
  readonly #heard: Promise<unknown>
  readonly #proxy: DelayingProxy | null
  readonly #saveOutput: (text: string) => void
  #output = ''
  #peerRefusal: string | undefined
  #port = 0
  #portKnown: () => void = () => {}

  private constructor(
    command: readonly string[],
    environment: Readonly<Record<string, string>>,
    outputFile: string | null,
    caFile: string | null,
    proxy: DelayingProxy | null,
  ) {
    this.#proxy = proxy
    this.#trust = caFile === null ? null : { tls: { ca: readFileSync(caFile, 'utf8') } }
    this.#outputFile = outputFile
    const env = { ...process.env, ...environment }
    this.#child = Bun.spawn([...command], { env, stdin: 'ignore', stdout: 'pipe', stderr: 'pipe' })
    this.#saveOutput = openBrokerLog(`broker on ${command[command.indexOf('--data') + 1]}, process ${this.#child.pid}`)
    // A test may restart the broker on the same port.
    void this.#child.exited.then(() => this.#port > 0 && reservePort(this.#port))
    this.#heard = Promise.all([this.#keep(this.#child.stdout), this.#keep(this.#child.stderr)])
  }

  /** Starts a broker and resolves once it reports that it is ready. */
  static async start(start: BrokerProcessOptions): Promise<BrokerProcess> {
    const broker = BrokerProcess.spawn(start)
    try {
      await broker.ready(start.readyMs)
      return broker
    } catch (error) {
      await broker.kill()
      throw error
    }
  }

  /**
   * Starts a broker without waiting for readiness. Use this if the broker is to be killed during startup or is expected
   * to fail to start.
   */
  static spawn({
    data,
    flags = [],
    core,
    binary = binaryPath(),
    environment = {},
    outputFile,
    caFile,
    host,
  }: BrokerProcessOptions): BrokerProcess {
    const pinned = core !== undefined && Bun.which('taskset') !== null ? ['taskset', '-c', String(core)] : []
    const proxy = host?.proxy ?? null
    // A joining broker must be reachable before it logs its port.
    if (proxy !== null)
      proxy.target = flags.includes('--port') ? Number(flags[flags.lastIndexOf('--port') + 1]) : findFreePort()
    const scheme = caFile === undefined ? 'http' : 'https'
    const advertise = proxy === null ? [] : ['--advertise', `${scheme}://127.0.0.1:${proxy.port}`]
    return new BrokerProcess(
      [...pinned, binary, 'serve', '--data', data, '--port', String(proxy?.target ?? 0), ...advertise, ...flags],
      { ...host?.environment, ...environment },
      outputFile ?? null,
      caFile ?? null,
      proxy,
    )
  }

  get pid(): number {
    return this.#child.pid
  }

  get port(): number {
    return this.#port
  }

  /** The URL for clients. Unlike `port`, it includes the round-trip time of the host. */
  get url(): string {
    return `${this.#trust === null ? 'http' : 'https'}://127.0.0.1:${this.#proxy?.port ?? this.#port}`
  }

  /** The most recent output on stdout and stderr. */
  get output(): string {
    return this.#output
  }

  /** The first log line about an invalid message between brokers, even if `output` no longer has it. */
  get peerRefusal(): string | undefined {
    return this.#peerRefusal
  }

  get exited(): Promise<number> {
    return this.#child.exited
  }

  async ready(readyMs = READY_TIMEOUT_MS): Promise<void> {
    const deadline = Date.now() + readyMs
    const known = new Promise<void>((resolve) => {
      this.#portKnown = resolve
      if (this.#port > 0) resolve()
    })
    const gone = this.exited.then(async (code) => {
      await this.#heard
      throw new Error(`the broker exited with ${code} before it was ready:\n${this.#output}`)
    })
    gone.catch(() => {})
    await Promise.race([
      known,
      gone,
      rejectAtDeadline(deadline, () => `no port within ${readyMs} ms:\n${this.#output}`),
    ])
    const answers = pollUntilTrue(deadline, async () => (await fetch(`${this.url}/readyz`, { ...this.#trust })).ok)
    await Promise.race([
      answers,
      gone,
      rejectAtDeadline(deadline, () => `not ready within ${readyMs} ms:\n${this.#output}`),
    ])
  }

  /** Sends SIGKILL and waits for the process to exit. */
  async kill(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.#child.exited
  }

  /** Sends SIGTERM and resolves to the exit code. Rejects if the process is still running after `withinMs`. */
  async stop(withinMs = READY_TIMEOUT_MS): Promise<number> {
    this.#child.kill('SIGTERM')
    const late = rejectAtDeadline(
      Date.now() + withinMs,
      () => `still running ${withinMs} ms after SIGTERM:\n${this.#output}`,
    )
    return Promise.race([this.#child.exited, late])
  }

  /** Sends a JSON request and returns the parsed response body. Throws if the status is not 2xx. */
  async call<Answer = unknown>(method: string, path: string, body?: unknown): Promise<Answer> {
    const init: RequestInit = { method, ...this.#trust }
    if (body !== undefined) {
      init.body = JSON.stringify(body)
      init.headers = { 'content-type': 'application/json' }
    }
    const response = await fetch(this.url + path, init)
    const text = await response.text()
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`)
    return (text === '' ? null : JSON.parse(text)) as Answer
  }

  /**
   * Like `call`, for a request that prepares a test. It retries an error that is retryable and changed nothing, because
   * a broker that stalls on a busy host loses its lease or its controller.
   */
  async setUp<Answer = unknown>(method: string, path: string, body?: unknown): Promise<Answer> {
    for (const deadline = Date.now() + READY_TIMEOUT_MS; ; await Bun.sleep(100)) {
      try {
        return await this.call<Answer>(method, path, body)
      } catch (error) {
        if (!SAFE_TO_RETRY_PATTERN.test(String(error)) || Date.now() > deadline) throw error
      }
    }
  }

  /** Appends records to a topic, or to one of its partitions, with `setUp`. `query` holds further parameters. */
  produce(
    topic: string,
    records: readonly object[],
    { partition, query }: { partition?: number; query?: string } = {},
  ): Promise<unknown> {
    const target = partition === undefined ? topic : `${topic}/partitions/${partition}`
    return this.setUp('POST', `/v1/topics/${target}/records${query === undefined ? '' : `?${query}`}`, { records })
  }

  /** Appends one text record to a topic. Returns the response, whatever its status. */
  tryProduce(topic: string, value: string): Promise<Response> {
    return fetch(`${this.url}/v1/topics/${topic}/records`, { method: 'POST', body: value, ...this.#trust })
  }

  /** Fetches all visible records of a topic, in offset order within each partition. */
  async readAll<Value = unknown>(topic: string, query?: string): Promise<StoredRecord<Value>[]> {
    const path = `/v1/topics/${topic}/records?limit=100000&maxBytes=8MiB${query === undefined ? '' : `&${query}`}`
    const records: StoredRecord<Value>[] = []
    for (let cursor = ''; ;) {
      const page = await this.call<{ records: StoredRecord<Value>[]; cursor: string; caughtUp: boolean }>(
        'GET',
        path + cursor,
      )
      records.push(...page.records)
      if (page.caughtUp) return records
      cursor = `&cursor=${encodeURIComponent(page.cursor)}`
    }
  }

  /** Returns the values of the records that `readAll` fetches. */
  async readValues<Value = unknown>(topic: string, query?: string): Promise<Value[]> {
    return (await this.readAll<Value>(topic, query)).map(({ value }) => value)
  }

  /** Runs a `naru` command against this broker. */
  cli(...args: readonly string[]): Promise<CliResult> {
    return runCli([...args, '--server', this.url])
  }

  async #keep(stream: ReadableStream<Uint8Array>): Promise<void> {
    const decoder = new TextDecoder()
    for await (const chunk of stream) {
      if (this.#outputFile !== null) appendFileSync(this.#outputFile, chunk)
      const text = decoder.decode(chunk, { stream: true })
      this.#saveOutput(text)
      const output = this.#output + text
      if (output.includes('"peer-message-'))
        this.#peerRefusal ??= /^.*"peer-message-(refused|withheld)".*$/m.exec(output)?.[0]
      this.#output = output.slice(-CAPTURED_OUTPUT_CHARS_MAX)
      if (this.#port === 0) this.#findPort()
    }
  }

  /** Parses the port from the `listening` log line, in either log format. */
  #findPort(): void {
    const found = /listening[^\n]*https?:\/\/[^\s"/]*:(\d+)\D/.exec(this.#output)
    if (found === null || Number(found[1]) === 0) return
    this.#port = Number(found[1])
    this.#portKnown()
  }
}

export function binaryPath(): string {
  const path = process.env['NARU_BINARY'] ?? join(REPOSITORY, 'dist/naru')
  if (!existsSync(path)) throw new Error(`no executable at ${path}: run scripts/build first, or set NARU_BINARY`)
  return path
}

/** Runs a `naru` command and waits for it to exit. */
export async function runCli(args: readonly string[], { input, environment }: CliOptions = {}): Promise<CliResult> {
  const child = Bun.spawn([binaryPath(), ...args], {
    env: { ...process.env, ...environment },
    stdin: input === undefined ? 'ignore' : new Blob([input]),
    stdout: 'pipe',
    stderr: 'pipe',
  })
  const [out, err, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited])
  return { code, out, err }
}

/** Runs a `naru` command. Returns its exit code, and its standard output followed by its standard error. */
export async function runCliCombined(...args: readonly string[]): Promise<{ code: number; output: string }> {
  const { code, out, err } = await runCli(args)
  return { code, output: out + err }
}

/** Creates an empty temporary folder. Returns its path and a function that removes it. */
export function createScratchFolder(name: string): { folder: string; remove: () => void } {
  const folder = mkdtempSync(join(tmpdir(), `naru-${name}-`))
  return { folder, remove: () => rmSync(folder, { recursive: true, force: true }) }
}

/**
 * Polls `probe` until it returns true, and throws once `deadline` has passed. An error from `probe` counts as false,
 * and the last one is reported. Without `everyMs`, the interval grows with the time waited, so that a long wait uses little CPU.
 */
export async function pollUntilTrue(
  deadline: number,
  probe: () => boolean | Promise<boolean>,
  everyMs?: number,
): Promise<void> {
  const startMs = performance.now()
  let lastError = ''
  for (;;) {
    try {
      if (await probe()) return
    } catch (error) {
      lastError = `\nIts last error was: ${String(error)}`
    }
    if (Date.now() > deadline) throw new Error(`not so before the deadline: ${probe.toString()}${lastError}`)
    const tenthOfWaitMs = (performance.now() - startMs) / 10
    await Bun.sleep(everyMs ?? Math.min(Math.max(tenthOfWaitMs, POLL_INTERVAL_MS_MIN), POLL_INTERVAL_MS_MAX))
  }
}

/** Waits for a condition that has no time limit of its own. See `pollUntilTrue`. */
export function waitUntil(isTrue: () => boolean | Promise<boolean>): Promise<void> {
  return pollUntilTrue(Date.now() + CONDITION_TIMEOUT_MS, isTrue)
}

function rejectAtDeadline(deadline: number, message: () => string): Promise<never> {
  return new Promise((_, reject) => {
    const timer = setTimeout(() => reject(new Error(message())), deadline - Date.now())
    timer.unref()
  })
}
