// Clients that read and write a few keys through every broker over plain HTTP, and record what they observe.

import { CHAOS_TOPIC, type ChaosCluster } from '../../e2e/chaos/chaos-cluster.ts'
import type { SeededRandom } from '../../e2e/soak/seeded-random.ts'
import { pollUntilTrue } from '../../support/broker-process.ts'

/** One operation for `checker/main.go`. Every write has its own value, and '' stands for a key that does not exist. */
export interface KeyOperation {
  readonly client: number
  readonly start: number
  readonly end: number
  readonly method: 'GET' | 'PUT' | 'DELETE'
  /** The state that a write sets. */
  readonly value?: string
  /** The state that the condition of a write requires. */
  readonly ifState?: string
  readonly result: 'read' | 'written' | 'mismatch' | 'unknown'
  /** The state that a read or a failed condition reported. */
  readonly seen?: string
  /** True if a condition failed against an ETag whose value no client has seen. */
  readonly isSeenNew?: boolean
}

interface TrackedKey {
  readonly name: string
  readonly operations: (KeyOperation & { readonly seenEtag?: string })[]
  readonly valueByEtag: Map<string, string>
}

interface KeyResponse {
  readonly status: number
  readonly etag: string | null
  readonly text: string
  readonly problem: { code?: string; outcome?: string; etag?: string | null }
}

const CLIENTS_PER_BROKER = 4
const ACTIVE_KEYS = 4
/** The clients move on to a new key after this many operations, which keeps each search short. */
const OPERATIONS_PER_KEY = 150
const THINK_MS_MAX = 40
const PAUSE_AFTER_ERROR_MS = 100
/** With the short timeout, clients keep sending requests to a broker that is paused or cut off. */
const TIMEOUTS_MS = [500, 500, 10_000]
const ATTEMPTS_MAX = 4
const FINAL_READ_TIMEOUT_MS = 60_000
const UNSENT: KeyResponse = { status: 0, etag: null, text: '', problem: { code: 'unsent', outcome: 'none' } }
const UNANSWERED: KeyResponse = { ...UNSENT, problem: { code: 'unanswered', outcome: 'unknown' } }

export class HistoryClients {
  /** Number of responses by method and by status or error code. */
  readonly responses: Record<string, number> = {}
  /** Violations that need no search. */
  readonly violations: string[] = []
  readonly #cluster: ChaosCluster
  readonly #keys: TrackedKey[] = []
  readonly #running: Promise<void>[]
  /** A logical clock, which orders the starts and ends of operations. */
  #time = 0
  #isStopped = false

  constructor(cluster: ChaosCluster, random: SeededRandom) {
    this.#cluster = cluster
    const count = cluster.ids.length * CLIENTS_PER_BROKER
    this.#running = Array.from({ length: count }, (_, client) => this.#run(client, random.fork()))
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#running)
  }

  /** Reads every key once more, so that a lost write is noticed, and returns the history of each key. */
  async finish(): Promise<Record<string, KeyOperation[]>> {
    for (const [i, key] of this.#keys.entries()) {
      const read = (): Promise<boolean> => this.#read(i % this.#running.length, key, false, FINAL_READ_TIMEOUT_MS)
      await pollUntilTrue(Date.now() + FINAL_READ_TIMEOUT_MS, read)
    }
    const histories = this.#keys.map(({ name, operations, valueByEtag }) => [
      name,
      operations.map(({ seenEtag, ...operation }) => {
        if (seenEtag === undefined) return operation
        return { ...operation, seen: valueByEtag.get(seenEtag) ?? '', isSeenNew: !valueByEtag.has(seenEtag) }
      }),
    ])
    return Object.fromEntries(histories)
  }

  async #run(client: number, random: SeededRandom): Promise<void> {
    while (!this.#isStopped) {
      const keys = this.#keys
      if (keys.length < ACTIVE_KEYS || keys.at(-ACTIVE_KEYS)!.operations.length >= OPERATIONS_PER_KEY)
        keys.push({ name: `key-${keys.length}`, operations: [], valueByEtag: new Map() })
      const key = random.pick(random.chance(0.05) ? keys : keys.slice(-ACTIVE_KEYS))
      if (random.chance(0.5)) await this.#read(client, key, random.chance(0.3), random.pick(TIMEOUTS_MS))
      else await this.#write(client, key, random)
      await Bun.sleep(random.between(0, THINK_MS_MAX))
    }
  }

  /** Resolves to false if the read failed. A failed read has no effect, so it is not recorded. */
  async #read(client: number, key: TrackedKey, isConditional: boolean, timeoutMs: number): Promise<boolean> {
    const cached = isConditional ? [...key.valueByEtag].at(-1) : undefined
    const headers = cached === undefined ? {} : { 'if-none-match': cached[0] }
    const start = ++this.#time
    const { status, etag, text, problem } = await this.#send(client, key, { method: 'GET', headers }, timeoutMs)
    if (status !== 200 && status !== 304 && problem.code !== 'key-not-found') return false
    if (status === 200) this.#learn(key, etag!, text)
    const seen = status === 200 ? text : status === 304 ? cached![1] : ''
    key.operations.push({ client, start, end: ++this.#time, method: 'GET', result: 'read', seen })
    return true
  }

  /**
   * Sends a write. With an Idempotency-Key, it is retried on other brokers while its outcome is unknown, and all attempts
   * are one operation. A write whose responses all say that it had no effect is not recorded, so it must not be seen.
   */
  async #write(client: number, key: TrackedKey, random: SeededRandom): Promise<void> {
    const start = ++this.#time
    const [method, value] = random.chance(0.2) ? (['DELETE', ''] as const) : (['PUT', `v${start}`] as const)
    const headers: Record<string, string> = { 'content-type': 'text/plain' }
    const known = [...key.valueByEtag].at(random.chance(0.9) ? -1 : -2)
    let condition = {}
    if (known !== undefined && random.chance(0.55)) {
      headers['if-match'] = known[0]
      condition = { ifState: known[1] }
    } else if (random.chance(0.5)) {
      headers['if-none-match'] = '*'
      condition = { ifState: '' }
    }
    const attempts = random.chance(0.6) ? ATTEMPTS_MAX : 1
    if (attempts > 1) headers['idempotency-key'] = `write-${start}`
    const write = { client, start, method, value, ...condition }
    const request = { method, headers, ...(method === 'PUT' && { body: value }) }
    let isInDoubt = false
    for (let attempt = 0; attempt < attempts && (attempt === 0 || isInDoubt); attempt++) {
      const sentAt = ++this.#time
      const { status, etag, problem } = await this.#send(client + attempt, key, request, random.pick(TIMEOUTS_MS))
      const end = ++this.#time
      // Sometimes lose the response, so that the client retries a write that has succeeded.
      if (status === 200 && (attempts === 1 || random.chance(0.9))) {
        if (method === 'PUT') this.#learn(key, etag!, value)
        return void key.operations.push({ ...write, end, result: 'written' })
      }
      if (status === 412) {
        const seen = problem.etag === null ? { seen: '' } : { seenEtag: problem.etag! }
        key.operations.push({ ...write, start: sentAt, end, result: 'mismatch', ...seen })
        // An earlier attempt may still be on its way to the leader.
        break
      }
      isInDoubt ||= problem.outcome !== 'none'
    }
    if (isInDoubt) key.operations.push({ ...write, end: ++this.#time, result: 'unknown' })
  }

  #learn({ name, valueByEtag }: TrackedKey, etag: string, value: string): void {
    const known = valueByEtag.get(etag) ?? value
    if (known !== value) this.violations.push(`the ETag ${etag} of ${name} stands for ${known} and ${value}`)
    valueByEtag.set(etag, value)
  }

  async #send(turn: number, key: TrackedKey, init: RequestInit, timeoutMs: number): Promise<KeyResponse> {
    const { ids } = this.#cluster
    const url = `${this.#cluster.urlOf(ids[turn % ids.length])}/v1/topics/${CHAOS_TOPIC}/keys/${key.name}`
    let result: KeyResponse
    try {
      // On a reused connection, `fetch` may send a request twice.
      const response = await fetch(url, { ...init, keepalive: false, signal: AbortSignal.timeout(timeoutMs) })
      const { status, headers } = response
      const text = await response.text()
      result = { status, etag: headers.get('etag'), text, problem: status >= 400 ? JSON.parse(text) : {} }
    } catch (error) {
      result = (error as { code?: string }).code === 'ConnectionRefused' ? UNSENT : UNANSWERED
    }
    const { status, problem, text } = result
    const label = `${init.method} ${problem.code ?? status}`
    this.responses[label] = (this.responses[label] ?? 0) + 1
    const isAnswer = [200, 304, 412].includes(status) || problem.code === 'key-not-found'
    if (!isAnswer && status !== 0 && !JSON.parse(text).retryable && problem.outcome !== 'unknown')
      this.violations.push(`${init.method} ${key.name} failed permanently: ${text}`)
    if (!isAnswer) await Bun.sleep(PAUSE_AFTER_ERROR_MS)
    return result
  }
}
