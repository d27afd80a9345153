// Real brokers under maintenance, and the record of what their clients notice. A cluster runs behind the manual's HAProxy.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { HostConditions } from '../../support/broker-host.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue, waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { findFreePort } from '../../support/free-port.ts'

export type Json = ReturnType<typeof JSON.parse>

const BROKER_FLAGS = ['--push-allow', '127.0.0.1']
const ERROR_PAUSE_MS = 100
/** Includes the broker that replaces another. */
const BROKER_IDS = [1, 2, 3, 4]

/** The manual's configuration for a cluster, without TLS. Its servers are `broker-1`, `broker-2` and so on. */
export function haproxyConfig(port: number, brokerPorts: readonly number[]): string {
  const frontend = readDocExample('haproxy')
    .replace(/:443 ssl .*/, `127.0.0.1:${port}`)
    .split(/^backend/m)[0]
  const backend = readDocExample('haproxy-cluster').replaceAll(/ ssl .*|^ {2}server .*\n/gm, '')
  const servers = brokerPorts.map((brokerPort, index) => `  server broker-${index + 1} 127.0.0.1:${brokerPort}\n`)
  return frontend + backend + servers.join('')
}

/** Balances connections instead of requests, as a Kubernetes Service does. */
function tcpHaproxyConfig(port: number, brokerPorts: readonly number[]): string {
  const settings = ['mode tcp', `bind 127.0.0.1:${port}`, 'balance roundrobin', 'option httpchk GET /readyz']
  const timeouts = ['connect 5s', 'client 5m', 'server 5m'].map((timeout) => `timeout ${timeout}`)
  const servers = brokerPorts.map((one, index) => `server broker-${index + 1} 127.0.0.1:${one} check inter 1s`)
  return `${['listen naru', ...settings, ...timeouts, ...servers].join('\n  ')}\n`
}

const BALANCERS = {
  http: { flags: ['--trusted-proxies', '127.0.0.1'], configOf: haproxyConfig },
  tcp: { flags: ['--stop-notice-ms', '5000', '--drain-ms', '65000'], configOf: tcpHaproxyConfig },
}

/** What one application has been sent and has received. */
export class Tally {
  readonly sent = new Set<number>()
  readonly received = new Set<number>()
  /** The longest time between two deliveries. */
  pauseMsMax = 0
  #receivedAtMs: number | null = null

  constructor(readonly notice: (problem: unknown) => void) {}

  receive(value: unknown, attempt = 1, position = ''): void {
    const nowMs = performance.now()
    this.pauseMsMax = Math.max(this.pauseMsMax, nowMs - (this.#receivedAtMs ?? nowMs))
    this.#receivedAtMs = nowMs
    if (attempt !== 1) this.notice(`${value} came as attempt ${attempt}`)
    if (this.received.has(Number(value))) this.notice(`${value} was repeated ${position}`)
    this.received.add(Number(value))
  }
}

export class Stage extends AsyncDisposableStack {
  /** The address that clients use. */
  url = ''
  readonly folder = this.adopt(createScratchFolder('maintenance'), ({ remove }) => remove()).folder
  readonly kafkaPorts = new Map(BROKER_IDS.map((id) => [id, findFreePort()]))
  readonly tallies = new Map<string, Tally>()
  /** Every error, repeat, spent attempt and rebalance. */
  readonly problems: string[] = []
  /** The duration of every twentieth job. */
  slowJobMs = 0
  sendIntervalMs = 100
  isStandalone = false
  balancerMode: keyof typeof BALANCERS = 'http'
  isSending = true
  isEnded = false
  #sendsInFlight = 0
  #cluster!: ClusterProcesses
  readonly #ports = new Map(BROKER_IDS.map((id) => [id, findFreePort()]))
  #standalone!: BrokerProcess
  /** Every process of the cluster, including those that have exited. */
  readonly #brokers: BrokerProcess[] = []

  async startStandalone(): Promise<void> {
    this.isStandalone = true
    this.defer(() => this.#standalone.kill())
    await this.#startAlone()
    this.url = this.#standalone.url
  }

  async restartStandalone(): Promise<void> {
    await this.#standalone.stop()
    await this.#startAlone()
  }

  async #startAlone(): Promise<void> {
    const flags = [...BROKER_FLAGS, '--port', `${this.#ports.get(1)}`]
    this.#standalone = await BrokerProcess.start({ data: join(this.folder, 'data'), flags })
  }

  async startCluster(conditions?: HostConditions): Promise<void> {
    const flags = [...BROKER_FLAGS, ...BALANCERS[this.balancerMode].flags]
    const cluster = this.adopt(new ClusterProcesses(flags, {}, undefined, conditions), (one) => one.end())
    this.#cluster = cluster
    await this.#startBroker(1)
    await Promise.all([2, 3].map((id) => this.#startBroker(id)))
    await cluster.settled(3)
    const ports = BROKER_IDS.map((id) =>
      conditions === undefined ? this.#ports.get(id)! : cluster.host(id).proxy!.port,
    )
    const port = findFreePort()
    writeFileSync(join(this.folder, 'haproxy.cfg'), BALANCERS[this.balancerMode].configOf(port, ports))
    const proxy = this.spawn(['haproxy', '-db', '-f', join(this.folder, 'haproxy.cfg')], null)
    this.url = `http://127.0.0.1:${port}`
    // HAProxy assumes that the fourth broker is up until it has checked.
    let log = ''
    for await (const chunk of proxy.stderr.values({ preventCancel: true }))
      if ((log += Buffer.from(chunk).toString()).includes('broker-4 is DOWN')) break
  }

  async #startBroker(id: number, flags: string[] = []): Promise<BrokerProcess> {
    const ports = ['--port', `${this.#ports.get(id)}`, '--kafka-port', `${this.kafkaPorts.get(id)}`]
    const broker = await this.#cluster.startBroker(id, [...ports, ...flags])
    this.#brokers.push(broker)
    return broker
  }

  /** Restarts a broker, and waits for the readiness probe of a rolling restart. */
  async restart(id: number): Promise<void> {
    await this.#cluster.stop(id, 120_000)
    const { url } = await this.#startBroker(id)
    await waitUntil(async () => (await fetch(`${url}/readyz?inSync=true`)).ok)
  }

  /** Restarts the other brokers while broker 3 leads everything, so that clients have no reason to reconnect to them. */
  async restartDrainedPeers(): Promise<void> {
    for (const id of [1, 2]) await this.#operate(3, 'drain', `${id}`)
    await this.whenAllProgress()
    for (const id of [1, 2]) await this.restart(id)
    for (const id of [1, 2]) await this.#operate(3, 'drain', `${id}`, '--undo')
  }

  /** Follows the manual to add broker 4 and retire broker 3. */
  async replaceBroker(): Promise<void> {
    await this.#startBroker(4)
    await this.#cluster.settled(3)
    await this.#operate(1, 'drain', '3', '--replicas', '--wait', '5m')
    await this.#cluster.stop(3)
    await this.#operate(1, 'remove-voter', '3')
    await this.#operate(1, 'forget', '3')
  }

  /** Moves every leader to its preferred broker, without waiting for the controller to do so. */
  balance(): Promise<void> {
    // On a busy machine, a broker can take too long to apply the moves. The error then tells the operator to check.
    return this.#operate(2, 'balance').catch((error: Error) => {
      if (!error.message.includes('outcome-unknown')) throw error
      return this.#operate(2, 'balance')
    })
  }

  async #operate(id: number, ...args: string[]): Promise<void> {
    const { code, out, err } = await this.#cluster.broker(id).cli('cluster', ...args)
    if (code !== 0) throw new Error(`naru cluster ${args.join(' ')}: ${out}${err}`)
  }

  // --- for applications ---

  /** Sends one request, and throws unless it succeeds. */
  async call(method: string, path: string, json?: unknown): Promise<Json> {
    const headers = json === undefined ? {} : { 'content-type': 'application/json' }
    const response = await fetch(`${this.url}/v1/${path}`, { method, headers, body: JSON.stringify(json) })
    const text = await response.text()
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`)
    return text === '' ? null : JSON.parse(text)
  }

  /** Creates the topic of an application, and its queue `q` if there are settings. */
  async declare(name: string, queue?: Json): Promise<Tally> {
    await this.call('PUT', `topics/${name}`, { partitions: 2 })
    if (queue?.results) await this.call('PUT', `topics/${queue.results}`, { config: { keyIndex: 'on' } })
    if (queue !== undefined) await this.call('PUT', `topics/${name}/queues/q`, queue)
    return this.tally(name)
  }

  tally(name: string): Tally {
    const notice = (problem: unknown): void => {
      if (!this.isEnded) this.problems.push(`${new Date().toISOString()} ${name}: ${String(problem)}`)
    }
    return this.tallies.getOrInsertComputed(name, () => new Tally(notice))
  }

  /** Sends numbers to an application until the run ends. By default, it posts them and never retries. */
  feed(name: string, send: (value: number) => Promise<unknown> = (value) => this.#post(name, value)): void {
    const { sent } = this.tally(name)
    let value = 0
    this.loop(name, async () => {
      const pause = Bun.sleep(this.sendIntervalMs)
      if (this.isSending) {
        this.#sendsInFlight++
        await send(++value).finally(() => this.#sendsInFlight--)
        sent.add(value)
      }
      await pause
    })
  }

  #post(topic: string, value: number): Promise<unknown> {
    return this.call('POST', `topics/${topic}/records`, [{ key: `k${value % 50}`, value }])
  }

  /** Repeats a step until the run ends, and records its errors. */
  loop(name: string, step: () => Promise<unknown>): void {
    const { notice } = this.tally(name)
    void (async () => {
      while (!this.isEnded) await step().catch((error) => Bun.sleep(ERROR_PAUSE_MS).then(() => notice(error)))
    })()
  }

  runJob(value: unknown): Promise<void> {
    return Bun.sleep(Number(value) % 20 === 0 ? this.slowJobMs : 0)
  }

  /** Starts a program. `onLine` gets each line of its standard output. */
  spawn(command: string[], onLine: ((line: string) => void) | null) {
    const env = { ...process.env, NARU_SERVER: this.url }
    const child = Bun.spawn(command, { env, stdin: 'pipe', stdout: 'pipe', stderr: 'pipe' })
    this.defer(async () => {
      child.kill('SIGKILL')
      await child.exited
    })
    if (onLine !== null) {
      void forEachLine(child.stdout, onLine)
      void child.exited.then(async (code) => {
        if (!this.isEnded) this.problems.push(`${command.at(-1)} exited with ${code}: ${await child.stderr.text()}`)
      })
    }
    return child
  }

  /** Resolves when every application has received a few more records. */
  async whenAllProgress(): Promise<void> {
    const before = Array.from(this.tallies, ([name, tally]) => [name, tally, tally.received.size] as const)
    const stalled = () => before.filter(([, { received }, size]) => received.size < size + 5).map(([name]) => name)
    await pollUntilTrue(Date.now() + 60_000, () => stalled().length === 0).catch(() => {
      throw new Error(`no progress in ${stalled().join(', ')}. Problems: ${this.problems.slice(0, 10).join('\n')}`)
    })
  }

  /** Stops sending, waits for the remaining records, and returns everything that an application has noticed. */
  async finish(): Promise<string[]> {
    this.isSending = false
    const missing = (): string[] =>
      [...this.tallies].flatMap(([name, { sent, received }]) =>
        sent.isSubsetOf(received) ? [] : `${name}: never received ${[...sent.difference(received)]}`,
      )
    await pollUntilTrue(Date.now() + 45_000, () => this.#sendsInFlight + missing().length === 0).catch(() => {})
    // A job whose result is lost would be repeated only after its lease, so also check that each queue runs empty.
    for (const name of this.tallies.keys()) {
      let counts: Record<string, number>[] = []
      await pollUntilTrue(Date.now() + this.slowJobMs + 15_000, async () => {
        counts = (await this.call('GET', `topics/${name}/queues`)).queues.map(({ jobs }: Json) => jobs)
        return counts.flatMap((jobs) => Object.values(jobs)).every((count) => count === 0)
      }).catch(() => this.problems.push(`${name}: the queue ends with ${JSON.stringify(counts)}`))
    }
    this.isEnded = true
    const problems = [...this.problems, ...missing()]
    // The logs show whether the cluster was healthy, as the promise requires.
    if (problems.length > 0) for (const broker of this.#brokers) console.error(broker.output)
    return problems
  }

  override disposeAsync(): Promise<void> {
    this.isEnded = true
    return super.disposeAsync()
  }

  override [Symbol.asyncDispose](): Promise<void> {
    return this.disposeAsync()
  }
}

async function forEachLine(stream: ReadableStream<Uint8Array>, onLine: (line: string) => void): Promise<void> {
  let rest = ''
  for await (const chunk of stream) {
    const lines = (rest + Buffer.from(chunk).toString()).split('\n')
    rest = lines.pop()!
    lines.forEach(onLine)
  }
}
