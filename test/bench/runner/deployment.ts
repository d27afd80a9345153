// Runs the servers of one system on free loopback ports.

import { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Subprocess } from 'bun'
import { findFreePort } from '../../support/free-port.ts'
import { readCompilerSeconds, readCpuSeconds, track, waitFor } from './processes.ts'
import { type Durability, HOST, type ServerNode, type System } from './systems.ts'

/** A server that is stopped keeps its ports, so no port is assigned twice in a run. */
const assignedPorts = new Set<number>()

function assignPort(): number {
  let port = findFreePort()
  while (assignedPorts.has(port)) port = findFreePort()
  assignedPorts.add(port)
  return port
}

export class Deployment {
  readonly system: System
  readonly nodes: readonly ServerNode[]
  readonly #commands = new Map<ServerNode, string[]>()
  readonly #processes = new Map<ServerNode, Subprocess>()

  private constructor(system: System, nodes: readonly ServerNode[]) {
    this.system = system
    this.nodes = nodes
  }

  /** Configures and starts `size` servers with their folders in `parent`. */
  static async launch(system: System, size: number, durability: Durability, parent: string): Promise<Deployment> {
    mkdirSync(parent, { recursive: true })
    const nodes = Array.from({ length: size }, (_, index) => ({
      id: index + 1,
      folder: mkdtempSync(join(parent, `${system.protocol}-`)),
      port: assignPort(),
      clusterPort: assignPort(),
    }))
    const deployment = new Deployment(system, nodes)
    await Promise.all(
      nodes.map(async (node) => deployment.#commands.set(node, await system.configure(node, nodes, durability))),
    )
    try {
      await deployment.start()
    } catch (error) {
      await deployment.stop('SIGKILL')
      throw error
    }
    return deployment
  }

  get pids(): number[] {
    return [...this.#processes.values()].map(({ pid }) => pid)
  }

  get url(): string {
    return `http://${HOST}:${this.nodes[0].port}`
  }

  /** The program that runs the servers. */
  get executable(): string {
    return this.#commands.get(this.nodes[0])![0]
  }

  /** The total CPU time of the running servers. It excludes the kernel threads that write to the disk. */
  get cpuSeconds(): number {
    return this.pids.reduce((sum, pid) => sum + readCpuSeconds(pid), 0)
  }

  /** Returns a function that gives the share of the CPU time since this call that went into compiling code. */
  watchCompilers(): () => number {
    const [before, cpuSecondsBefore] = [new Map(this.pids.flatMap(readCompilerSeconds)), this.cpuSeconds]
    return () =>
      this.pids.flatMap(readCompilerSeconds).reduce((sum, [thread, now]) => sum + now - (before.get(thread) ?? 0), 0) /
      (this.cpuSeconds - cpuSecondsBefore)
  }

  /** Starts the servers that are not running, and waits until all accept requests. */
  async start(): Promise<void> {
    this.spawn()
    for (const node of this.nodes) await waitFor(`${this.system.name} to start`, () => this.#probe(node))
  }

  /** Starts the servers that are not running, without waiting for them. */
  spawn(): void {
    for (const node of this.nodes.filter((node) => !this.#processes.has(node))) {
      const log = openSync(join(node.folder, 'server.log'), 'a')
      const child = Bun.spawn(this.#commands.get(node)!, { cwd: node.folder, stdout: log, stderr: log })
      closeSync(log)
      this.#processes.set(node, track(child))
    }
  }

  async stop(signal: 'SIGTERM' | 'SIGKILL', nodes: readonly ServerNode[] = this.nodes): Promise<void> {
    const children = nodes.flatMap((node) => this.#processes.get(node) ?? [])
    for (const node of nodes) this.#processes.delete(node)
    for (const child of children) child.kill(signal)
    await Promise.all(children.map((child) => child.exited))
  }

  /** Returns true if the server accepts requests, and null if it is still starting. Throws if it has exited. */
  async #probe(node: ServerNode): Promise<true | null> {
    const { exitCode, signalCode } = this.#processes.get(node)!
    if (exitCode !== null || signalCode !== null) {
      const log = readFileSync(join(node.folder, 'server.log'), 'utf8')
      throw new Error(`${this.system.name} exited with ${exitCode ?? signalCode}: ${log.slice(-2_000)}`)
    }
    try {
      if (this.system.protocol === 'naru') return (await fetch(`http://${HOST}:${node.port}/readyz`)).ok || null
      const socket = await Bun.connect({ hostname: HOST, port: node.port, socket: { data() {} } })
      socket.end()
      return true
    } catch {
      return null
    }
  }
}
