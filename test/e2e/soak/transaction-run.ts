// Soak test of transactional consume-transform-produce workers on three brokers, while brokers are killed and paused
// and workers crash. Each input must appear in exactly one committed output, in order per key, and no transaction may
// be partly visible.

import { pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'
import { killAndRestartBroker, pauseAndResumeBroker } from './broker-faults.ts'
import { ClientCopyWorker } from './client-copier.ts'
import { HttpCopyWorker, type CopiedRecordValue, COPY_WORKER_SESSION_MS } from './copier.ts'
import { SeededRandom } from './seeded-random.ts'

export interface TransactionSoakOptions {
  readonly records: number
  readonly seed: number
  readonly workers?: number
  /** Longest interval between two faults. */
  readonly calmMsMax?: number
  readonly report?: (line: string) => void
}

export interface TransactionSoakResult {
  readonly outputs: number
  readonly transactions: number
  readonly brokersKilled: number
  readonly brokersPaused: number
  readonly workersKilled: number
  readonly seconds: number
}

const NODES = [1, 2, 3]
const INPUT = 'input'
const OUTPUT = 'output'
const GROUP = 'copiers'
const PARTITIONS = 4
const KEYS = 97
const POLL_RECORDS_MAX = 200
const BODY_RECORDS = 1_000
const IDLE_MS_MAX = 60_000

interface FetchResponse {
  readonly records: readonly {
    readonly partition: number
    readonly offset: number
    readonly value: CopiedRecordValue
  }[]
  readonly cursor: string
  readonly caughtUp: boolean
}

/** Runs the transaction soak test. Throws at the first violation. */
export async function runTransactionSoak(run: TransactionSoakOptions): Promise<TransactionSoakResult> {
  const { records, seed, workers = 6, calmMsMax = 1_500, report = () => {} } = run
  const random = new SeededRandom(seed)
  const figures = { brokersKilled: 0, brokersPaused: 0, workersKilled: 0 }
  const startedAt = performance.now()
  let transactions = 0
  const seen = new OutputChecker(records)
  await FailoverCluster.run(NODES.length, async (cluster) => {
    for (const topic of [INPUT, OUTPUT])
      await cluster.broker(1).setUp('PUT', `/v1/topics/${topic}`, { partitions: PARTITIONS })
    await produceInputs(cluster, records)
    const url = (): string => cluster.urlOf(random.pick(NODES))
    const urls = NODES.map((id) => cluster.urlOf(id))
    const begin = (i: number): HttpCopyWorker | ClientCopyWorker => {
      const common = { group: GROUP, input: INPUT, output: OUTPUT }
      if (i % 3 === 2)
        return new ClientCopyWorker({
          urls,
          ...common,
          prefetchRecords: POLL_RECORDS_MAX,
          sessionMs: COPY_WORKER_SESSION_MS,
        })
      const isOneShot = i % 2 === 0
      return new HttpCopyWorker({ ...common, member: `w${i}`, url, pollRecordsMax: POLL_RECORDS_MAX, isOneShot })
    }
    const copiers = Array.from({ length: workers }, (_, i) => begin(i))
    let progressAt = Date.now()
    while (seen.count < records) {
      await Bun.sleep(random.between(0, calmMsMax))
      const id = random.pick(NODES)
      const kind = random.next()
      if (kind < 0.35) {
        await killAndRestartBroker(cluster, id, random)
        figures.brokersKilled++
      } else if (kind < 0.5) {
        await pauseAndResumeBroker(cluster, id, random)
        figures.brokersPaused++
      } else {
        const i = random.between(0, workers - 1)
        await copiers[i].die()
        transactions += copiers[i].transactions
        copiers[i] = begin(i)
        figures.workersKilled++
      }
      const failed = copiers.find(({ failure }) => failure !== null)
      if (failed !== undefined) throw failed.failure!
      if (await seen.readOn(url())) progressAt = Date.now()
      if (Date.now() - progressAt > IDLE_MS_MAX) {
        throw new Error(
          `no output for ${IDLE_MS_MAX} ms: ${seen.count} of ${records}\n${await collectDiagnostics(url())}`,
        )
      }
      report(`${seen.count} of ${records}, ${JSON.stringify(figures)}`)
    }
    for (const copier of copiers) {
      await copier.die()
      transactions += copier.transactions
    }
    // A duplicate would appear after the expected outputs, so read on until no transaction is open.
    await pollUntilTrue(
      Date.now() + IDLE_MS_MAX,
      async () => (await hasNoOpenTransactions(url())) && !(await seen.readOn(url())),
    )
    seen.judge()
  })
  return { outputs: seen.count, transactions, ...figures, seconds: Math.round((performance.now() - startedAt) / 1_000) }
}

async function produceInputs(cluster: FailoverCluster, records: number): Promise<void> {
  for (let from = 0; from < records; from += BODY_RECORDS) {
    const some = Array.from({ length: Math.min(BODY_RECORDS, records - from) }, (_, i) => from + i)
    const body = { records: some.map((n) => ({ key: `k${n % KEYS}`, value: { n } })) }
    await cluster.broker(1).call('POST', `/v1/topics/${INPUT}/records`, body)
  }
}

async function hasNoOpenTransactions(url: string): Promise<boolean> {
  const answer = await fetch(`${url}/v1/transactions`).catch(() => null)
  if (answer?.status !== 200) return false
  return ((await answer.json()) as { transactions: unknown[] }).transactions.length === 0
}

/** Returns the state of the transactions, the group and the output topic, for diagnosing a stall. */
async function collectDiagnostics(url: string): Promise<string> {
  const paths = ['/v1/transactions', `/v1/groups/${GROUP}`, `/v1/topics/${OUTPUT}`]
  const told = paths.map((path) => fetch(url + path).then((answer) => answer.text(), String))
  return (await Promise.all(told)).join('\n')
}

/** Reads the output topic as an ordinary consumer and checks its records. */
class OutputChecker {
  count = 0
  readonly #seen: Uint8Array
  /** The most recently copied input number for each key. */
  readonly #latest = new Map<string, number>()
  readonly #ofTransaction = new Map<string, number>()
  #cursor = ''

  constructor(records: number) {
    this.#seen = new Uint8Array(records)
  }

  /** Reads and checks any new records. Returns false if there were none. */
  async readOn(url: string): Promise<boolean> {
    const before = this.count
    for (;;) {
      const place = this.#cursor === '' ? '' : `&cursor=${this.#cursor}`
      const answer = await fetch(`${url}/v1/topics/${OUTPUT}/records?limit=10000${place}`).catch(() => null)
      if (answer?.status !== 200) return this.count > before
      const read = (await answer.json()) as FetchResponse
      for (const { value } of read.records) this.#take(value)
      this.#cursor = read.cursor
      if (read.records.length === 0) return this.count > before
    }
  }

  #take({ n, key, of, count }: CopiedRecordValue): void {
    if (this.#seen[n]++ > 0) throw new Error(`input ${n} was copied twice, the second time by ${of}`)
    if ((this.#latest.get(key) ?? -1) > n)
      throw new Error(`input ${n} of key ${key} was copied after input ${this.#latest.get(key)}`)
    this.#latest.set(key, n)
    const left = (this.#ofTransaction.get(of) ?? count) - 1
    if (left === 0) this.#ofTransaction.delete(of)
    else this.#ofTransaction.set(of, left)
    this.count++
  }

  judge(): void {
    const [torn] = this.#ofTransaction
    if (torn !== undefined)
      throw new Error(
        `transaction ${torn[0]} lacks ${torn[1]} records (${this.#ofTransaction.size} transactions are incomplete)`,
      )
    const missing = this.#seen.indexOf(0)
    if (missing >= 0) throw new Error(`input ${missing} has no output`)
  }
}
