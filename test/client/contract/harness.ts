// Runs a list of client promises in every cell of the contract matrix, and registers a test for each result. Each cell
// has its own brokers, which require API keys, and one process or page that runs the promises (see `stage.ts`).
//
//   NARU_CONTRACT=all        the whole matrix instead of the cells for CI; any other value selects cells by pattern
//   NARU_PROMISE=pattern     only the promises whose title matches

import { afterAll, describe } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Browser } from 'playwright-core'
import { PROFILES } from '../../support/broker-host.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue, runCli } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { testRequiring } from '../../support/requirements.ts'
import { CLIENT_RUNTIMES } from '../runtimes.ts'
import type { Assignment, Cell, ClientPromise } from './stage.ts'

/** Covers each runtime of CI, transport, pace and deployment, and both group transports at the slow pace. */
const CI_CELLS: readonly Cell[] = [
  { runtime: 'bun', transport: 'websocket', pace: 'slow', deployment: 'standalone' },
  { runtime: 'node', transport: 'poll', pace: 'slow', deployment: 'standalone' },
  { runtime: 'node', transport: 'events', pace: 'fast', deployment: 'standalone' },
  { runtime: 'bun', transport: 'poll', pace: 'fast', deployment: 'cluster' },
  { runtime: 'bun', transport: 'websocket', pace: 'fast', deployment: 'cloud' },
]
/** The tests mostly wait, so several cells run at a time. */
const CONCURRENT_CELLS_MAX = 4
const SETTLE_TIMEOUT_MS = 60_000
const SELECTED_CELLS = process.env['NARU_CONTRACT']

/** Registers the tests of a module that exports `PROMISES`. `keeps` drops cells that make no difference to them. */
export async function describeContract(modulePath: string, keeps: (cell: Cell) => boolean = () => true): Promise<void> {
  const { PROMISES } = (await import(modulePath)) as { PROMISES: readonly ClientPromise[] }
  const titles = new RegExp(process.env['NARU_PROMISE'] ?? '')
  const runs: CellRun[] = []
  let bundle: Promise<string> | undefined
  for (const cell of listCells().filter(keeps)) {
    const indexes = [...PROMISES.keys()].filter((index) => {
      const { title, when, isNightly, isInCloudSlice } = PROMISES[index]
      const isInCi = cell.deployment === 'cloud' ? isInCloudSlice === true : !isNightly
      return titles.test(title) && when?.(cell) !== false && (isInCi || SELECTED_CELLS !== undefined)
    })
    if (indexes.length === 0) continue
    const test = testRequiring(cell.runtime, 'openssl', ...(cell.deployment === 'cloud' ? ['C compiler'] : []))
    const at = runs.push(new CellRun(cell, indexes, () => (bundle ??= bundlePromises(modulePath)))) - 1
    describe(nameOf(cell), () => {
      for (const index of indexes) {
        test(PROMISES[index].title, async () => {
          for (const run of runs.slice(at, at + CONCURRENT_CELLS_MAX)) run.start()
          const failure = await runs[at].resultOf(index)
          if (failure !== null) throw new Error(failure)
        })
      }
      afterAll(() => runs[at].end())
    })
  }
  afterAll(() => Promise.all(runs.map((run) => run.end())))
}

function nameOf({ runtime, transport, pace, deployment }: Cell): string {
  return `${runtime} ${transport} ${pace} ${deployment}`
}

function listCells(): readonly Cell[] {
  if (SELECTED_CELLS === undefined) return CI_CELLS
  const pattern = new RegExp(SELECTED_CELLS === 'all' ? '' : SELECTED_CELLS)
  const cells: Cell[] = []
  for (const runtime of [...CLIENT_RUNTIMES, 'chromium']) {
    for (const transport of ['websocket', 'events', 'poll'] as const)
      for (const pace of ['fast', 'slow'] as const)
        for (const deployment of ['standalone', 'cluster', 'cloud'] as const)
          cells.push({ runtime, transport, pace, deployment })
  }
  return cells.filter((cell) => pattern.test(nameOf(cell)))
}

/** Returns a program that runs the assignment in its first argument, or in a page's `location.hash`. */
async function bundlePromises(modulePath: string): Promise<string> {
  const entry = join(import.meta.dir, 'entry.js')
  const source = `import { PROMISES } from ${JSON.stringify(modulePath)}
    import { runPromises } from ${JSON.stringify(join(import.meta.dir, 'stage.ts'))}
    const text = globalThis.process?.argv[2] ?? decodeURIComponent(location.hash.slice(1))
    await runPromises(PROMISES, JSON.parse(text))`
  const { outputs } = await Bun.build({ entrypoints: [entry], files: { [entry]: source }, target: 'browser' })
  return outputs[0].text()
}

/** Brokers that require API keys. */
export class SecuredBrokers {
  readonly adminKey: string
  readonly #cluster: ClusterProcesses | null
  readonly #flags: string[]
  readonly #data: string
  #standalone: BrokerProcess | null = null
  #restarts = 0
  urls: string[] = []

  private constructor(deployment: Cell['deployment'], folder: string, adminKey: string, flags: string[]) {
    const keyFile = join(folder, 'admin.key')
    writeFileSync(keyFile, adminKey, { mode: 0o600 })
    this.adminKey = adminKey
    this.#data = join(folder, 'data')
    this.#flags = ['--admin-key-file', keyFile, ...flags]
    const conditions = deployment === 'cloud' ? PROFILES.cloud : undefined
    this.#cluster = deployment === 'standalone' ? null : new ClusterProcesses(this.#flags, {}, undefined, conditions)
  }

  static async start(deployment: Cell['deployment'], folder: string, flags: string[] = []): Promise<SecuredBrokers> {
    const brokers = new SecuredBrokers(deployment, folder, (await runCli(['key', 'new'])).out.trim(), flags)
    await brokers.#start().catch((error) => brokers.end().then(() => Promise.reject(error)))
    return brokers
  }

  async #start(): Promise<void> {
    const cluster = this.#cluster
    if (cluster === null) {
      this.#standalone = await BrokerProcess.start({ data: this.#data, flags: this.#flags })
      this.urls = [this.#standalone.url]
      return
    }
    await cluster.startBroker(1)
    await Promise.all([2, 3].map((id) => cluster.startBroker(id)))
    this.urls = [1, 2, 3].map((id) => cluster.urlOf(id))
    await this.#settled()
  }

  /** Kills a broker and starts it again. In a cluster, each call picks the next broker. */
  async restart(): Promise<void> {
    if (this.#cluster === null) {
      const flags = [...this.#flags, '--port', String(this.#standalone!.port)]
      await this.#standalone!.kill()
      this.#standalone = await BrokerProcess.start({ data: this.#data, flags })
      return
    }
    const id = (this.#restarts++ % 3) + 1
    await this.#cluster.kill(id)
    await this.#cluster.startBroker(id)
    await this.#settled()
  }

  /** Kills a broker of the cluster, and returns a function that starts it again. */
  async kill(id: number): Promise<() => Promise<void>> {
    await this.#cluster!.kill(id)
    return async () => {
      await this.#cluster!.startBroker(id)
      await this.#settled()
    }
  }

  /** Sends a request with the admin key to the last broker, and repeats it while that is safe and may help. */
  async call<Answer>(method: string, path: string, body?: unknown): Promise<Answer> {
    const headers = { authorization: `Bearer ${this.adminKey}`, 'content-type': 'application/json' }
    for (const deadline = Date.now() + SETTLE_TIMEOUT_MS; ; await Bun.sleep(100)) {
      const response = await fetch(this.urls.at(-1) + path, { method, headers, body: JSON.stringify(body) ?? null })
      const answer = (await response.json()) as Answer & { retryable?: boolean }
      if (response.ok) return answer
      if (answer.retryable !== true || Date.now() > deadline)
        throw new Error(`${method} ${path}: ${JSON.stringify(answer)}`)
    }
  }

  #settled(): Promise<void> {
    const isSettled = async (url: string): Promise<boolean> => {
      const response = await fetch(`${url}/v1/cluster`, { headers: { authorization: `Bearer ${this.adminKey}` } })
      const { voters, brokers } = (await response.json()) as { voters: number[]; brokers: { state: string }[] }
      return voters.length === 3 && brokers.every(({ state }) => state === 'live')
    }
    const deadline = Date.now() + SETTLE_TIMEOUT_MS
    return pollUntilTrue(deadline, async () => (await Promise.all(this.urls.map(isSettled))).every(Boolean))
  }

  async end(): Promise<void> {
    await (this.#cluster?.end() ?? this.#standalone?.kill())
  }
}

/** A process or page that runs promises. */
interface Program {
  kill(): Promise<unknown>
  hasEnded: boolean
  readonly reports: unknown[]
}

/** The run of all promises in one cell. */
class CellRun {
  readonly #cell: Cell
  readonly #indexes: number[]
  readonly #bundle: () => Promise<string>
  readonly #results = new Map<number, PromiseWithResolvers<string | null>>()
  /** The children by the index of their promise, and the main program at -1. */
  readonly #programs = new Map<number, Program>()
  readonly #cleanups: (() => unknown)[] = []
  #started: Promise<void> | null = null
  #folder = ''
  #controlUrl = ''
  #brokers!: SecuredBrokers
  #browser: Browser | null = null
  #brokenUrls: Promise<object> | undefined

  constructor(cell: Cell, indexes: number[], bundle: () => Promise<string>) {
    this.#cell = cell
    this.#indexes = indexes
    this.#bundle = bundle
    for (const index of indexes) this.#results.set(index, Promise.withResolvers())
  }

  start(): void {
    this.#started ??= this.#start().catch((error) => this.#failAll(String(error)))
  }

  /** Resolves to the failure of a promise, or to null if it was kept. */
  resultOf(index: number): Promise<string | null> {
    return this.#results.get(index)!.promise
  }

  async end(): Promise<void> {
    await this.#started
    await Promise.all([...this.#programs.values()].map((program) => program.kill()))
    this.#programs.clear()
    for (const cleanup of this.#cleanups.splice(0).reverse()) await cleanup()
  }

  #failAll(failure: string): void {
    for (const { resolve } of this.#results.values()) resolve(failure)
  }

  async #start(): Promise<void> {
    const { folder, remove } = createScratchFolder('contract')
    this.#folder = folder
    this.#cleanups.push(remove)
    writeFileSync(join(folder, 'promises.mjs'), await this.#bundle())
    const server = Bun.serve({ hostname: '127.0.0.1', port: 0, idleTimeout: 0, fetch: (asked) => this.#serve(asked) })
    this.#cleanups.push(() => server.stop(true))
    this.#controlUrl = `http://127.0.0.1:${server.port}`
    this.#brokers = await SecuredBrokers.start(this.#cell.deployment, folder, ['--allow-origins', this.#controlUrl])
    this.#cleanups.push(() => this.#brokers.end())
    if (this.#cell.runtime !== 'chromium') return this.#launch(-1, this.#indexes)
    const browser = await (await import('../../support/chromium.ts')).startChromium()
    this.#browser = browser
    this.#cleanups.push(() => browser.close())
    // A browser opens only six HTTP/1.1 connections per host, too few for concurrent tests, so each test gets a page.
    void this.#runInPages()
  }

  async #runInPages(): Promise<void> {
    for (const index of this.#indexes) {
      await this.#launch(-1, [index]).catch((error) => this.#failAll(String(error)))
      await this.resultOf(index)
      await this.#programs.get(-1)?.kill()
    }
  }

  async #launch(id: number, indexes: number[]): Promise<void> {
    const { urls: brokers, adminKey } = this.#brokers
    const isChild = id >= 0
    const assignment: Assignment = {
      cell: this.#cell,
      brokers,
      adminKey,
      controlUrl: this.#controlUrl,
      indexes,
      isChild,
    }
    const fail = (failure: string): void => indexes.forEach((index) => this.#results.get(index)!.resolve(failure))
    const program: Program = { kill: async () => {}, hasEnded: false, reports: [] }
    this.#programs.set(id, program)
    if (this.#browser !== null) {
      const page = await this.#browser.newPage()
      page.on('pageerror', (error) => fail(`uncaught in the page: ${error.stack}`))
      program.kill = () => page.close().then(() => (program.hasEnded = true))
      await page.goto(`${this.#controlUrl}/#${encodeURIComponent(JSON.stringify(assignment))}`, { waitUntil: 'commit' })
      return
    }
    const command = [this.#cell.runtime, join(this.#folder, 'promises.mjs'), JSON.stringify(assignment)]
    const child = Bun.spawn(command, { stdout: 'inherit', stderr: 'pipe' })
    const ended = Promise.all([child.stderr.text(), child.exited]).then(([output, code]) => {
      program.hasEnded = true
      if (!isChild || (code !== 0 && child.signalCode === null)) fail(`the process exited with ${code}:\n${output}`)
    })
    program.kill = () => (child.kill('SIGKILL'), ended)
  }

  async #serve(request: Request): Promise<Response> {
    const [, action, index] = new URL(request.url).pathname.split('/')
    if (action === 'promises.mjs') return new Response(Bun.file(join(this.#folder, action)))
    const page = '<!doctype html><script type="module" src="/promises.mjs"></script>'
    if (request.method === 'GET') return new Response(page, { headers: { 'content-type': 'text/html' } })
    try {
      return Response.json((await this.#control(action, Number(index), await request.json())) ?? null)
    } catch (error) {
      return new Response(String(error), { status: 500 })
    }
  }

  #control(action: string, index: number, value: unknown): unknown {
    const child = this.#programs.get(index)
    switch (action) {
      case 'result':
        return this.#results.get(index)!.resolve(value as string | null)
      case 'restart':
        return this.#brokers.restart()
      case 'broken-urls':
        return (this.#brokenUrls ??= this.#createBrokenUrls())
      case 'spawn':
        return this.#launch(index, [index])
      case 'kill':
        return child!.kill()
      case 'report':
        return child!.reports.push(value)
      case 'child-state':
        return { reports: child!.reports, hasEnded: child!.hasEnded }
      default:
        throw new Error(`unknown action ${action}`)
    }
  }

  async #createBrokenUrls(): Promise<object> {
    const [key, cert] = ['tls.key', 'tls.crt'].map((name) => join(this.#folder, name))
    await Bun.$`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=127.0.0.1 -keyout ${key} -out ${cert}`.quiet()
    const tls = { key: Bun.file(key), cert: Bun.file(cert) }
    const server = Bun.serve({ hostname: '127.0.0.1', port: 0, tls, fetch: () => new Response() })
    // Holding the port keeps other programs from listening on it.
    const closing = Bun.listen({
      hostname: '127.0.0.1',
      port: 0,
      socket: { open: (socket) => socket.terminate(), data() {} },
    })
    this.#cleanups.push(
      () => server.stop(true),
      () => closing.stop(true),
    )
    return { closed: `http://127.0.0.1:${closing.port}`, untrusted: `https://127.0.0.1:${server.port}` }
  }
}
