// Resizes a topic from 2 to 8 to 3 partitions under load, on three brokers under the `cloud` profile.

import { $ } from 'bun'
import { expect } from 'bun:test'
import { mkdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import * as client from '../../src/client/index.ts'
import { PROFILES, type HostConditions } from '../support/broker-host.ts'
import { BrokerProcess, pollUntilTrue } from '../support/broker-process.ts'
import { type ClusterProcesses, FailoverCluster } from '../support/cluster.ts'
import { LATEST_RELEASE } from '../support/releases.ts'
import { testRequiring } from '../support/requirements.ts'

type Client = typeof client

const ROOT = join(import.meta.dir, '../..')
const TOPIC = 'orders'
const KEYS = 100
const SEND_INTERVAL_MS = 5
/** The number of records that are sent before, between and after the resizes. */
const PHASE_RECORDS = 400
const DRAIN_TIMEOUT_MS = 60_000

const keyOf = (n: number): string => `k${n % KEYS}`
const isTagged = (n: number): boolean => n % 7 === 0
const byKey = (values: Iterable<number>) => Object.groupBy(values, keyOf)

class Scenario extends AsyncDisposableStack {
  readonly cluster: ClusterProcesses
  readonly brokers: string[]
  readonly acknowledged: number[] = []
  readonly errors: client.NaruError[] = []
  /** The longest time from a `send` to its acknowledgement. */
  latencyMsMax = 0
  readonly #sends: Promise<unknown>[] = []
  readonly #readers: { name: string; values: number[]; mayRepeat: boolean; isFiltered: boolean }[] = []
  #sender: Timer | undefined

  private constructor(cluster: ClusterProcesses) {
    super()
    this.cluster = cluster
    this.brokers = cluster.up.map((id) => cluster.urlOf(id))
    this.defer(() => cluster.end())
  }

  static async start(conditions: HostConditions = PROFILES.cloud): Promise<Scenario> {
    const scenario = new Scenario(await FailoverCluster.startUnder(conditions, 3))
    const broker = scenario.cluster.broker(1)
    await broker.call('PUT', `/v1/topics/${TOPIC}`, { partitions: 2 })
    await broker.call('PUT', `/v1/topics/${TOPIC}/queues/work`, { order: 'key', leaseMs: 5_000 })
    return scenario
  }

  /** Starts a reader of each kind. They take time for their records, so that a resize finds them with a backlog. */
  startReaders({ Consumer, Worker }: Client): void {
    const { brokers } = this
    const consumers = {
      cursor: { transports: ['poll'] },
      subscription: { tags: ['wanted'] },
      group: { group: 'billing', sessionMs: 10_000 },
      'filtered group': { group: 'audit', tags: ['wanted'], transports: ['poll'], sessionMs: 10_000 },
    } satisfies Record<string, Partial<client.ConsumerOptions>>
    for (const [name, options] of Object.entries(consumers)) {
      const values: number[] = []
      this.#readers.push({ name, values, mayRepeat: 'group' in options, isFiltered: 'tags' in options })
      for (let members = name === 'group' ? 2 : 1; members > 0; members--) {
        const consumer = new Consumer<number>({ brokers, topics: TOPIC, prefetchRecords: 50, ...options })
        const reading = (async () => {
          for await (const { value } of consumer) await Bun.sleep(SEND_INTERVAL_MS + 1).then(() => values.push(value))
        })()
        this.defer(() => consumer.close().then(() => reading))
      }
    }
    const values: number[] = []
    this.#readers.push({ name: 'queue', values, mayRepeat: true, isFiltered: false })
    const worker = new Worker<number>({ brokers, topic: TOPIC, queue: 'work', concurrency: 30 })
    const working = worker.run(({ value }) => Bun.sleep(100).then(() => void values.push(value)))
    this.defer(() => worker.close().then(() => working))
  }

  startProducer({ Producer }: Client): void {
    const producer = this.use(new Producer({ brokers: this.brokers }))
    this.#sender = setInterval(() => {
      const n = this.#sends.length
      const sentAtMs = performance.now()
      const sending = producer.send(TOPIC, { key: keyOf(n), value: n, tags: isTagged(n) ? ['wanted'] : [] })
      const onStored = (): void => {
        this.acknowledged.push(n)
        this.latencyMsMax = Math.max(this.latencyMsMax, performance.now() - sentAtMs)
      }
      this.#sends.push(sending.then(onStored, (error: client.NaruError) => this.errors.push(error)))
    }, SEND_INTERVAL_MS)
    this.defer(() => clearInterval(this.#sender))
  }

  awaitPhase(): Promise<void> {
    const count = this.acknowledged.length + PHASE_RECORDS
    return pollUntilTrue(Date.now() + DRAIN_TIMEOUT_MS, async () => this.acknowledged.length >= count)
  }

  async resize(count: number): Promise<void> {
    await using admin = new client.Admin({ brokers: this.brokers })
    const { partitions } = await admin.resizeTopic(TOPIC, { count })
    expect(partitions.filter(({ state }) => state === 'active')).toHaveLength(count)
    await this.awaitPhase()
  }

  /** Stops the producer, and checks that the topic and every reader have exactly the acknowledged records, in key order. */
  async check(): Promise<void> {
    clearInterval(this.#sender)
    await Promise.all(this.#sends)
    this.acknowledged.sort((a, b) => a - b)
    expect(byKey(await this.cluster.broker(this.cluster.up[0]).readValues<number>(TOPIC))).toEqual(
      byKey(this.acknowledged),
    )
    for (const { name, values, mayRepeat, isFiltered } of this.#readers) {
      const expected = isFiltered ? this.acknowledged.filter(isTagged) : this.acknowledged
      await pollUntilTrue(Date.now() + DRAIN_TIMEOUT_MS, async () => new Set(values).size >= expected.length).catch(
        () => {},
      )
      expect(new Set(values).size, name).toBe(expected.length)
      expect(byKey(mayRepeat ? new Set(values) : values), name).toEqual(byKey(expected))
    }
  }
}

testRequiring('C compiler')(
  'every reader gets each key in order although the controller is killed during a resize',
  async () => {
    await using scenario = await Scenario.start()
    const { cluster } = scenario
    scenario.startReaders(client)
    scenario.startProducer(client)
    await scenario.awaitPhase()
    const victim = await cluster.controller()
    await Promise.all([scenario.resize(8), Bun.sleep(10 + Math.random() * 40).then(() => cluster.kill(victim))])
    await Promise.all([scenario.resize(3), cluster.startBroker(victim)])
    await scenario.check()
    expect(scenario.errors).toEqual([])
  },
)

testRequiring('C compiler')('without a fault, a resize pauses writes for less than a second', async () => {
  await using scenario = await Scenario.start()
  scenario.startProducer(client)
  await scenario.awaitPhase()
  scenario.latencyMsMax = 0
  for (const count of [8, 3]) await scenario.resize(count)
  await scenario.check()
  console.log(`the slowest send took ${Math.round(scenario.latencyMsMax)} ms`)
  expect(scenario.errors).toEqual([])
  expect(scenario.latencyMsMax).toBeLessThan(1_000)
})

testRequiring('C compiler', 'git history')(
  'the client of the latest release writes and reads a resized topic whole',
  async () => {
    await using scenario = await Scenario.start({ ...PROFILES.cloud, clientRoundTripMs: 0 })
    const folder = join(scenario.cluster.folder, 'released')
    mkdirSync(folder)
    await $`git -C ${ROOT} archive ${LATEST_RELEASE.commit} src/client src/core openapi/client | tar -x -C ${folder}`
    symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'))
    const released = (await import(join(folder, 'src/client/index.ts'))) as Client
    scenario.startReaders(released)
    scenario.startProducer(released)
    await scenario.awaitPhase()
    for (const count of [8, 3]) await scenario.resize(count)
    await scenario.check()
    expect(scenario.errors).toEqual([])
  },
)

testRequiring('C compiler')('backups from before and after a resize restore, and can be resized again', async () => {
  await using scenario = await Scenario.start()
  const { cluster } = scenario
  const backUp = async (name: string): Promise<number[]> => {
    const acknowledged = [...scenario.acknowledged]
    expect(await cluster.broker(1).cli('backup', 'create', join(cluster.folder, name))).toMatchObject({ code: 0 })
    return acknowledged
  }
  scenario.startProducer(client)
  await scenario.awaitPhase()
  const before = await backUp('before')
  await scenario.resize(8)
  const after = await backUp('after')
  await scenario.check()
  for (const [name, acknowledged, sets] of [
    ['before', before, 2],
    ['after', after, 3],
  ] as const) {
    const broker = await BrokerProcess.start({ data: join(cluster.folder, `restored-${name}`) })
    scenario.defer(() => broker.kill())
    expect(await broker.cli('backup', 'restore', join(cluster.folder, name))).toMatchObject({ code: 0 })
    const { partitions } = await broker.call<{ partitions: { set: number }[] }>('POST', `/v1/topics/${TOPIC}/resize`, {
      count: 3,
    })
    expect(new Set(partitions.map(({ set }) => set)).size).toBe(sets)
    const values = await broker.readValues<number>(TOPIC)
    expect(new Set(acknowledged).difference(new Set(values)).size).toBe(0)
    expect(byKey(values)).toEqual(byKey([...new Set(values)].sort((a, b) => a - b)))
  }
})
