// Runs crowds of slow clients against real brokers, beside a healthy client of another topic, and reports what the
// brokers reserved and used.

import { readFileSync, writeFileSync } from 'node:fs'
import { JOB_COPIES } from '../../../src/core/services/queues/index.ts'
import type { TopicView } from '../../../src/edge/wire/index.ts'
import { type BrokerProcess, waitUntil } from '../broker-process.ts'
import { kafkaPortOf } from '../kafka/wire-client.ts'
import { SlowClient } from './client.ts'
import { BATCH_TOPIC, HEALTHY_TOPIC, type HealthyReport, startHealthyClient } from './healthy-client.ts'
import { READ_TOPIC, type Row, type Seat, SQS_QUEUE, WRITE_TOPIC } from './rows.ts'

/** The flags that a broker needs for all rows. */
export const CROWD_FLAGS = ['--kafka-port', '0']
const TICK_MS = 50
/** These pools may keep their contents after the clients have left. */
const CACHES = ['recent-writes', 'archive']
const BODY_POOLS = ['small-bodies', 'bodies']
/** The most that the headers of a row's batch and record add to its body. */
const RECORD_OVERHEAD_BYTES_MAX = 512

export interface CrowdShape {
  readonly clients: number
  /** The rate of each client, or 0 if the clients stall. */
  readonly bytesPerS: number
  /** If true, a reader leaves once it has a record, and asks again if it was refused. */
  readonly isPersistent?: boolean
  /** The run ends when this returns true. */
  isOver(elapsedMs: number, clients: readonly SlowClient[], poolShares: CrowdReport['poolShares']): boolean
}

export interface CrowdReport extends HealthyReport {
  /** The highest resident memory of each broker. */
  readonly peakMib: number[]
  /** The highest use of each pool on any broker, as a share of what it allows. */
  readonly poolShares: Record<string, number>
  /** The number of clients by HTTP status. The status is 0 if a client has read none. */
  readonly statuses: Record<number, number>
}

export class CrowdStage {
  readonly #brokers: readonly BrokerProcess[]
  readonly #kafkaPorts: readonly number[]
  readonly #recordCount: number
  readonly #value: Buffer
  #hookPath = ''
  #leaders: Record<string, number> = {}
  #nameCount = 0

  /** The brokers must have just started, and have the node ids from 1 on if there are several. */
  constructor(brokers: readonly BrokerProcess[], recordBytes: number, recordCount: number) {
    this.#brokers = brokers
    this.#kafkaPorts = brokers.map(kafkaPortOf)
    this.#recordCount = recordCount
    this.#value = Buffer.from(JSON.stringify('x'.repeat(recordBytes - 100)))
  }

  get recordBytes(): number {
    return this.#value.length
  }

  carries(row: Row): boolean {
    return this.#value.length <= (row.recordBytesMax ?? Infinity)
  }

  /** Creates the topics, and the records that the crowds read. */
  async prepare(): Promise<void> {
    const [broker] = this.#brokers
    const config = { recordBytesMax: 10 << 20 }
    for (const topic of [READ_TOPIC, WRITE_TOPIC, HEALTHY_TOPIC, BATCH_TOPIC]) {
      const settings = { partitions: 1, config: { ...config, keyIndex: 'on' } }
      const { partitions } = await broker.call<TopicView>('PUT', `/v1/topics/${topic}`, settings)
      this.#leaders[topic] = this.#brokers.length === 1 ? 0 : partitions[0].leader! - 1
    }
    await broker.call('PUT', `/v1/topics/${HEALTHY_TOPIC}/queues/work`, {})
    const hook = await broker.call<{ url: string }>('PUT', `/v1/topics/${WRITE_TOPIC}/webhooks/in`, {})
    this.#hookPath = new URL(hook.url, broker.url).pathname
    await this.#callSqs('CreateQueue', { QueueName: SQS_QUEUE })
    await broker.call('PATCH', `/v1/topics/${SQS_QUEUE}`, { config })
    for (let i = 0; i < this.#recordCount; i++) await this.#write('PUT', `/v1/topics/${READ_TOPIC}/keys/k${i}`, i)
    for (let i = 0; i < this.#recordCount; i++) await this.#write('POST', `/v1/topics/${SQS_QUEUE}/records`, i)
  }

  /** Writes a record that differs from the others at its start and its end. */
  async #write(method: string, path: string, index: number): Promise<void> {
    const body = Buffer.from(this.#value)
    for (const at of [1, body.length - 10]) body.write(`${index}`, at)
    const headers = { 'content-type': 'text/plain' }
    const response = await fetch(this.#brokers[0].url + path, { method, body, headers })
    if (!response.ok) throw new Error(await response.text())
  }

  async #callSqs(action: string, parameters: object): Promise<void> {
    const headers = { 'content-type': 'application/x-amz-json-1.0', 'x-amz-target': `AmazonSQS.${action}` }
    const response = await fetch(this.#brokers[0].url, { method: 'POST', headers, body: JSON.stringify(parameters) })
    if (!response.ok) throw new Error(await response.text())
  }

  /** Runs the rows at once. The clients of a row are spread over all brokers, except that Kafka clients use the leader. */
  async run(rows: readonly Row[], shape: CrowdShape): Promise<CrowdReport> {
    const seats = []
    for (const row of rows) seats.push(await this.#createSeats(row, shape.clients))
    for (const { pid } of this.#brokers) writeFileSync(`/proc/${pid}/clear_refs`, '5')
    const clients: SlowClient[] = []
    const report = { poolShares: {}, isOver: false }
    const stopHealthyClient = await startHealthyClient(this.#brokers.map(({ url }) => url))
    const observing = this.#observePools(report)
    let healthy: HealthyReport
    try {
      for (const [r, row] of rows.entries())
        for (const [i, seat] of seats[r].entries()) {
          clients.push(new SlowClient(this.#portFor(row, i), row, seat, shape.bytesPerS))
          // A burst of connections would overflow the listener's backlog.
          if (i % 50 === 49) await Bun.sleep(TICK_MS)
        }
      const startMs = performance.now()
      for (let lastMs = startMs; !shape.isOver(lastMs - startMs, clients, report.poolShares);) {
        await Bun.sleep(TICK_MS)
        const elapsedMs = performance.now() - lastMs
        lastMs += elapsedMs
        for (const [i, client] of clients.entries()) {
          client.advance(elapsedMs)
          if (shape.isPersistent && client.hasRecord) client.close()
          else if (shape.isPersistent && client.isRefused) clients[i] = client.retry()
        }
      }
    } finally {
      report.isOver = true
      healthy = await stopHealthyClient()
      await observing
      for (const client of clients) client.close()
    }
    // A member keeps its fetch open between polls, with the batches that have arrived.
    for (const { name } of seats.filter((_, r) => rows[r].needs === 'member').flat())
      await this.#brokers[0].call('DELETE', `/v1/groups/${name}/members/m`)
    const statuses: Record<number, number> = {}
    for (const { status } of clients) statuses[status] = (statuses[status] ?? 0) + 1
    return { ...report, ...healthy, peakMib: this.#brokers.map(peakMibOf), statuses }
  }

  /**
   * Resolves when every pool of every broker is empty, apart from the caches. Between two runs, it need not wait the ten
   * seconds after which the paused fetches of the healthy client end.
   */
  waitUntilReturned({ isLastRun = true } = {}): Promise<void> {
    const ignored = isLastRun ? CACHES : [...CACHES, 'place-reads']
    return waitUntil(async () => {
      const pools = (await Promise.all(this.#brokers.map(readPools))).flat()
      return pools.every(({ pool, usedBytes }) => usedBytes === 0 || ignored.includes(pool))
    })
  }

  #portFor(row: Row, index: number): number {
    if (row.port === 'http') return this.#brokers[index % this.#brokers.length].port
    return this.#kafkaPorts[this.#leaders[row.direction === 'out' ? READ_TOPIC : WRITE_TOPIC]]
  }

  /** Gives each client a record of its own, as far as the topic has records, and a job of its own. */
  async #createSeats(row: Row, count: number): Promise<Seat[]> {
    const [broker] = this.#brokers
    const seats: Seat[] = []
    for (let i = 0, queue = ''; i < count; i++) {
      const [name, offset] = [`n${this.#nameCount++}`, i % this.#recordCount]
      if (row.needs === 'queue' && offset === 0) {
        const path = `/v1/topics/${READ_TOPIC}/queues/${(queue = name)}`
        await broker.call('PUT', path, { from: 'earliest' })
        if (row.name === 'getQueueRecords') await broker.call('POST', `${path}/receive?lease=1h&wait=30s`)
      }
      const join = { topics: [READ_TOPIC], from: 'earliest', sessionMs: 300_000 }
      if (row.needs === 'member') await broker.call('PUT', `/v1/groups/${name}/members/m`, join)
      seats.push({ name, queue, offset, value: this.#value, hookPath: this.#hookPath })
    }
    return seats
  }

  async #observePools(report: { poolShares: Record<string, number>; isOver: boolean }): Promise<void> {
    do {
      for (const { pool, usedBytes, limitBytes } of (await Promise.all(this.#brokers.map(readPools))).flat())
        if (usedBytes > 0 && !CACHES.includes(pool))
          report.poolShares[pool] = Math.max(
            report.poolShares[pool] ?? 0,
            usedBytes / this.#allowedBytes(pool, limitBytes),
          )
      await Bun.sleep(4 * TICK_MS)
    } while (!report.isOver)
  }

  /**
   * A record must be served however small its pool is, so it may run alone beside the shares for small transfers. A pool
   * of at least twice the record's cost gets no such exemption. An admitted body also keeps its place when its record turns
   out to be larger.
   */
  #allowedBytes(pool: string, limitBytes: number): number {
    const growth = BODY_POOLS.includes(pool) ? 1 + RECORD_OVERHEAD_BYTES_MAX / this.recordBytes : 1
    return Math.max(growth * limitBytes, limitBytes / 2 + JOB_COPIES * this.recordBytes)
  }
}

function peakMibOf({ pid }: BrokerProcess): number {
  return Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1]) >> 10
}

async function readPools({ url }: BrokerProcess): Promise<{ pool: string; usedBytes: number; limitBytes: number }[]> {
  const page = await (await fetch(`${url}/metrics`)).text()
  const valuesOf = (name: string) => [...page.matchAll(new RegExp(`^${name}\\{pool="(.*)"\\} (\\d+)$`, 'gm'))]
  const limits = new Map(valuesOf('naru_budget_limit_bytes').map(([, pool, bytes]) => [pool, Number(bytes)]))
  return valuesOf('naru_budget_used_bytes').map(([, pool, bytes]) => ({
    pool,
    usedBytes: Number(bytes),
    limitBytes: limits.get(pool)!,
  }))
}
