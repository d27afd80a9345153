// Generates traffic for a rolling upgrade. Each client connects to only one broker, while any broker may lead its
// topics, group, queue and transactions, so every kind of request crosses between brokers. Clients retry until a
// request is acknowledged.

import { expect } from 'bun:test'
import { pollUntilTrue } from '../support/broker-process.ts'

interface Fetched {
  records: { value: string; receipt: string }[]
  cursor: string
  caughtUp: boolean
}

export const TOPICS = ['keyed', 'numbered', 'jobs', 'delayed', 'ledger'] as const
export const PARTITIONS = 3

export const RETRY_MS = 100
export const WITHIN_MS = 60_000
const QUEUE = '/v1/topics/jobs/queues/work'

export class MixedLoad {
  /** The acknowledged values of each topic. */
  readonly written: Record<(typeof TOPICS)[number], string[]> = {
    keyed: [],
    numbered: [],
    jobs: [],
    delayed: [],
    ledger: [],
  }
  /** The values that the group member and the queue receiver have consumed. */
  readonly consumed = { group: new Set<string>(), queue: new Set<string>() }
  rounds = 0
  readonly #name: string
  readonly #url: string
  readonly #sequences = Array.from({ length: PARTITIONS }, () => 0)
  #producer: { producerId: number; producerEpoch: number } | null = null
  #isStopping = false

  constructor(name: string, url: string) {
    this.#name = name
    this.#url = url
  }

  async run(): Promise<void> {
    while (!this.#isStopping) {
      const value = `${this.#name}-${this.rounds}`
      await Promise.all([
        this.#produce('keyed', value),
        this.#produce('jobs', value),
        this.#produce('delayed', value, '&delay=50ms'),
        this.#produceNumbered(value),
        this.#transact(value),
        this.consume(),
      ])
      this.rounds++
      await Bun.sleep(RETRY_MS)
    }
  }

  stop(): void {
    this.#isStopping = true
  }

  /** Polls as the only member of this client's group, and receives and acknowledges jobs of the shared queue. */
  async consume(): Promise<void> {
    await retry(async () => {
      const member = `/v1/groups/${this.#name}/members/m`
      const { generation } = await this.#call<{ generation: number }>('PUT', member, {
        topics: ['keyed'],
        from: 'earliest',
      })
      const { cursor, records } = await this.#call<Fetched>('POST', `${member}/poll`)
      for (const { value } of records) this.consumed.group.add(value)
      if (records.length > 0)
        await this.#call('PUT', `/v1/groups/${this.#name}/offsets`, { cursor, member: 'm', generation })
    })
    await retry(async () => {
      const { records } = await this.#call<Fetched>('POST', `${QUEUE}/receive?limit=20&lease=3s`)
      for (const { value } of records) this.consumed.queue.add(value)
      if (records.length > 0)
        await this.#call('POST', `${QUEUE}/ack`, { receipts: records.map(({ receipt }) => receipt) })
    })
  }

  /** Returns the committed values of a topic, sorted. */
  async read(topic: string): Promise<string[]> {
    const values: string[] = []
    for (let position = 'from=earliest'; ;) {
      const page = await retry(() =>
        this.#call<Fetched>('GET', `/v1/topics/${topic}/records?isolation=committed&${position}`),
      )
      values.push(...page.records.map(({ value }) => value))
      if (page.caughtUp) return values.sort()
      position = `cursor=${page.cursor}`
    }
  }

  /** Sends the request twice under one idempotency key. The record must be stored once. */
  async #produce(topic: 'keyed' | 'jobs' | 'delayed', value: string, query = ''): Promise<void> {
    const path = `/v1/topics/${topic}/records?timeout=5s${query}`
    const send = () => this.#call('POST', path, [{ key: value, value }], { 'idempotency-key': value })
    await retry(send)
    if (topic !== 'delayed') await retry(send)
    this.written[topic].push(value)
  }

  async #produceNumbered(value: string): Promise<void> {
    this.#producer ??= await retry(() =>
      this.#call<{ producerId: number; producerEpoch: number }>('POST', '/v1/producers'),
    )
    const partition = this.rounds % PARTITIONS
    const headers = {
      'producer-id': String(this.#producer.producerId),
      'producer-epoch': String(this.#producer.producerEpoch),
      'producer-seq': String(this.#sequences[partition]++),
    }
    await retry(() => this.#call('POST', `/v1/topics/numbered/partitions/${partition}/records`, { value }, headers))
    this.written.numbered.push(value)
  }

  /**
   * Commits two records and a group's offsets in one transaction. An attempt that fails before the commit is aborted.
   */
  async #transact(value: string): Promise<void> {
    await retry(async () => {
      const { transaction } = await this.#call<{ transaction: string }>('POST', '/v1/transactions', {
        timeoutMs: 20_000,
      })
      const values = [`${value}-debit`, `${value}-credit`]
      const end = (how: string) =>
        retry(async () => {
          const response = await fetch(`${this.#url}/v1/transactions/${transaction}/${how}?wait=5s`, { method: 'POST' })
          if (response.status >= 500) throw new Error(await response.text())
          return response.ok
        })
      try {
        const records = values.map((one) => ({ key: one, value: one }))
        await this.#call('POST', `/v1/topics/ledger/records?transaction=${transaction}`, records)
        const { cursor } = await this.#call<Fetched>('GET', '/v1/topics/keyed/records?from=-1')
        await this.#call('POST', `/v1/transactions/${transaction}/offsets`, { group: `${this.#name}-copier`, cursor })
      } catch (error) {
        await end('abort')
        throw error
      }
      if (!(await end('commit'))) throw new Error('the transaction was aborted')
      this.written.ledger.push(...values)
    })
  }

  async #call<Body>(method: string, path: string, body?: unknown, headers: Record<string, string> = {}): Promise<Body> {
    const json =
      body === undefined
        ? { headers }
        : { body: JSON.stringify(body), headers: { ...headers, 'content-type': 'application/json' } }
    const response = await fetch(this.#url + path, { method, ...json })
    const text = await response.text()
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`)
    return (text === '' ? null : JSON.parse(text)) as Body
  }
}

export async function retry<Result>(attempt: () => Promise<Result>): Promise<Result> {
  for (const deadline = Date.now() + WITHIN_MS; ; await Bun.sleep(RETRY_MS)) {
    try {
      return await attempt()
    } catch (error) {
      if (Date.now() > deadline) throw error
    }
  }
}

/**
 * Asserts that every acknowledged value is stored exactly once, is readable through every broker, and has reached its
 * consumers.
 */
export async function expectNothingLost(loads: readonly MixedLoad[]): Promise<void> {
  const written = (topic: (typeof TOPICS)[number]): string[] => loads.flatMap((load) => load.written[topic]).sort()
  for (const topic of TOPICS) {
    for (const load of loads) {
      const isComplete = async (): Promise<boolean> => (await load.read(topic)).length >= written(topic).length
      await pollUntilTrue(Date.now() + WITHIN_MS, isComplete, RETRY_MS).catch(() => {})
      expect({ [topic]: await load.read(topic) }).toEqual({ [topic]: written(topic) })
    }
  }
  const unconsumed = (): string[] => [
    ...written('keyed').filter((value) => !loads.every(({ consumed }) => consumed.group.has(value))),
    ...written('jobs').filter((value) => !loads.some(({ consumed }) => consumed.queue.has(value))),
  ]
  await pollUntilTrue(Date.now() + WITHIN_MS, async () => {
    await Promise.all(loads.map((load) => load.consume()))
    return unconsumed().length === 0
  }).catch(() => {})
  expect(unconsumed()).toEqual([])
}
