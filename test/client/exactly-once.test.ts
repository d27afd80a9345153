// Runs the client guide's transactional consume-transform-produce example in two supervised processes. The processes
// are killed at random and the broker is killed once. Each order must result in exactly one bill.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Producer } from '../../src/client/index.ts'
import { createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'
import { readDocExample } from '../support/doc-examples.ts'
import { SimRandom } from '../sim/random.ts'
import { BrokerFixture } from './broker-fixture.ts'

const ROOT = join(import.meta.dir, '../..')
const KILLS = 8
const ORDERS_PER_KILL = 80
const project = createScratchFolder('each-once')
const random = new SimRandom(7, 'kills')
const services: SupervisedService[] = []
let fixture: BrokerFixture

beforeAll(async () => {
  const installed = join(project.folder, 'node_modules/naru-client')
  mkdirSync(installed, { recursive: true })
  writeFileSync(join(installed, 'package.json'), '{"name":"naru-client","main":"index.ts"}')
  writeFileSync(join(installed, 'index.ts'), `export * from '${join(ROOT, 'src/client/index.ts')}'\n`)
  writeFileSync(join(project.folder, 'package.json'), '{"type":"module"}')
  fixture = await BrokerFixture.start()
  const code = new Bun.Transpiler({ loader: 'ts' }).transformSync(readDocExample('each-once'))
  writeFileSync(join(project.folder, 'billing.js'), code.replace('http://localhost:7070', fixture.url))
})

afterAll(async () => {
  for (const service of services) service.end()
  await fixture.end()
  project.remove()
})

/** Supervises a billing process and restarts it whenever it exits. */
class SupervisedService {
  #process!: Bun.Subprocess
  #isOver = false
  readonly #name: string
  readonly over: Promise<void>

  constructor(name: string) {
    this.#name = name
    this.over = this.#keepRunning()
  }

  /**
   * Kills the process. Retries until a running process has been killed, because the current one may have just exited.
   */
  async kill(): Promise<void> {
    for (let isKilled = false; !isKilled;) {
      const process = this.#process
      process.kill('SIGKILL')
      await process.exited
      isKilled = process.signalCode === 'SIGKILL'
    }
  }

  end(): void {
    this.#isOver = true
    this.#process.kill('SIGKILL')
  }

  async #keepRunning(): Promise<void> {
    while (!this.#isOver) {
      this.#process = Bun.spawn(['bun', 'billing.js', this.#name], {
        cwd: project.folder,
        stdout: 'ignore',
        stderr: 'ignore',
      })
      await this.#process.exited
    }
  }
}

async function lag(): Promise<number> {
  const { partitions } = await fixture.broker.call<{ partitions: { lag: number | null }[] }>(
    'GET',
    '/v1/groups/billing',
  )
  return partitions.reduce((sum, each) => sum + (each.lag ?? Infinity), 0)
}

async function billCount(): Promise<number> {
  return (await fixture.stored('bills')).length
}

test('a pipeline that turns orders into bills writes exactly one bill per order, although its consumers and the broker are killed repeatedly', async () => {
  await fixture.broker.call('PUT', '/v1/topics/orders', { partitions: 4 })
  const producer = new Producer({ brokers: fixture.url })
  let orders = 0
  services.push(new SupervisedService('one'), new SupervisedService('two'))
  for (let kill = 0; kill < KILLS; kill++) {
    const before = await billCount().catch(() => 0)
    for (const until_ = orders + ORDERS_PER_KILL; orders < until_; orders++) {
      await producer.add('orders', { key: `customer-${orders % 50}`, value: { number: orders, price: 5, count: 2 } })
    }
    // Wait for some progress, so that the kill interrupts processing.
    await pollUntilTrue(Date.now() + 10_000, async () => (await billCount()) > before)
    await Bun.sleep(random.int(0, 20))
    await services[random.int(0, 1)].kill()
    if (kill !== KILLS / 2) continue
    await fixture.broker.kill()
    await fixture.start()
  }
  await producer.flush()
  await pollUntilTrue(Date.now() + 20_000, async () => (await lag()) === 0)
  for (const service of services) service.end()
  await Promise.all(services.map(({ over }) => over))
  const bills = (await fixture.stored('bills')).map(({ value }) => value as { order: number; total: number })
  expect(bills.map(({ order }) => order).sort((a, b) => a - b)).toEqual(Array.from({ length: orders }, (_, n) => n))
  expect(bills.every(({ total }) => total === 10)).toBe(true)
  await producer.close()
})
