// Runs a cluster of compiled brokers on this host. Each broker has its own port and data folder, and keeps both across
// restarts.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerHost, type HostConditions } from './broker-host.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from './broker-process.ts'

interface ClusterStatus {
  controller: number | null
  voters: number[]
  brokers: { id: number; state: string }[]
}

const SETTLE_TIMEOUT_MS = 90_000

export class ClusterProcesses {
  readonly folder: string
  /**
   * A long session timeout, so that a busy machine causes no failover. A killed broker is still replaced at once. It is
   * set by a variable, because released executables reject the flag.
   */
  protected readonly sessionEnvironment: Readonly<Record<string, string>> = { NARU_BROKER_SESSION_MS: '15000' }
  /** The flags passed to every broker. */
  readonly #flags: readonly string[]
  readonly #environment: Readonly<Record<string, string>>
  readonly #caFile: string | undefined
  readonly #remove: () => void
  readonly #secretFile: string
  readonly #up = new Map<number, BrokerProcess>()
  readonly #started: BrokerProcess[] = []
  readonly #ports = new Map<number, number>()
  readonly #conditions: HostConditions | undefined
  readonly #hosts = new Map<number, BrokerHost>()

  /**
   * `caFile` is the CA certificate file used to verify the brokers if `flags` enable TLS. With `conditions`, each broker
   * has its own `host`, which starts with them.
   */
  constructor(
    flags: readonly string[] = [],
    environment: Readonly<Record<string, string>> = {},
    caFile?: string,
    conditions?: HostConditions,
  ) {
    this.#conditions = conditions
    this.#caFile = caFile
    this.#flags = flags
    this.#environment = environment
    const { folder, remove } = createScratchFolder('cluster')
    this.folder = folder
    this.#remove = remove
    this.#secretFile = join(folder, 'secret')
    writeFileSync(this.#secretFile, crypto.getRandomValues(new Uint8Array(32)).toHex(), { mode: 0o600 })
  }

  /**
   * Starts `count` brokers. The first forms the cluster and the others join it. Resolves when all are voters, except
   * that a two-broker cluster has one voter.
   */
  static async start(
    count: number,
    flags: readonly string[] = [],
    environment: Readonly<Record<string, string>> = {},
    caFile?: string,
    conditions?: HostConditions,
  ): Promise<ClusterProcesses> {
    const cluster = new this(flags, environment, caFile, conditions)
    try {
      await cluster.startBroker(1)
      await Promise.all(Array.from({ length: count - 1 }, (_, i) => cluster.startBroker(i + 2)))
      await cluster.settled(count === 2 ? 1 : count)
      return cluster
    } catch (error) {
      await cluster.end()
      throw error
    }
  }

  /** Like `start`, with every broker under `conditions`. */
  static startUnder(
    conditions: HostConditions,
    count: number,
    flags: readonly string[] = [],
  ): Promise<ClusterProcesses> {
    return this.start(count, flags, {}, undefined, conditions)
  }

  static async run(
    count: number,
    use: (cluster: ClusterProcesses) => Promise<void>,
    flags: readonly string[] = [],
    environment: Readonly<Record<string, string>> = {},
  ): Promise<void> {
    const cluster = await this.start(count, flags, environment)
    try {
      await use(cluster)
    } finally {
      await cluster.end()
    }
  }

  /** Starts a broker and waits until it is ready. A restarted broker reuses its previous port. */
  async startBroker(
    id: number,
    flags: readonly string[] = [],
    binary?: string,
    environment: Readonly<Record<string, string>> = {},
  ): Promise<BrokerProcess> {
    const broker = this.spawn(id, flags, binary, environment)
    this.#up.set(id, broker)
    this.#started.push(broker)
    await broker.ready()
    this.#ports.set(id, broker.port)
    return broker
  }

  /** Starts a broker without waiting for readiness. `binary` replaces the executable under test. */
  spawn(
    id: number,
    flags: readonly string[] = [],
    binary?: string,
    environment: Readonly<Record<string, string>> = {},
  ): BrokerProcess {
    const port = this.#ports.get(id)
    const first = this.#advertisedPort(1)
    return BrokerProcess.spawn({
      environment: { ...this.sessionEnvironment, ...this.#environment, ...environment },
      data: join(this.folder, String(id)),
      caFile: this.#caFile,
      host: this.#conditions && this.host(id),
      flags: [
        '--node-id',
        String(id),
        '--cluster-secret-file',
        this.#secretFile,
        ...(id === 1 || first === undefined ? [] : ['--join', `127.0.0.1:${first}`]),
        ...(port === undefined ? [] : ['--port', String(port)]),
        ...this.#flags,
        ...flags,
      ],
      ...(binary === undefined ? {} : { binary }),
    })
  }

  broker(id: number): BrokerProcess {
    return this.#up.get(id)!
  }

  /** Returns the host of a broker, which need not be running. */
  host(id: number): BrokerHost {
    if (this.#conditions === undefined) throw new Error('this cluster has no conditions: start it with startUnder')
    return this.#hosts.getOrInsertComputed(id, () => new BrokerHost(this.#conditions))
  }

  #advertisedPort(id: number): number | undefined {
    return this.#hosts.get(id)?.proxy?.port ?? this.#ports.get(id)
  }

  get up(): number[] {
    return [...this.#up.keys()]
  }

  urlOf(id: number): string {
    return `${this.#caFile === undefined ? 'http' : 'https'}://127.0.0.1:${this.#advertisedPort(id)!}`
  }

  async kill(id: number): Promise<void> {
    await this.#up.get(id)!.kill()
    this.#up.delete(id)
  }

  /** Sends SIGTERM and waits for the broker to exit. Throws if the exit code is not 0. */
  async stop(id: number, withinMs?: number): Promise<void> {
    const code = await this.#up.get(id)!.stop(withinMs)
    if (code !== 0) throw new Error(`broker ${id} exited with ${code}:\n${this.#up.get(id)!.output}`)
    this.#up.delete(id)
  }

  status(of: number): Promise<ClusterStatus> {
    return this.broker(of).call<ClusterStatus>('GET', '/v1/cluster')
  }

  /** Waits until all running brokers agree on a running controller, and returns its id. */
  async controller(): Promise<number> {
    let agreed = 0
    await pollUntilTrue(Date.now() + SETTLE_TIMEOUT_MS, async () => {
      const said = await Promise.all(this.up.map((id) => this.status(id)))
      agreed = said[0].controller ?? 0
      return this.up.includes(agreed) && said.every(({ controller }) => controller === agreed)
    })
    return agreed
  }

  /** Waits until every running broker reports `voters` voters and lists all running brokers as live. */
  settled(voters: number): Promise<void> {
    return pollUntilTrue(Date.now() + SETTLE_TIMEOUT_MS, async () => {
      const said = await Promise.all(this.up.map((id) => this.status(id)))
      return said.every(
        (status) =>
          status.voters.length === voters &&
          this.up.every((id) => status.brokers.some((broker) => broker.id === id && broker.state === 'live')),
      )
    })
  }

  async end(): Promise<void> {
    await Promise.all([...this.#up.values()].map((broker) => broker.kill()))
    for (const host of this.#hosts.values()) host.end()
    this.#remove()
    // A refused message closes the link, and fails every request that is in flight on it.
    const refusal = this.#started.flatMap(({ peerRefusal }) => peerRefusal ?? []).at(0)
    if (refusal !== undefined) throw new Error(`one broker has refused a message of another: ${refusal}`)
  }
}

/** A cluster with the default session timeout, for tests that pause a broker or cut it off. */
export class FailoverCluster extends ClusterProcesses {
  protected override readonly sessionEnvironment = {}
}
