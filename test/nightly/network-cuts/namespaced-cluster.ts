// Brokers in one network namespace each, connected by a bridge. The calling process must be in an empty network
// namespace, which receives the bridge.

import { readlinkSync, writeFileSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, pollUntilTrue, runCli } from '../../support/broker-process.ts'

const START_TIMEOUT_MS = 60_000
const REQUEST_TIMEOUT_MS = 5_000

/** Returns the address of a broker, in the range that is reserved for documentation. */
function addressOf(id: number): string {
  return `192.0.2.${id}`
}

export class NamespacedCluster {
  readonly ids: readonly number[]
  readonly #folder: string
  /** For each broker, a process that keeps its namespace alive until its standard input closes. */
  readonly #holders = new Map<number, Bun.Subprocess>()
  readonly #brokers: BrokerProcess[] = []
  adminKey = ''

  constructor(folder: string, count: number) {
    this.#folder = folder
    this.ids = Array.from({ length: count }, (_, i) => i + 1)
  }

  async start(): Promise<void> {
    if (Object.keys(networkInterfaces()).length > 0) throw new Error('run this script with `unshare --net`')
    run(['ip', '-batch', '-'], `link add hub type bridge\naddr add ${addressOf(254)}/24 dev hub\nlink set hub up\n`)
    const [secretFile, keyFile] = ['secret', 'admin.key'].map((name) => join(this.#folder, name))
    writeFileSync(secretFile, crypto.getRandomValues(new Uint8Array(32)).toHex(), { mode: 0o600 })
    this.adminKey = (await runCli(['key', 'new'])).out.trim()
    writeFileSync(keyFile, this.adminKey, { mode: 0o600 })
    const shared = ['--port', '7070', '--cluster-secret-file', secretFile, '--admin-key-file', keyFile]
    shared.push('--seeds', this.ids.map((id) => `${addressOf(id)}:7070`).join())
    for (const id of this.ids) {
      await this.#addNamespace(id)
      const binary = join(this.#folder, `naru-${id}`)
      writeFileSync(binary, `#!/bin/sh\nexec ${this.#enter(id).join(' ')} '${binaryPath()}' "$@"\n`, { mode: 0o700 })
      const flags = [...shared, '--node-id', String(id), '--host', addressOf(id)]
      const data = join(this.#folder, String(id))
      this.#brokers.push(BrokerProcess.spawn({ data, binary, flags, outputFile: `${data}.log` }))
    }
    for (const id of this.ids)
      await pollUntilTrue(
        Date.now() + START_TIMEOUT_MS,
        async () => (await this.ask(id, 'GET', '/v1/cluster')) !== null,
      )
  }

  async #addNamespace(id: number): Promise<void> {
    const holder = Bun.spawn(['unshare', '--net', 'cat'], { stdin: 'pipe' })
    this.#holders.set(id, holder)
    const isApart = async (): Promise<boolean> =>
      readlinkSync(`/proc/${holder.pid}/ns/net`) !== readlinkSync('/proc/self/ns/net')
    await pollUntilTrue(Date.now() + START_TIMEOUT_MS, isApart)
    const outside = `link add port${id} type veth peer name eth0 netns ${holder.pid}\nlink set port${id} master hub up\n`
    run(['ip', '-batch', '-'], outside)
    const inside = `addr add ${addressOf(id)}/24 dev eth0\nlink set eth0 up\nlink set lo up\n`
    run([...this.#enter(id), 'ip', '-batch', '-'], inside)
  }

  #enter(id: number): string[] {
    return ['nsenter', '--net', '--target', String(this.#holders.get(id)!.pid)]
  }

  /** Silently drops the packets that arrive at broker `to` from the brokers `from` and are longer than `bytesMax`. */
  drop(from: readonly number[], to: number, bytesMax: number): void {
    const rule = `ip saddr { ${from.map(addressOf).join()} } meta length > ${bytesMax} drop`
    run(
      [...this.#enter(to), 'nft', '-f', '-'],
      `table ip cut { chain in { type filter hook input priority 0; ${rule}; }; }\n`,
    )
  }

  /** Limits the total rate at which each broker sends to the others. Its clients keep the full rate. */
  throttle(mbitPerS: number): void {
    const commands = [
      'qdisc add dev eth0 root handle 1: htb',
      `class add dev eth0 parent 1: classid 1:1 htb rate ${mbitPerS}mbit quantum 65536`,
      // The buffer of a router, which holds 100 ms of traffic.
      `qdisc add dev eth0 parent 1:1 bfifo limit ${mbitPerS * 12_500}`,
      ...this.ids.map((id) => `filter add dev eth0 parent 1: protocol ip u32 match ip dst ${addressOf(id)} flowid 1:1`),
    ]
    for (const id of this.ids) run([...this.#enter(id), 'tc', '-batch', '-'], `${commands.join('\n')}\n`)
  }

  urlOf(id: number): string {
    return `http://${addressOf(id)}:7070`
  }

  heal(): void {
    for (const id of this.ids) run([...this.#enter(id), 'nft', 'flush', 'ruleset'], '')
  }

  /** Sends one request. Resolves to the response body, or to null if the request failed. */
  async ask<Answer>(id: number, method: string, path: string, body?: object): Promise<Answer | null> {
    try {
      const response = await fetch(this.urlOf(id) + path, {
        method,
        signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
        headers: { authorization: `Bearer ${this.adminKey}`, 'content-type': 'application/json' },
        ...(body !== undefined && { body: JSON.stringify(body) }),
      })
      const answer = (await response.json()) as Answer
      return response.ok ? answer : null
    } catch {
      return null
    }
  }

  async end(): Promise<void> {
    await Promise.all(this.#brokers.map((broker) => broker.kill()))
    for (const holder of this.#holders.values()) holder.kill()
  }
}

function run(command: string[], input: string): void {
  const { success, stderr } = Bun.spawnSync(command, { stdin: Buffer.from(input) })
  if (!success) throw new Error(`${command.join(' ')}: ${stderr.toString()}`)
}
