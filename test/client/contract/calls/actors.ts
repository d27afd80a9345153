// Starts the programs that make the contract's calls: `actor.js` on Bun, Node.js and workerd, and `actor.py`.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createScratchFolder, waitUntil } from '../../../support/broker-process.ts'
import { findFreePort } from '../../../support/free-port.ts'
import { PYTHON } from '../../../support/python.ts'
import { isAvailable } from '../../../support/host.ts'
import { installHostTool } from '../../hosts/host-tools.ts'

/** Each runtime, with what it requires of the host. */
export const RUNTIMES = { bun: [], node: ['node'], workerd: ['node', 'npm'], python: ['python venv'] } as const
export type Runtime = keyof typeof RUNTIMES

export interface Call {
  /** `Class.method`, or the name of a function. */
  readonly name: string
  readonly args: readonly unknown[]
  readonly kwargs?: object
}

export interface Result {
  readonly value?: unknown
  readonly error?: Record<'name' | 'code' | 'outcome' | 'message' | 'text', string> & { retryable: boolean }
}

const NODE_SERVER = `import { createServer } from 'node:http'
  import { text } from 'node:stream/consumers'
  import { act } from './actor.js'
  createServer(async (request, response) => response.end(await act(await text(request)))).listen(process.argv[2], '127.0.0.1')`
const WORKERD_SERVER = `import { act } from 'actor'
  export default { fetch: async (request) => new Response(await act(await request.text())) }`

export class Actor extends AsyncDisposableStack {
  readonly runtime: Runtime
  readonly url: string
  #child!: Bun.Subprocess

  private constructor(runtime: Runtime, port: number) {
    super()
    this.runtime = runtime
    this.url = `http://127.0.0.1:${port}`
  }

  static async start(runtime: Runtime): Promise<Actor> {
    const port = findFreePort()
    const actor = new Actor(runtime, port)
    const { folder } = actor.adopt(createScratchFolder('actor'), ({ remove }) => remove())
    const child = Bun.spawn(await prepare(runtime, folder, port), { cwd: folder, stdout: 'ignore', detached: true })
    actor.#child = child
    actor.defer(async () => {
      if (actor.isRunning) process.kill(-child.pid, 'SIGKILL')
      await child.exited
    })
    await waitUntil(async () => !actor.isRunning || (await actor.callAll({}, []).catch(() => null)) !== null)
    return actor
  }

  get isRunning(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null
  }

  /**
   * Starts the calls in order, in one tick, and waits for all of them. Requests with the same `id` share their client.
   * `isBlocking` selects Python's blocking classes instead of those for asyncio.
   */
  async callAll(
    options: object,
    calls: readonly Call[],
    { id = crypto.randomUUID() as string, isBlocking = false } = {},
  ): Promise<Result[]> {
    const named = this.runtime === 'python' ? toSnakeCase(options) : options
    const body = JSON.stringify({ id, isBlocking, options: named, calls })
    return (await fetch(this.url, { method: 'POST', body, keepalive: false })).json() as Promise<Result[]>
  }

  async call(options: object, call: Call, how?: Parameters<Actor['callAll']>[2]): Promise<Result> {
    return (await this.callAll(options, [call], how))[0]
  }

  /** Builds a call that takes a topic and a record, in the form of this actor's language. */
  withRecord(name: string, topic: string, { value, ...fields }: Record<string, unknown>): Call {
    if (this.runtime === 'python') return { name, args: [topic, value], kwargs: toSnakeCase(fields) }
    return { name, args: [topic, { value, ...fields }] }
  }
}

/** Starts an actor for each runtime that the host has. Tests of a runtime must also require its programs. */
export async function startActors(stack: AsyncDisposableStack): Promise<Record<Runtime, Actor>> {
  const available = Object.entries(RUNTIMES).filter(([, requirements]) => requirements.every(isAvailable))
  const started = available.map(async ([runtime]) => [runtime, stack.use(await Actor.start(runtime as Runtime))])
  return Object.fromEntries(await Promise.all(started)) as Record<Runtime, Actor>
}

function toSnakeCase(fields: object): object {
  const rename = (name: string): string => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [rename(name), value]))
}

async function prepare(runtime: Runtime, folder: string, port: number): Promise<string[]> {
  if (runtime === 'python') return [PYTHON, join(import.meta.dir, 'actor.py'), String(port)]
  await Bun.build({ entrypoints: [join(import.meta.dir, 'actor.js')], outdir: folder, target: 'browser' })
  writeFileSync(join(folder, 'package.json'), '{"type":"module"}')
  writeFileSync(join(folder, 'main.js'), runtime === 'workerd' ? WORKERD_SERVER : NODE_SERVER)
  if (runtime !== 'workerd') return [runtime, 'main.js', String(port)]
  const config = `using Workerd = import "/workerd/workerd.capnp";
    const config :Workerd.Config = (
      sockets = [(name = "http", address = "127.0.0.1:${port}", http = (), service = "main")],
      services = [(name = "internet", network = (allow = ["127.0.0.1/32"])), (name = "main", worker = (
        compatibilityDate = "2026-12-01",
        modules = [(name = "main", esModule = embed "main.js"), (name = "actor", esModule = embed "actor.js")]))]);`
  writeFileSync(join(folder, 'config.capnp'), config)
  return [join(await installHostTool('workerd'), 'node_modules/.bin/workerd'), 'serve', 'config.capnp']
}
