// Runs the demo's brokers as child processes, with their data in one temporary folder.

import { randomBytes } from 'node:crypto'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { childEnvironment } from '../../host/index.ts'
import { CommandError } from '../output.ts'

export const DEMO_BROKER_IDS = [1, 2, 3] as const
const LOG_POLL_INTERVAL_MS = 50

export class LocalCluster {
  readonly folder: string = mkdtempSync(join(tmpdir(), 'naru-demo-'))
  readonly #processes = new Map<number, Bun.Subprocess>()
  readonly #urls = new Map<number, string>()
  readonly #firstPort: number
  /** Empty if the Kafka listener is off. */
  readonly #kafkaPorts = new Map<number, number>()
  #isRemoved = false

  /** Broker 1 listens on the given ports. The operating system chooses the other ports. */
  constructor(firstPort: number, kafkaPort?: number) {
    if (kafkaPort !== undefined) this.#kafkaPorts.set(1, kafkaPort)
    this.#firstPort = firstPort
    writeFileSync(join(this.folder, 'secret'), randomBytes(32).toString('hex'), { mode: 0o600 })
  }

  get urls(): string[] {
    return DEMO_BROKER_IDS.flatMap((id) => this.#urls.get(id) ?? [])
  }

  get kafkaAddresses(): string[] {
    return Array.from(this.#kafkaPorts.values(), (port) => `127.0.0.1:${port}`)
  }

  /** Starts a broker, or restarts it on its previous port. Resolves when the broker is listening. */
  async start(id: number): Promise<void> {
    if (this.#isRemoved) return
    const log = Bun.file(join(this.folder, `broker-${id}.log`))
    await Bun.write(log, '')
    // The user's settings must not apply, because they could name a real data directory or cluster.
    const env = Object.fromEntries(Object.entries(childEnvironment()).filter(([name]) => !name.startsWith('NARU_')))
    // The brokers get their own process group, so that Ctrl-C reaches only the demo.
    const options = { env, cwd: this.folder, detached: true, stdin: 'ignore', stdout: log, stderr: log } as const
    if (this.#isRemoved) return
    const child = Bun.spawn([...executableCommand(), ...this.#serveArguments(id)], options)
    this.#processes.set(id, child)
    for (;;) {
      const hasExited = child.exitCode !== null || child.signalCode !== null
      if (this.#isRemoved) return
      const text = await Bun.file(log.name!).text()
      const url = /"event":"listening","url":"([^"]+)"/.exec(text)?.[1]
      const kafkaPort = /"event":"kafka-listening","port":(\d+),/.exec(text)?.[1]
      if (kafkaPort !== undefined) this.#kafkaPorts.set(id, Number(kafkaPort))
      if (url !== undefined) return void this.#urls.set(id, url)
      if (hasExited) throw new CommandError(`broker ${id} did not start: ${lastMessage(text)}`)
      await Bun.sleep(LOG_POLL_INTERVAL_MS)
    }
  }

  async kill(id: number): Promise<void> {
    const child = this.#processes.get(id)
    child?.kill('SIGKILL')
    await child?.exited
  }

  /** Kills the brokers and deletes their data. It is synchronous, so that it can run while the process exits. */
  remove(): void {
    this.#isRemoved = true
    for (const child of this.#processes.values()) child.kill('SIGKILL')
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 10 })
  }

  #serveArguments(id: number): string[] {
    const previous = this.#urls.get(id)
    const port = previous === undefined ? String(id === 1 ? this.#firstPort : 0) : new URL(previous).port
    const joining = id === 1 ? [] : ['--join', new URL(this.#urls.get(1)!).host]
    return [
      'serve',
      '--data',
      `broker-${id}`,
      '--port',
      port,
      '--node-id',
      String(id),
      '--cluster-secret-file',
      'secret',
      ...joining,
      ...(this.#kafkaPorts.size === 0 ? [] : ['--kafka-port', String(this.#kafkaPorts.get(id) ?? 0)]),
    ]
  }
}

/** Returns the command that runs this program, as a compiled executable or from its source. */
function executableCommand(): string[] {
  return /^(?:\/\$bunfs\/|B:[\\/]~BUN)/.test(Bun.main) ? [process.execPath] : [process.execPath, Bun.main]
}

function lastMessage(log: string): string {
  return (log.trimEnd().split('\n').at(-1) ?? '').replace(/^naru: /, '')
}
