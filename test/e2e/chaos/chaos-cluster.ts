// The cluster under chaos test. Each broker is a process with a client port, a proxied port for its peers, and its own
// volume if the host can mount one. A replacement broker reuses the volume and rack of the old broker under a new id.

import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, pollUntilTrue } from '../../support/broker-process.ts'
import { findFreePort } from '../../support/free-port.ts'
import { LoopbackVolume } from './volume.ts'
import { NetworkFaultProxy } from './network-proxy.ts'

export interface PartitionView {
  partition: number
  leader: number | null
  replicas: number[]
  adding: number[]
  removing: number[]
  isr: number[]
  health: string
  logStartOffset: number | null
}

export interface TopicView {
  topicId: string
  partitions: PartitionView[]
}

interface ClusterView {
  brokers: { id: number; state: string }[]
  voters: number[]
}

export interface BrokerSlot {
  readonly folder: string
  readonly volume: LoopbackVolume | null
  readonly port: number
  readonly rack: string
  process: BrokerProcess | null
  isPaused: boolean
  /** Time at which the broker was last started or resumed. */
  runsSinceMs: number
}

export const CHAOS_TOPIC = 't'
const RACKS = ['a', 'b', 'c']
const VOLUME_BYTES = 2 ** 31
const RECOVERY_TIMEOUT_MS = 40_000
/** A broker that has flapped stays out of sync for up to this long. */
const QUIET_PERIOD_MS_MAX = 300_000
const REQUEST_TIMEOUT_MS = 5_000

export class ChaosCluster {
  readonly folder: string
  readonly wires = new NetworkFaultProxy()
  /** Log lines that a fault is meant to cause. */
  readonly expectedErrors: RegExp[] = []
  /** Returns the offset below which every consumer has read the partition, so that those records may be trimmed. */
  readUpTo: (partition: number) => number = () => 0
  readonly #stands = new Map<number, BrokerSlot>()
  readonly #ports = new Set<number>()
  readonly #secretFile: string
  readonly #flags: readonly string[]
  readonly #wiped = new Set<number>()
  #idMax = 0
  /** The most recent volume creation. Shutdown waits for it, so that the volume is unmounted too. */
  #making: Promise<LoopbackVolume | null> = Promise.resolve(null)
  #ending: Promise<void> | null = null

  /** `flags` are passed to every broker. */
  constructor(folder: string, flags: readonly string[] = []) {
    this.#flags = flags
    this.folder = folder
    this.#secretFile = join(folder, 'secret')
    writeFileSync(this.#secretFile, 'a secret of this cluster only\n', { mode: 0o600 })
  }

  /** Starts `count` brokers and resolves when all of them are voters. */
  async begin(count: number): Promise<void> {
    for (let id = 1; id <= count; id++) {
      const place = join(this.folder, `volume-${id}`)
      this.#making = LoopbackVolume.make(place, VOLUME_BYTES)
      const volume = await this.#making
      await this.#add({
        folder: join(place, 'data'),
        volume,
        port: this.#takePort(),
        rack: RACKS[(id - 1) % RACKS.length],
        process: null,
        isPaused: false,
        runsSinceMs: 0,
      })
    }
    await this.start(1)
    await Promise.all(this.ids.slice(1).map((id) => this.start(id)))
    await pollUntilTrue(
      Date.now() + RECOVERY_TIMEOUT_MS,
      async () => (await this.call<ClusterView>('GET', '/v1/cluster')).voters.length >= count,
    )
  }

  /** The port of a broker that is not running is free, so the system may offer it again. */
  #takePort(): number {
    let port = findFreePort()
    while (this.#ports.has(port)) port = findFreePort()
    this.#ports.add(port)
    return port
  }

  async #add(stand: BrokerSlot): Promise<number> {
    const id = ++this.#idMax
    await this.wires.add(id, () => (stand.process === null ? 0 : stand.port), this.#takePort())
    this.#stands.set(id, stand)
    return id
  }

  get ids(): number[] {
    return [...this.#stands.keys()]
  }

  get hasVolumes(): boolean {
    return [...this.#stands.values()].every(({ volume }) => volume !== null)
  }

  stand(id: number): BrokerSlot {
    return this.#stands.get(id)!
  }

  /** Ids of the brokers that are running and not paused. */
  get up(): number[] {
    return this.ids.filter((id) => this.stand(id).process !== null && !this.stand(id).isPaused)
  }

  urlOf(id: number): string {
    return `http://127.0.0.1:${this.stand(id).port}`
  }

  async start(id: number): Promise<void> {
    const stand = this.stand(id)
    const others = this.ids.filter((other) => other !== id)
    const joins = id !== 1 && others.length > 0
    await this.wires.open(id)
    if (this.#ending !== null) throw new Error('the chaos run has ended')
    stand.process = BrokerProcess.spawn({
      data: stand.folder,
      outputFile: this.#outputOf(id),
      flags: [
        '--node-id',
        String(id),
        '--port',
        String(stand.port),
        '--cluster-secret-file',
        this.#secretFile,
        '--advertise',
        this.wires.urlOf(id),
        '--log-format',
        'json',
        '--rack',
        stand.rack,
        ...this.#flags,
        ...(joins ? ['--join', others.map((other) => this.wires.urlOf(other)).join()] : []),
      ],
    })
    await stand.process.ready(RECOVERY_TIMEOUT_MS)
    stand.runsSinceMs = Date.now()
  }

  /**
   * Kills a broker. If `isSilent` is true, its peer address does not refuse connections, as if the host had failed too.
   */
  async kill(id: number, isSilent = false): Promise<void> {
    const stand = this.stand(id)
    const { process } = stand
    stand.process = null
    stand.isPaused = false
    if (!isSilent) this.wires.shut(id)
    await process?.kill()
  }

  async stop(id: number): Promise<void> {
    const { process } = this.stand(id)
    const code = await process!.stop(RECOVERY_TIMEOUT_MS)
    if (code !== 0) throw new Error(`broker ${id} exited with ${code} after SIGTERM:\n${process!.output}`)
    this.stand(id).process = null
    this.wires.shut(id)
  }

  pause(id: number): void {
    this.stand(id).isPaused = true
    process.kill(this.stand(id).process!.pid, 'SIGSTOP')
  }

  resume(id: number): void {
    process.kill(this.stand(id).process!.pid, 'SIGCONT')
    this.stand(id).isPaused = false
    this.stand(id).runsSinceMs = Date.now()
  }

  /**
   * Returns true if the broker at `url` has run without interruption since `ms`, and therefore should have responded.
   */
  hasRunSince(url: string, ms: number): boolean {
    return this.up.some((id) => this.urlOf(id) === url && this.stand(id).runsSinceMs < ms)
  }

  /** Deletes the data folder of a broker that is not running. From then on it may log that it must be replaced. */
  wipe(id: number): void {
    rmSync(this.stand(id).folder, { recursive: true })
    this.#wiped.add(id)
  }

  /** Runs `rejoin --as-new` on the folder of a dead broker and registers a replacement broker. Returns the new id. */
  async replace(id: number): Promise<number> {
    const stand = this.stand(id)
    const child = Bun.spawn([binaryPath(), 'rejoin', '--as-new', '--data', stand.folder], {
      stdout: 'pipe',
      stderr: 'pipe',
    })
    if ((await child.exited) !== 0) throw new Error(`rejoin: ${await child.stderr.text()}`)
    this.#stands.delete(id)
    return this.#add({ ...stand, port: this.#takePort() })
  }

  /** Sends a request to the running brokers in turn until one succeeds. Throws with the last error after `withinMs`. */
  async call<Answer>(method: string, path: string, body?: object, withinMs = RECOVERY_TIMEOUT_MS): Promise<Answer> {
    let refused = 'no broker is running'
    let mayBeDone = false
    const deadline = Date.now() + withinMs
    for (let turn = 0; Date.now() < deadline; turn++) {
      const id = this.up[turn % this.up.length]
      if (id !== undefined) {
        const asked = await this.ask(id, method, path, body)
        if (asked.status >= 200 && asked.status < 300) return asked.body as Answer
        // If an earlier DELETE with an unknown outcome succeeded, the retry returns 404.
        if (method === 'DELETE' && asked.status === 404 && mayBeDone) return null as Answer
        mayBeDone ||= asked.status === 0 || (asked.body as { outcome?: string } | null)?.outcome === 'unknown'
        refused = `broker ${id}: ${asked.status} ${JSON.stringify(asked.body)}`
      }
      await Bun.sleep(50)
    }
    throw new Error(`${method} ${path}: ${refused}`)
  }

  /** Sends one request without retrying. Returns status 0 if no response arrives. */
  async ask(
    id: number,
    method: string,
    path: string,
    body?: object,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<{ status: number; body: unknown }> {
    try {
      const response = await fetch(this.urlOf(id) + path, {
        method,
        signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
        ...(body !== undefined && { body: JSON.stringify(body) }),
        headers: { ...(body !== undefined && { 'content-type': 'application/json' }), ...headers },
      })
      const text = await response.text()
      return { status: response.status, body: text === '' ? null : JSON.parse(text) }
    } catch (error) {
      return { status: 0, body: String(error) }
    }
  }

  topic(): Promise<TopicView> {
    return this.call<TopicView>('GET', `/v1/topics/${CHAOS_TOPIC}`)
  }

  /** Waits until every broker is a live voter and every partition has a leader and a full ISR. */
  async whole(): Promise<void> {
    let seen: unknown = null
    const isWhole = async (): Promise<boolean> => {
      const { partitions } = await this.topic()
      const { brokers, voters } = await this.call<ClusterView>('GET', '/v1/cluster')
      const odd = partitions.filter(
        ({ leader, isr, replicas, adding, removing }) =>
          leader === null || isr.length !== replicas.length || adding.length + removing.length > 0,
      )
      const isLive = (id: number): boolean => brokers.some((broker) => broker.id === id && broker.state === 'live')
      const away = this.ids.filter((id) => !isLive(id) || !voters.includes(id))
      seen = { odd, away }
      return odd.length === 0 && away.length === 0
    }
    try {
      await pollUntilTrue(Date.now() + RECOVERY_TIMEOUT_MS, isWhole, 50).catch(async (error: unknown) => {
        if (!JSON.stringify(await this.call('GET', '/v1/events?timeline=true')).includes('broker-impaired')) throw error
        await pollUntilTrue(Date.now() + QUIET_PERIOD_MS_MAX, isWhole, 50)
      })
    } catch {
      const told = this.ids.map(
        async (id) => `broker ${id}: ${JSON.stringify(await this.ask(id, 'GET', '/v1/cluster'))}`,
      )
      throw new Error(
        `the cluster did not recover within ${RECOVERY_TIMEOUT_MS} ms: ${JSON.stringify(seen)}\n${(await Promise.all(told)).join('\n')}`,
      )
    }
  }

  /** The unexpected error lines in the logs of all brokers. The injected faults must not cause any. */
  get errors(): string[] {
    const errors: string[] = []
    for (let id = 1; id <= this.#idMax; id++) {
      const lines = readFileSync(this.#outputOf(id), 'utf8').split('\n')
      const isExpected = (line: string): boolean => this.#wiped.has(id) && line.includes('"replacement-required"')
      errors.push(
        ...lines
          .filter((line) => line.includes('"level":"error"') && !isExpected(line))
          .map((line) => `broker ${id}: ${line}`),
      )
    }
    return errors.filter((line) => !this.expectedErrors.some((pattern) => pattern.test(line)))
  }

  #outputOf(id: number): string {
    return join(this.folder, `broker-${id}.log`)
  }

  /** Kills all brokers and unmounts all volumes. Faults that are still in progress can no longer start a broker. */
  end(): Promise<void> {
    return (this.#ending ??= this.#end())
  }

  async #end(): Promise<void> {
    for (const id of this.ids) {
      if (this.stand(id).isPaused) this.resume(id)
      await this.kill(id)
    }
    this.wires.end()
    const volumes = [...this.#stands.values()].map(({ volume }) => volume)
    for (const volume of new Set([...volumes, await this.#making])) await volume?.end()
  }
}
