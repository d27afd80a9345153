// The part of the contract suite that runs inside the runtime under test: Bun, Node.js or a browser page. It may use
// only web APIs. `harness.ts` bundles it with a list of promises, and serves the control requests that it sends.

import { Consumer, type ConsumerOptions, type NaruError, Producer, type Transport } from '../../../src/client/index.ts'
import { KEY_ROLES } from '../../../src/core/foundation/access/key-roles.ts'

/** One combination of the conditions under which every promise must hold. */
export interface Cell {
  /** `bun`, `node` or `chromium`. */
  readonly runtime: string
  readonly transport: Transport
  readonly pace: 'fast' | 'slow'
  /** `cloud` is a cluster under the profile of that name. */
  readonly deployment: 'standalone' | 'cluster' | 'cloud'
}

/** A promise that the guides make, and its test. */
export interface ClientPromise {
  readonly title: string
  /** Selects the cells to which the promise applies. Default: all. */
  readonly when?: (cell: Cell) => boolean
  /** Set if the test restarts brokers. Such tests run one at a time, after the others, which run concurrently. */
  readonly isDisruptive?: true
  /**
   * Set if the test fails when a request takes a few seconds. Such tests run after the others, whose concurrent start
   * delays requests by that much on a busy host.
   */
  readonly hasShortTimeout?: true
  /** Set if the test takes too long for CI. */
  readonly isNightly?: true
  /** Set if CI also runs the test in its `cloud` cell. */
  readonly isInCloudSlice?: true
  run(stage: Stage): Promise<void>
  /** The program that `stage.spawn` runs in another process or page. It has the same topic and group. */
  child?(stage: Stage): Promise<void>
}

export interface Assignment {
  readonly cell: Cell
  readonly brokers: string[]
  readonly adminKey: string
  readonly controlUrl: string
  /** The indexes of the promises to run. */
  readonly indexes: number[]
  readonly isChild: boolean
}

export type Role = 'producer' | 'reader' | 'consumer' | 'transform' | 'worker'

interface StoredRecord {
  readonly partition: number
  readonly offset: number
  readonly value: number
}

const SLOW_RECORD_MS = 20
const WAIT_TIMEOUT_MS = 90_000

/** What one test of a promise works with: its own topic and group, keys, and control over the brokers. */
export class Stage {
  readonly cell: Cell
  readonly brokers: string[]
  readonly topic: string
  /** A second topic, which a `transform` key may write. */
  readonly output: string
  /** The name of the consumer group or queue. */
  readonly group: string
  /** The warnings of the clients that this stage has created, except those about an outage, which a busy host causes. */
  readonly warnings: NaruError[] = []
  readonly onWarning = (warning: NaruError): void => {
    if (warning.code !== 'unreachable' && (warning.problem?.status ?? 0) < 500) this.warnings.push(warning)
  }
  readonly #assignment: Assignment
  readonly #index: number
  readonly #keys = new Map<Role, Promise<{ id: string; key: string }>>()
  readonly #cleanups: (() => unknown)[] = []

  constructor(assignment: Assignment, index: number) {
    this.#assignment = assignment
    this.#index = index
    this.cell = assignment.cell
    this.brokers = assignment.brokers
    this.topic = `topic-${index}`
    this.output = `output-${index}`
    this.group = `group-${index}`
  }

  admin<Answer = unknown>(method: string, path: string, body?: object): Promise<Answer> {
    return this.request(this.#assignment.adminKey, method, path, body)
  }

  /** Sends a request, and retries it while a broker is unavailable. */
  async request<Answer = unknown>(key: string, method: string, path: string, body?: object): Promise<Answer> {
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
    const deadline = Date.now() + WAIT_TIMEOUT_MS
    for (let mayHaveRun = false; ;) {
      const response = await fetch(this.brokers[0] + path, { method, headers, body: JSON.stringify(body) ?? null })
      const text = await response.text()
      if (response.ok) return JSON.parse(text || 'null')
      if (mayHaveRun && method === 'DELETE' && response.status === 404) return null as Answer
      const { retryable, outcome } = JSON.parse(text)
      mayHaveRun ||= outcome === 'unknown'
      if (!retryable || Date.now() > deadline) throw new Error(`${method} ${path}: ${text}`)
      await sleep(200)
    }
  }

  /** Creates a key with the narrowest grants that the manual names for the role. */
  createKey(role: Role): Promise<{ id: string; key: string }> {
    const resources = {
      topics: [this.topic, this.output],
      groups: [this.group],
      resultsTopics: [],
      outputTopics: [this.output],
    }
    const grants = {
      producer: KEY_ROLES.producer.grants(resources),
      reader: [{ actions: ['read'], topics: resources.topics }],
      consumer: KEY_ROLES.consumer.grants(resources),
      // A worker needs the further grant of its role only to create a queue with a dead-letter topic.
      worker: KEY_ROLES.consumer.grants(resources),
      transform: KEY_ROLES.transform.grants({ ...resources, topics: [this.topic] }),
    }[role]
    return this.admin('POST', '/v1/keys', { name: `${role}-${crypto.randomUUID()}`, grants })
  }

  /** Returns this stage's key for the role. */
  async key(role: Role): Promise<string> {
    if (!this.#keys.has(role)) this.#keys.set(role, this.createKey(role))
    return (await this.#keys.get(role)!).key
  }

  /** Creates the topic, with the numbers below `count` as its values. */
  async createTopic(partitions = 1, count = 0, topic = this.topic): Promise<void> {
    await this.admin('PUT', `/v1/topics/${topic}`, { partitions })
    if (count > 0) await this.produce(0, count, {}, topic)
  }

  /** Produces the numbers from `from` up to `to`. */
  async produce(from: number, to: number, fields: object = {}, topic = this.topic): Promise<void> {
    const producer = await this.producer()
    for (let n = from; n < to; n++) await producer.add(topic, { key: `k${n}`, value: n, ...fields })
    await producer.close()
  }

  async producer(options: object = {}): Promise<Producer> {
    const { brokers, onWarning } = this
    const producer = new Producer({ brokers, onWarning, key: await this.key('producer'), ...options })
    this.defer(() => producer.close({ timeoutMs: 0 }))
    return producer
  }

  /** Creates a consumer without a group, on the transport of the cell. */
  async reader(options: Partial<ConsumerOptions> = {}): Promise<Consumer> {
    const { brokers, onWarning, topic: topics, cell } = this
    const key = 'key' in options || 'ticket' in options ? undefined : await this.key('reader')
    const consumer = new Consumer({ brokers, onWarning, topics, transports: [cell.transport], key, ...options })
    this.defer(() => void consumer.close())
    return consumer
  }

  /** Creates a member of the stage's group. */
  async member(options: Partial<ConsumerOptions> = {}): Promise<Consumer> {
    return this.reader({ group: this.group, key: await this.key('consumer'), ...options })
  }

  /** Stands for the processing of one record, at the pace of the cell. */
  work(): Promise<void> | undefined {
    return this.cell.pace === 'slow' ? sleep(SLOW_RECORD_MS) : undefined
  }

  /** Returns the sum of the group's committed offsets. */
  async committed(): Promise<number> {
    const { offsets } = await this.admin<{ offsets: { nextOffset: number | null }[] }>(
      'GET',
      `/v1/groups/${this.group}/offsets`,
    )
    return offsets.reduce((sum: number, { nextOffset }: { nextOffset: number | null }) => sum + (nextOffset ?? 0), 0)
  }

  async memberCount(): Promise<number> {
    return (await this.admin<{ members: unknown[] }>('GET', `/v1/groups/${this.group}`)).members.length
  }

  /** Returns the records of a topic. Repeats the fetch if the leader of a partition did not respond in time. */
  async stored(topic = this.topic): Promise<StoredRecord[]> {
    let fetched!: { records: StoredRecord[]; partitions: { problem?: object }[] }
    await until(async () => {
      fetched = await this.admin('GET', `/v1/topics/${topic}/records?limit=100000`)
      return fetched.partitions.every(({ problem }) => problem === undefined)
    })
    return fetched.records
  }

  /** Kills a broker and starts it again. In a cluster, each call picks the next broker. */
  restartBroker(): Promise<void> {
    return this.control('restart')
  }

  /** Returns a URL that closes every connection, and one whose TLS certificate no runtime trusts. */
  brokenUrls(): Promise<{ closed: string; untrusted: string }> {
    return this.control('broken-urls')
  }

  /** Starts the promise's `child`. */
  spawn(): Promise<void> {
    return this.control('spawn')
  }

  /** Ends the child with SIGKILL, or by closing its page. */
  killChild(): Promise<void> {
    return this.control('kill')
  }

  /** Called by the child to end itself immediately. */
  async exit(): Promise<void> {
    globalThis.process?.exit(0)
    await this.killChild()
  }

  /** Called by the child to send a value to its parent. */
  report(value: unknown): Promise<void> {
    return this.control('report', value)
  }

  /** Returns the values that the child has reported, and whether it has ended. */
  childState(): Promise<{ reports: unknown[]; hasEnded: boolean }> {
    return this.control('child-state')
  }

  /** Runs `cleanup` when the test ends. */
  defer(cleanup: () => unknown): void {
    this.#cleanups.push(cleanup)
  }

  async end(): Promise<void> {
    await Promise.allSettled(this.#cleanups.map(async (cleanup) => cleanup()))
  }

  async control<Answer>(action: string, value: unknown = null): Promise<Answer> {
    const url = `${this.#assignment.controlUrl}/${action}/${this.#index}`
    const response = await fetch(url, { method: 'POST', body: JSON.stringify(value) })
    if (!response.ok) throw new Error(`${action}: ${await response.text()}`)
    return response.json() as Promise<Answer>
  }
}

/** Runs the assigned promises, and reports the result of each to the harness. */
export async function runPromises(promises: readonly ClientPromise[], assignment: Assignment): Promise<void> {
  const { indexes, isChild } = assignment
  if (isChild) return promises[indexes[0]].child!(new Stage(assignment, indexes[0]))
  const runOne = async (index: number): Promise<void> => {
    const stage = new Stage(assignment, index)
    const timeout = sleep(WAIT_TIMEOUT_MS * 1.5).then(() => Promise.reject(new Error('the test did not end')))
    const failure = await Promise.race([promises[index].run(stage), timeout]).then(
      () => null,
      (error) => `${error}\n${error?.stack}\nWarnings: ${stage.warnings.join('\n')}`,
    )
    await stage.end()
    await stage.control('result', failure)
  }
  const concurrent = indexes.filter((index) => !promises[index].isDisruptive)
  await Promise.all(concurrent.filter((index) => !promises[index].hasShortTimeout).map(runOne))
  await Promise.all(concurrent.filter((index) => promises[index].hasShortTimeout).map(runOne))
  for (const index of indexes) if (promises[index].isDisruptive) await runOne(index)
}

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms))
}

/** Waits until the condition holds. An error counts as false. */
export async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  const deadline = Date.now() + WAIT_TIMEOUT_MS
  for (let waitMs = 20; ; waitMs = Math.min(waitMs * 1.5, 500)) {
    if (await (async () => condition())().catch(() => false)) return
    if (Date.now() > deadline) throw new Error(`not so before the deadline: ${condition}`)
    await sleep(waitMs)
  }
}

export function assertEqual(actual: unknown, expected: unknown): void {
  const [got, wanted] = [actual, expected].map(describe)
  if (got !== wanted) throw new Error(`expected ${wanted.slice(0, 1_000)}, got ${got.slice(0, 1_000)}`)
}

export function assertMatch(text: unknown, pattern: RegExp): void {
  if (!pattern.test(String(text))) throw new Error(`expected ${pattern}, got ${text}`)
}

/** Returns the error with which the promise rejects. */
export function failureOf(pending: Promise<unknown>): Promise<NaruError> {
  return pending.then(
    () => Promise.reject(new Error('expected a rejection')),
    (error) => error,
  )
}

export function range(from: number, to: number): number[] {
  return Array.from({ length: to - from }, (_, n) => from + n)
}

export function sorted(numbers: Iterable<number>): number[] {
  return [...numbers].sort((a, b) => a - b)
}

function describe(value: unknown): string {
  return JSON.stringify([value], function (this: Record<string, unknown>, key, part) {
    if (this[key] instanceof Date) return `date ${part}`
    return part instanceof Uint8Array ? `bytes ${part.join(' ')}` : part === undefined ? 'undefined' : part
  })
}
