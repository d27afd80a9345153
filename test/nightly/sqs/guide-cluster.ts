// Sets up the deployment of the SQS guide: three brokers that require keys, HAProxy, and an API key for SQS clients.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { cryptoRandom } from '../../../src/edge/host/index.ts'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { findFreePort } from '../../support/free-port.ts'
import { ClientProgram } from './client-programs.ts'

export const WAIT_MS = 180_000

export class GuideCluster {
  readonly #scratch = createScratchFolder('sqs')
  readonly #adminKey = generateApiKey((bytes) => cryptoRandom.fill(bytes))
  #port = findFreePort()
  readonly #programs: ClientProgram[] = []
  readonly folder = this.#scratch.folder
  brokers!: ClusterProcesses
  #key = ''
  #keyId = ''

  /** Without a proxy, clients connect to broker 1. */
  async start({ hasProxy = true } = {}): Promise<void> {
    this.write('admin.key', this.#adminKey)
    this.brokers = await ClusterProcesses.start(3, [
      '--access',
      'open',
      '--admin-key-file',
      join(this.folder, 'admin.key'),
    ])
    if (hasProxy) this.#startProxy()
    else this.#port = this.brokers.broker(1).port
    await pollUntilTrue(Date.now() + WAIT_MS, async () => (await fetch(`${this.url}/readyz`)).ok)
    await this.call('PUT', '/v1/access', { mode: 'required' })
    const creation = new ClientProgram(readDocExample('sqs-key'), this.folder, {
      NARU_SERVER: this.url,
      NARU_KEY_FILE: 'admin.key',
    })
    this.#key = (await creation.output()).trim()
    this.#keyId = /access key id .* is (\S+)/.exec(creation.err)![1]
  }

  #startProxy(): void {
    const config = readDocExample('sqs-haproxy').replaceAll(
      /:707(\d)/g,
      (_, id) => `:${id === '0' ? this.#port : this.brokers.broker(Number(id)).port}`,
    )
    this.write('haproxy.cfg', config)
    this.#programs.push(new ClientProgram('exec haproxy -db -f haproxy.cfg', this.folder))
  }

  /** Starts a killed broker, and waits until it is in sync. */
  async restart(id: number): Promise<void> {
    await this.brokers.startBroker(id, ['--access', 'required'])
    await pollUntilTrue(
      Date.now() + WAIT_MS,
      async () => (await fetch(`${this.brokers.urlOf(id)}/readyz?inSync=true`)).ok,
    )
  }

  async setQuota(quota: object): Promise<void> {
    await this.call('PATCH', `/v1/keys/${this.#keyId}`, { quota })
  }

  get url(): string {
    return `http://127.0.0.1:${this.#port}`
  }

  /** Returns an example of the guide with this cluster's endpoint and credentials. */
  example(name: string): string {
    return readDocExample(name)
      .replaceAll('localhost:7070', `127.0.0.1:${this.#port}`)
      .replaceAll(/\bKEY_ID\b/g, this.#keyId)
      .replaceAll(/\bAPI_KEY\b/g, this.#key)
  }

  write(name: string, text: string): void {
    writeFileSync(join(this.folder, name), text, { mode: 0o600 })
  }

  /** Starts a script with the environment variables of the guide. */
  run(script: string): ClientProgram {
    const program = new ClientProgram(this.example('sqs-environment') + script, this.folder)
    this.#programs.push(program)
    return program
  }

  /** Calls the native API with the admin key. */
  async call<Reply>(method: string, path: string, body?: object): Promise<Reply> {
    const headers = { authorization: `Bearer ${this.#adminKey}`, 'content-type': 'application/json' }
    const response = await fetch(this.url + path, { method, headers, ...(body && { body: JSON.stringify(body) }) })
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`)
    return (await response.json()) as Reply
  }

  /** Waits until every message of a queue has been deleted. */
  drained(name: string): Promise<void> {
    return pollUntilTrue(Date.now() + WAIT_MS, async () => {
      const { backlog, ready, leased, waiting } = await this.call<Record<string, number>>(
        'GET',
        `/v1/topics/${name}/queues/${name}`,
      )
      return backlog + ready + leased + waiting === 0
    })
  }

  async end(): Promise<void> {
    await Promise.all(this.#programs.map((program) => program.end()))
    await this.brokers?.end()
    this.#scratch.remove()
  }
}
