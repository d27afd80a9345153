// Soak test of one queue on three brokers that are killed and paused. Many receivers hang, reject jobs, crash during
// requests and settle too late. In the end, every job must be acknowledged or dead-lettered exactly once, and no job
// may be delivered after its acknowledgement was confirmed. The queue deletes completed records, so the run also checks
// that it deletes none that are still needed.

import { pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'
import { killAndRestartBroker, pauseAndResumeBroker } from './broker-faults.ts'
import { JobLedger } from './job-ledger.ts'
import { UnreliableQueueReceiver } from './job-receiver.ts'
import { SeededRandom } from './seeded-random.ts'

export interface QueueSoakOptions {
  readonly jobs: number
  readonly seed: number
  readonly receivers?: number
  /** Longest interval between two faults. */
  readonly calmMsMax?: number
  readonly report?: (line: string) => void
}

export interface QueueSoakResult {
  readonly deliveries: number
  readonly dead: number
  readonly brokersKilled: number
  readonly brokersPaused: number
  readonly receiversKilled: number
  readonly seconds: number
}

interface QueueCounts {
  readonly backlog: number | null
  readonly ready: number
  readonly leased: number
  readonly waiting: number
}

const NODES = [1, 2, 3]
const PARTITIONS = 4
const TOPIC = 'jobs'
const QUEUE = `/v1/topics/${TOPIC}/queues/q`
const ATTEMPTS_MAX = 5
const BODY_RECORDS = 1_000
const IDLE_MS_MAX = 120_000
const COMPLETION_TIMEOUT_MS = 180_000

/** Runs the queue soak test. Throws at the first violation. */
export async function runQueueSoak(run: QueueSoakOptions): Promise<QueueSoakResult> {
  const { jobs, seed, receivers = 100, calmMsMax = 3_000, report = () => {} } = run
  const random = new SeededRandom(seed)
  const figures = { brokersKilled: 0, brokersPaused: 0, receiversKilled: 0 }
  const startedAt = performance.now()
  const ledger = new JobLedger(jobs, ATTEMPTS_MAX)
  let dead = 0
  await FailoverCluster.run(NODES.length, async (cluster) => {
    const settings = { attemptsMax: ATTEMPTS_MAX, backoffMs: [100, 500], deleteDone: true }
    await cluster.broker(1).setUp('PUT', `/v1/topics/${TOPIC}`, { partitions: PARTITIONS })
    // A request fails with a retryable error while the queue's coordinator moves.
    const insist = (method: string, path: string, body?: object): Promise<void> =>
      pollUntilTrue(Date.now() + COMPLETION_TIMEOUT_MS, () => cluster.broker(1).call(method, path, body).then(Boolean))
    await insist('PUT', QUEUE, settings)
    for (let from = 0; from < jobs; from += BODY_RECORDS) {
      const some = Array.from({ length: Math.min(BODY_RECORDS, jobs - from) }, (_, i) => ({ value: from + i }))
      await cluster.broker(1).call('POST', `/v1/topics/${TOPIC}/records`, { records: some })
    }
    const url = (): string => cluster.urlOf(random.pick(NODES))
    const begin = (): UnreliableQueueReceiver => new UnreliableQueueReceiver({ url, path: QUEUE, ledger, random })
    const all = Array.from({ length: receivers }, begin)
    const counts = async (): Promise<QueueCounts | null> => {
      const answer = await fetch(url() + QUEUE).catch(() => null)
      return answer?.status === 200 ? ((await answer.json()) as QueueCounts) : null
    }
    let progressAt = Date.now()
    for (let before = 0; ledger.doneCount < jobs * 0.98;) {
      await Bun.sleep(random.between(0, calmMsMax))
      const kind = random.next()
      const id = random.pick(NODES)
      if (kind < 0.3) {
        await killAndRestartBroker(cluster, id, random)
        figures.brokersKilled++
      } else if (kind < 0.45) {
        await pauseAndResumeBroker(cluster, id, random)
        figures.brokersPaused++
      } else {
        const i = random.between(0, receivers - 1)
        all[i].die()
        all[i] = begin()
        figures.receiversKilled++
      }
      ledger.judge()
      if (ledger.doneCount > before) progressAt = Date.now()
      before = ledger.doneCount
      if (Date.now() - progressAt > IDLE_MS_MAX) {
        throw new Error(`no job was completed for ${IDLE_MS_MAX} ms: ${JSON.stringify(await counts())}`)
      }
      report(`${ledger.doneCount} of ${jobs}, ${JSON.stringify(figures)}`)
    }
    await pollUntilTrue(Date.now() + COMPLETION_TIMEOUT_MS, async () => {
      ledger.judge()
      const now = await counts()
      return now !== null && now.backlog === 0 && now.ready + now.leased + now.waiting === 0
    })
    for (const receiver of all) receiver.die()
    const deaths = await waitForDeadJobs(url, (count) => count >= ledger.unfinished().length)
    dead = deaths.length
    ledger.finish(deaths)
    // Dead jobs are retained for redrive. Once they are purged, the topic must become empty.
    await insist('DELETE', `${QUEUE}/dead`)
    const isEmpty = async (): Promise<boolean> => (await countIn(url(), TOPIC)) === 0
    await pollUntilTrue(Date.now() + COMPLETION_TIMEOUT_MS, isEmpty).catch(async () => {
      const paths = [QUEUE, `/v1/topics/${TOPIC}`, `/v1/topics/${TOPIC}/records?limit=3`]
      const states = await Promise.all(paths.map((path) => cluster.broker(1).call('GET', path)))
      throw new Error(`the topic still has records: ${JSON.stringify(states)}`)
    })
  })
  const seconds = Math.round((performance.now() - startedAt) / 1_000)
  return { deliveries: ledger.deliveries, dead, ...figures, seconds }
}

interface Page {
  readonly records: readonly { readonly value: number }[]
  readonly cursor: string
}

/** Waits until `isAll` accepts the number of jobs in the dead-letter topic, and returns those jobs. */
async function waitForDeadJobs(url: () => string, isAll: (count: number) => boolean): Promise<number[]> {
  let dead: number[] = []
  await pollUntilTrue(Date.now() + COMPLETION_TIMEOUT_MS, async () => {
    dead = await fetchAllValues(url(), `${TOPIC}.q.dead`)
    return isAll(dead.length)
  })
  return dead
}

async function fetchAllValues(url: string, topic: string): Promise<number[]> {
  const values: number[] = []
  for (let cursor = ''; ;) {
    const answer = await fetch(`${url}/v1/topics/${topic}/records?limit=10000${cursor}`).catch(() => null)
    if (answer?.status !== 200) return values
    const page = (await answer.json()) as Page
    if (page.records.length === 0) return values
    for (const { value } of page.records) values.push(value)
    cursor = `&cursor=${page.cursor}`
  }
}

async function countIn(url: string, topic: string): Promise<number> {
  const answer = await fetch(`${url}/v1/topics/${topic}/records?limit=1`).catch(() => null)
  return answer?.status === 200 ? ((await answer.json()) as Page).records.length : Number.NaN
}
