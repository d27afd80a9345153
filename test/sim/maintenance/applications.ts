// Applications that never retry, and the checks that they notice nothing. Each job is delivered once, as attempt 1. Each
// push is sent once. No group rebalances or repeats a record, no record is reordered, and no request fails.

import type { PushSender } from '../../../src/core/foundation/ports/index.ts'
import { RecordReader } from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import type { SimClock } from '../clock.ts'
import { SimRandom } from '../random.ts'
import type { Json, ServedCluster } from './served-cluster.ts'

const QUEUES = {
  once: { attemptsMax: 1 },
  ordered: { order: 'key', leaseMs: 60_000 },
  results: { results: 'answers', leaseMs: 60_000 },
  sockets: { order: 'key', leaseMs: 60_000 },
  pushed: { attemptsMax: 1, results: 'answers', push: { url: 'https://example.com/', concurrency: 16 } },
}
const MEMBERS = ['ann', 'bob']

export class Applications {
  /** The number of requests that have succeeded. */
  requests = 0
  /** The longest time that a request without a long poll has taken. */
  slowestMs = 0
  isEnding = false
  #cluster!: ServedCluster
  readonly #random: SimRandom
  /** The values that each receiver must get, and those that it has got. */
  readonly #sent = new Map<string, Set<number>>()
  readonly #received = new Map<string, Set<number>>()
  #nextValue = 0
  #writers = 0
  readonly #sockets: SimSocket[] = []
  #isClosed = false
  /** The jobs and pushes that have started and are not settled. */
  #running = 0

  constructor(seed: number) {
    this.#random = new SimRandom(seed, 'applications')
  }

  /** An endpoint that accepts every push, sometimes after several seconds. */
  readonly pushSender = (clock: SimClock): PushSender => ({
    check: () => Promise.resolve(null),
    send: async ({ batch, offset }) => {
      const reader = new RecordReader()
      reader.open(batch, 0, bunCodec)
      for (let record = reader.next(); record !== null; record = reader.next()) {
        const text = Buffer.from(record.value.subarray(record.valueStart, record.valueEnd)).toString()
        if (record.offset === offset) this.#receive('pushed', Number(/\d+/.exec(text)![0]))
      }
      await new Promise<void>((resolve) => clock.after(this.#drawJobMs(6_000), resolve))
      return { kind: 'response', status: 204, retryAfterMs: null }
    },
  })

  async start(cluster: ServedCluster): Promise<void> {
    this.#cluster = cluster
    for (const topic of ['events', 'log']) await this.#call('PUT', `topics/${topic}`, { partitions: 3 })
    for (const topic of ['state', 'answers'])
      await this.#call('PUT', `topics/${topic}`, { partitions: 2, config: { cleanup: 'compact', keyIndex: 'on' } })
    for (const [name, settings] of Object.entries(QUEUES)) {
      await this.#call('PUT', `topics/${name}`, { partitions: name === 'once' ? 1 : 2 })
      await this.#call('PUT', `topics/${name}/queues/q`, settings)
    }
    for (const member of MEMBERS)
      await this.#call('PUT', `groups/g/members/${member}`, { topics: ['events'], from: 'earliest' })
    // The first use of a feature creates its internal topic.
    await this.#write('events', (records) => this.#call('POST', 'topics/events/records?delay=1s', records))
    await this.#write('events', (records) => this.#transact('events', records))
    const generations = await this.#settleGroup()
    for (const member of MEMBERS) this.#run(() => this.#poll(member, generations[member]))
    for (const queue of ['once', 'ordered', 'results']) for (let n = 0; n < 2; n++) this.#run(() => this.#work(queue))
    this.#run(() => this.#workOnSockets())
    this.#run(() => this.#readLog())
    for (let n = 0; n < 4; n++) this.#run(() => this.#awaitKey(`never-${n}`))
    this.#startWriters()
  }

  /** What the applications still wait for, or null once they have ended and received everything. */
  get missing(): string | null {
    if (this.#writers + this.#running > 0) return `${this.#writers} writers and ${this.#running} jobs are running`
    for (const [name, sent] of this.#sent) {
      const missing = sent.difference(this.#received.get(name) ?? new Set())
      if (missing.size > 0) return `${name} has not received ${[...missing].join(', ')}`
    }
    return null
  }

  /** Fails unless the broker, too, counts every job as done at its first attempt. */
  async checkQueues(): Promise<void> {
    for (const name of Object.keys(QUEUES)) {
      const { ready, leased, waiting, dead } = await this.#call('GET', `topics/${name}/queues/q`)
      if (ready + leased + waiting + dead !== 0)
        this.#fail(`queue ${name} has jobs left: ${JSON.stringify({ ready, leased, waiting, dead })}`)
    }
  }

  /** Closes the WebSockets. The long polls continue until they fail, which is no longer an error. */
  close(): void {
    this.#isClosed = true
    for (const socket of this.#sockets) socket.close()
  }

  #startWriters(): void {
    const post = (topic: string, query = '', headers = () => ({})) =>
      this.#write(topic, (records) => this.#call('POST', `topics/${topic}/records${query}`, records, headers()))
    for (const queue of Object.keys(QUEUES)) this.#repeat(queue === 'once' ? 40 : 150, () => post(queue))
    this.#repeat(100, () => post('events', '', () => ({ 'idempotency-key': `request-${this.#nextValue}` })))
    this.#repeat(200, () => post('events', '?delay=1s'))
    this.#repeat(200, () =>
      this.#write('events', (records) =>
        this.#call('POST', 'records', { records: records.map((record) => ({ ...record, topic: 'events' })) }),
      ),
    )
    this.#repeat(200, () => this.#write('events', (records) => this.#transact('events', records)))
    this.#repeat(100, async () => {
      const value = this.#nextValue++
      await this.#call('PUT', `topics/state/keys/k${value}`, value, { 'if-none-match': '*' })
      await this.#call('GET', `topics/state/keys/k${value}`)
    })
    const views = ['topics/events', 'topics/once/queues/q', 'groups/g', 'topics/log/records?from=-1', 'topics']
    this.#repeat(100, () => this.#call('GET', this.#random.pick(views)))
    this.#repeat(500, () => this.#call('PATCH', 'topics/log', { config: { retentionMs: 1e9 + this.#nextValue } }))
    this.#produceOnSockets()
  }

  async #write(topic: string, send: (records: object[]) => Promise<unknown>): Promise<void> {
    const values = [this.#nextValue++, this.#nextValue++]
    await send(values.map((value) => ({ key: `k${value % 20}`, value: `job-${value}` })))
    for (const value of values) this.#sent.getOrInsert(topic, new Set()).add(value)
  }

  async #transact(topic: string, records: object[]): Promise<void> {
    const { transaction } = await this.#call('POST', 'transactions', {})
    await this.#call('POST', `topics/${topic}/records?transaction=${transaction}`, records)
    await this.#call('POST', `transactions/${transaction}/commit`)
  }

  /** Acknowledges jobs either on their own or with the next receive. */
  async #work(queue: string): Promise<void> {
    const path = `topics/${queue}/queues/q`
    for (let finished: string[] = []; ;) {
      const body = finished.length > 0 ? { receipts: finished } : undefined
      const { records, lost = [] } = await this.#call('POST', `${path}/receive?limit=10&wait=2s`, body)
      if (lost.length > 0) this.#fail(`the leases of ${lost} were lost`)
      finished = []
      for (const job of records) {
        const { receipt } = this.#receiveJob(queue, job)
        if (queue !== 'results' && this.#random.chance(0.5)) finished.push(receipt)
        else this.#run(() => this.#finishJob(path, receipt, queue === 'results' ? { values: [1] } : {}))
      }
    }
  }

  async #finishJob(path: string, receipt: string, fields: object): Promise<void> {
    this.#running++
    const jobMs = this.#drawJobMs(15_000)
    await this.#cluster.sim.sleep(jobMs / 2)
    if (jobMs > 1_000) await this.#call('POST', `${path}/extend`, { receipts: [receipt], leaseMs: 30_000 })
    await this.#cluster.sim.sleep(jobMs / 2)
    await this.#call('POST', `${path}/ack`, { receipts: [receipt], ...fields })
    this.#running--
  }

  /** Receives with `keepLeases`, reconnects after a drain, and settles each job on the current connection. */
  async #workOnSockets(): Promise<void> {
    const unsent: string[] = []
    let socket: SimSocket
    const acknowledge = (): void => {
      if (!socket.isDraining)
        for (const id of unsent.splice(0)) socket.send({ op: 'ack', id, sub: 'r', receipts: [id] })
    }
    const runJob = async (job: Json): Promise<void> => {
      this.#running++
      const { receipt } = this.#receiveJob('sockets', job)
      await this.#cluster.sim.sleep(this.#drawJobMs(15_000))
      unsent.push(receipt)
      acknowledge()
    }
    while (!this.#isClosed) {
      socket = this.#connect(({ op, id, records = [] }) => {
        if (op === 'ok' && id !== 'r') this.#running--
        for (const job of records) this.#run(() => runJob(job))
      })
      socket.send({ op: 'receive', id: 'r', topic: 'sockets', queue: 'q', credit: 20, keepLeases: true })
      acknowledge()
      await socket.closed
    }
  }

  /** Sends records without waiting for the responses. The log must have them in that order. */
  #produceOnSockets(): void {
    let socket: SimSocket | null = null
    this.#repeat(15, async () => {
      if (socket?.isDraining) await socket.closed
      if (socket?.isDraining !== false) socket = this.#connect(() => {})
      const value = this.#nextValue++
      socket.send({ op: 'produce', id: 'p', topic: 'log', records: [{ key: `k${value % 4}`, value: `job-${value}` }] })
      this.#sent.getOrInsert('log', new Set()).add(value)
    })
  }

  async #readLog(): Promise<void> {
    const latest = new Map<string, number>()
    for (let position = 'from=earliest'; ;) {
      const { records, cursor } = await this.#call('GET', `topics/log/records?wait=2s&${position}`)
      position = `cursor=${cursor}`
      for (const { key, value } of records) {
        const number = this.#receive('log', numberOf(value))
        if (number < (latest.get(key) ?? 0)) this.#fail(`record ${number} was stored after ${latest.get(key)}`)
        latest.set(key, number)
      }
      await this.#cluster.sim.sleep(30)
    }
  }

  /** Waits for a key that nobody writes. Each wait is shorter than a drain, and must last its full time. */
  async #awaitKey(key: string): Promise<void> {
    for (;;) {
      const endMs = this.#cluster.sim.world.now + 8_000
      const response = await this.#cluster.pick().fetch(`topics/state/keys/${key}?wait=8s`, {})
      if (this.#cluster.sim.world.now < endMs - 100)
        return this.#fail(`a wait for a key ended early with ${response.status}`)
      if (response.status !== 404) return this.#fail(`a wait for a key got ${await response.text()}`)
    }
  }

  /** Polls until the first rebalance has ended, and returns the generation of each member. */
  async #settleGroup(): Promise<Record<string, number>> {
    const generations: Record<string, number> = {}
    for (let round = 0; round < 4; round++)
      for (const member of MEMBERS)
        generations[member] = (await this.#call('POST', `groups/g/members/${member}/poll`)).generation
    return generations
  }

  async #poll(member: string, expected: number): Promise<void> {
    for (let commit = ''; ;) {
      const polled = await this.#call('POST', `groups/g/members/${member}/poll?wait=5s&commit=${commit}`)
      if (polled.generation !== expected) this.#fail(`member ${member} was rebalanced`)
      for (const { value } of polled.records) this.#receive('events', numberOf(value))
      commit = polled.cursor
    }
  }

  #receiveJob(queue: string, job: Json): Json {
    if (job.attempt !== 1) this.#fail(`${queue} delivered ${job.value} as attempt ${job.attempt}`)
    this.#receive(queue, numberOf(job.value))
    return job
  }

  #receive(name: string, value: number): number {
    const received = this.#received.getOrInsert(name, new Set())
    if (received.has(value)) this.#fail(`${name} received ${value} twice`)
    received.add(value)
    return value
  }

  #drawJobMs(longMs: number): number {
    return this.#random.chance(0.02) ? longMs : this.#random.exponential(20)
  }

  #connect(onMessage: (message: Json) => void): SimSocket {
    const socket = new SimSocket(this.#cluster.pick(), (message) => {
      if (message.op === 'error') this.#fail(`a WebSocket got ${JSON.stringify(message)}`)
      else onMessage(message)
    })
    this.#sockets.push(socket)
    return socket
  }

  async #call(...call: Parameters<ServedCluster['call']>): Promise<Json> {
    const { world } = this.#cluster.sim
    const startMs = world.now
    const result = await this.#cluster.call(...call)
    this.requests++
    if (!call[1].includes('wait=')) this.slowestMs = Math.max(this.slowestMs, world.now - startMs)
    return result
  }

  #repeat(pauseMsMean: number, step: () => Promise<unknown>): void {
    this.#run(async () => {
      this.#writers++
      while (!this.isEnding) await step().then(() => this.#cluster.sim.sleep(this.#random.exponential(pauseMsMean)))
      this.#writers--
    })
  }

  #run(application: () => Promise<void>): void {
    application().catch((error: Error) => this.#fail(error.message))
  }

  #fail(why: string): void {
    if (!this.#isClosed) this.#cluster.sim.fail(why)
  }
}

function numberOf(value: string): number {
  return Number(value.slice('job-'.length))
}

/** A client's WebSocket without a network. */
export class SimSocket {
  isDraining = false
  isClosed = false
  readonly closed: Promise<void>
  readonly send: (message: object) => void
  readonly close: () => void

  constructor({ subscriptions, gate }: ReturnType<ServedCluster['pick']>, onMessage: (message: Json) => void) {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.close = () => {
      if (this.isClosed) return
      this.isClosed = true
      void subscriptions.websocket.close!(raw, 1012, '')
      resolve()
    }
    const raw = {
      data: { caller: gate.authenticate(undefined), socket: null },
      sendText: (text: string) => {
        const message = JSON.parse(text)
        this.isDraining ||= message.op === 'drain'
        queueMicrotask(() => onMessage(message))
        return text.length
      },
      cork: (send: () => void) => send(),
      pause() {},
      resume() {},
      getBufferedAmount: () => 0,
      close: this.close,
    } as never
    this.closed = promise
    this.send = (message) => void subscriptions.websocket.message(raw, JSON.stringify(message))
    void subscriptions.websocket.open!(raw)
  }
}
