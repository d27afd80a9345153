// Soak test of scheduled records that become due over several minutes, while three brokers are killed and paused and
// some records are cancelled. Every other record must be delivered exactly once and never early. Delivery delay is
// reported only for records that were due while the cluster was healthy.

import { pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'
import { killAndRestartBroker, pauseAndResumeBroker } from './broker-faults.ts'
import { SeededRandom } from './seeded-random.ts'

export interface ScheduleSoakOptions {
  readonly records: number
  /** Length of the period over which the records become due. */
  readonly spanMs: number
  readonly seed: number
  /** Longest interval between two faults. */
  readonly calmMsMax?: number
  readonly report?: (line: string) => void
}

export interface ScheduleSoakResult {
  readonly delivered: number
  readonly cancelled: number
  readonly brokersKilled: number
  readonly brokersPaused: number
  /** Number of records that were due while all brokers were healthy. The delay figures cover only these. */
  readonly calm: number
  readonly lateMsP99: number
  readonly lateMsMax: number
}

interface DeliveredRecord {
  readonly value: number
  readonly appendedAt: number
}

const NODES = [1, 2, 3]
const TOPIC = 'later'
const PATH = `/v1/topics/${TOPIC}`
const BODY_RECORDS = 1_000
/** Time allowed for scheduling the records before the first one is due. */
const SCHEDULING_LEAD_MS = 5_000
/** How long after a fault partitions may have no leader, which delays the records due in that period. */
const FAULT_RECOVERY_MS = 12_000
/** A record that is due this shortly before a fault may still be in flight when the fault occurs. */
const IN_FLIGHT_MARGIN_MS = 100
const COMPLETION_TIMEOUT_MS = 180_000

/** Runs the scheduled delivery soak test. Throws at the first violation. */
export async function runScheduleSoak(run: ScheduleSoakOptions): Promise<ScheduleSoakResult> {
  const { records, spanMs, seed, calmMsMax = 20_000, report = () => {} } = run
  const random = new SeededRandom(seed)
  const figures = { brokersKilled: 0, brokersPaused: 0 }
  const shocks: { readonly from: number; readonly to: number }[] = []
  const dueAt = new Map<number, number>()
  const cancelled = new Set<number>()
  /** The records whose cancellation has an unknown outcome, so that they may or may not be delivered. */
  const uncertain = new Set<number>()
  let delivered: readonly DeliveredRecord[] = []
  await FailoverCluster.run(NODES.length, async (cluster) => {
    const url = (): string => cluster.urlOf(random.pick(NODES))
    await cluster.broker(1).call('PUT', PATH, { partitions: 4 })
    const startAt = Date.now() + SCHEDULING_LEAD_MS
    for (let from = 0; from < records; from += BODY_RECORDS) {
      const some = Array.from({ length: Math.min(BODY_RECORDS, records - from) }, (_, i) => {
        const deliverAt = startAt + random.between(0, spanMs)
        dueAt.set(from + i, deliverAt)
        return { value: from + i, key: `k${(from + i) % 100}`, deliverAt, scheduleId: `s${from + i}` }
      })
      await scheduleRecords(url, some)
    }
    report(`scheduled ${records} records, due from ${startAt - Date.now()} ms from now`)
    while (Date.now() < startAt + spanMs) {
      await Bun.sleep(random.between(0, calmMsMax))
      const id = random.pick(NODES)
      const from = Date.now()
      if (random.next() < 0.6) {
        await killAndRestartBroker(cluster, id, random)
        figures.brokersKilled++
      } else {
        await pauseAndResumeBroker(cluster, id, random)
        figures.brokersPaused++
      }
      shocks.push({ from: from - IN_FLIGHT_MARGIN_MS, to: Date.now() + FAULT_RECOVERY_MS })
      for (let i = 0; i < 5; i++) {
        const one = random.between(0, records - 1)
        const answer = await fetch(`${url()}${PATH}/scheduled/s${one}`, { method: 'DELETE' }).catch(() => null)
        if (answer?.status === 200) cancelled.add(one)
        else if (answer === null || (await answer.json()).outcome === 'unknown') uncertain.add(one)
      }
      report(`${Math.round((Date.now() - startAt) / 1_000)} s, ${cancelled.size} cancelled, ${JSON.stringify(figures)}`)
    }
    await pollUntilTrue(Date.now() + COMPLETION_TIMEOUT_MS, async () => {
      const waiting = await fetch(`${url()}${PATH}/scheduled`).catch(() => null)
      return waiting?.status === 200 && ((await waiting.json()) as { scheduled: unknown[] }).scheduled.length === 0
    })
    await pollUntilTrue(Date.now() + COMPLETION_TIMEOUT_MS, async () => {
      delivered = await fetchDeliveredRecords(url())
      return new Set([...delivered.map(({ value }) => value), ...cancelled, ...uncertain]).size === records
    })
  })
  for (const one of uncertain) if (!delivered.some(({ value }) => value === one)) cancelled.add(one)
  const late = verifyDeliveries(delivered, dueAt, cancelled)
  const isCalm = (at: number): boolean => !shocks.some(({ from, to }) => at >= from && at <= to)
  const calm = late
    .filter(({ dueMs }) => isCalm(dueMs))
    .map(({ lateMs }) => lateMs)
    .toSorted((a, b) => a - b)
  return {
    delivered: delivered.length,
    cancelled: cancelled.size,
    ...figures,
    calm: calm.length,
    lateMsP99: calm[Math.floor(calm.length * 0.99)] ?? 0,
    lateMsMax: calm.at(-1) ?? 0,
  }
}

/**
 * Schedules the records, retrying until the broker accepts them. Schedule ids identify a retry, so a 409 means that an
 * earlier attempt was stored.
 */
async function scheduleRecords(url: () => string, records: readonly object[]): Promise<void> {
  const init = { method: 'POST', body: JSON.stringify({ records }), headers: { 'content-type': 'application/json' } }
  await pollUntilTrue(Date.now() + COMPLETION_TIMEOUT_MS, async () => {
    const answer = await fetch(`${url()}${PATH}/records`, init).catch(() => null)
    return answer?.status === 202 || answer?.status === 409
  })
}

function verifyDeliveries(
  delivered: readonly DeliveredRecord[],
  dueAt: ReadonlyMap<number, number>,
  cancelled: ReadonlySet<number>,
): { readonly dueMs: number; readonly lateMs: number }[] {
  const seen = new Set<number>()
  const late = delivered.map(({ value, appendedAt }) => {
    const dueMs = dueAt.get(value)!
    if (seen.has(value)) throw new Error(`record ${value} was delivered twice`)
    if (cancelled.has(value)) throw new Error(`record ${value} was delivered although it was cancelled`)
    if (appendedAt < dueMs) throw new Error(`record ${value} was due at ${dueMs}, but was delivered at ${appendedAt}`)
    seen.add(value)
    return { dueMs, lateMs: appendedAt - dueMs }
  })
  for (const value of dueAt.keys()) {
    if (!seen.has(value) && !cancelled.has(value)) throw new Error(`record ${value} was never delivered`)
  }
  return late
}

async function fetchDeliveredRecords(url: string): Promise<DeliveredRecord[]> {
  const all: DeliveredRecord[] = []
  for (let cursor = ''; ;) {
    const answer = await fetch(`${url}${PATH}/records?limit=10000${cursor}`).catch(() => null)
    if (answer?.status !== 200) return all
    const page = (await answer.json()) as { records: DeliveredRecord[]; cursor: string; caughtUp: boolean }
    all.push(...page.records)
    if (page.caughtUp) return all
    cursor = `&cursor=${page.cursor}`
  }
}
