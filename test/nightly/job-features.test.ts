// Checks merging and priority levels at their full size on three brokers, and all features of jobs together in one queue.
// NARU_SCALE multiplies the numbers of jobs.

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { join } from 'node:path'
import {
  Admin,
  type BatchResult,
  KeyStore,
  PostponeError,
  Producer,
  type RunningJob,
  Worker,
} from '../../src/client/index.ts'
import { PROFILES } from '../support/broker-host.ts'
import { pollUntilTrue, runCli } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'

const SCALE = Number(process.env.NARU_SCALE ?? 1)
const [MERGED_JOBS, KEYS, BACKLOG_JOBS] = [100_000 * SCALE, 1_000, 1_000_000 * SCALE]
const JOBS_PER_REQUEST = 5_000
const WORKERS = 6
const URGENT_JOBS = 100
const TIMEOUT_MS = 600_000

interface Job {
  readonly key: string
  readonly value: unknown
  readonly receipt: string
}

let cluster: ClusterProcesses

const brokerAt = (turn: number) => cluster.broker(1 + (turn % 3))

async function store(topic: string, count: number, recordOf: (i: number) => object): Promise<void> {
  for (let from = 0; from < count; from += JOBS_PER_REQUEST) {
    const records = Array.from({ length: JOBS_PER_REQUEST }, (_, i) => recordOf(from + i))
    await brokerAt(from).call('POST', `/v1/topics/${topic}/records`, records)
  }
}

async function work(turn: number, topic: string, limit: number): Promise<Job[]> {
  const queue = `/v1/topics/${topic}/queues/q`
  const { records } = await brokerAt(turn).call<{ records: Job[] }>('POST', `${queue}/receive?limit=${limit}&wait=1s`)
  await brokerAt(turn).call('POST', `${queue}/ack`, { receipts: records.map(({ receipt }) => receipt) })
  return records
}

describe('at full size', () => {
  beforeAll(async () => void (cluster = await ClusterProcesses.start(3)), TIMEOUT_MS)
  afterAll(() => cluster?.end())

  test.each([
    ['three partitions', 'plain', { partitions: 3 }, {}],
    ['three levels and results', 'levelled', { config: { priorities: 3 } }, { results: 'results' }],
  ])(
    `${MERGED_JOBS} stored jobs of ${KEYS} keys run ${KEYS} times in a topic with %s`,
    async (_, topic, layout, settings) => {
      await brokerAt(0).setUp('PUT', `/v1/topics/${topic}`, layout)
      await brokerAt(0).setUp('PUT', `/v1/topics/${topic}/queues/q`, {
        order: 'key',
        merge: true,
        mergeKeepsLast: false,
        ...settings,
      })
      await store(topic, MERGED_JOBS, (i) => ({
        key: `user-${i % KEYS}`,
        value: i,
        ...('config' in layout && { priority: 1 + (i % 3) }),
      }))
      const startMs = performance.now()
      const keys: string[] = []
      const workers = Array.from({ length: WORKERS }, (_, turn) =>
        pollUntilTrue(Date.now() + TIMEOUT_MS, async () => {
          for (let jobs; (jobs = await work(turn, topic, 10)).length > 0;) keys.push(...jobs.map(({ key }) => key))
          const { completed } = await brokerAt(turn).call<{ completed: number }>('GET', `/v1/topics/${topic}/queues/q`)
          return completed === MERGED_JOBS
        }),
      )
      await Promise.all(workers)
      console.log(`${topic}: ${keys.length} runs in ${Math.round(performance.now() - startMs)} ms`)
      expect([keys.length, new Set(keys).size]).toEqual([KEYS, KEYS])
    },
    TIMEOUT_MS,
  )

  test(
    `behind ${BACKLOG_JOBS} jobs, an urgent one is among the next two deliveries of a single worker`,
    async () => {
      await brokerAt(0).setUp('PUT', '/v1/topics/ranked', { config: { priorities: 3 } })
      await brokerAt(0).setUp('PUT', '/v1/topics/ranked/queues/q', {})
      await store('ranked', BACKLOG_JOBS, (value) => ({ value, priority: 2 + (value % 2) }))
      const places: number[] = []
      for (let turn = 0; turn < URGENT_JOBS; turn++) {
        for (let i = 0; i < turn % 5; i++) await work(0, 'ranked', 1)
        await brokerAt(turn).call('POST', '/v1/topics/ranked/records', [{ value: 'urgent', priority: 1 }])
        let place = 1
        while ((await work(0, 'ranked', 1))[0].value !== 'urgent') place++
        places.push(place)
      }
      console.log(
        'places of the urgent jobs:',
        Object.entries(Object.groupBy(places, String))
          .map(([place, all]) => `${place}: ${all!.length}`)
          .join(', '),
      )
      expect(Math.max(...places)).toBeLessThanOrEqual(2)
    },
    TIMEOUT_MS,
  )
})

/** `stuck` postpones itself, and `slow` reports progress, until the test releases them. */
type Task = 'ok' | 'fail' | 'stuck' | 'slow' | 'final'

const ADDRESS = { topic: 'all', queue: 'q' }
const OWN_ATTEMPTS = 2
const STEP_TIMEOUT_MS = 60_000

/** An application that uses every feature in one queue, and records what its handlers see. */
class Application {
  /** The results that each start of a final job has got, by batch. */
  readonly finals = new Map<string, { readonly at: number; readonly batch: readonly BatchResult[] }[]>()
  readonly runs: { readonly id: string; readonly task: Task; readonly attempt: number }[] = []
  readonly handledDeaths = new Set<string>()
  readonly released = new Set<Task>()
  refusesDeaths = false
  admin!: Admin
  #brokers: string[] = []
  #workers: { readonly worker: Worker<Task>; readonly running: Promise<void> }[] = []

  connect(cluster: ClusterProcesses): void {
    this.#brokers = [1, 2, 3].map((id) => cluster.urlOf(id))
    this.admin = new Admin({ brokers: this.#brokers })
  }

  startWorkers(): void {
    this.#workers = [0, 1].map(() => {
      const worker = new Worker<Task>({
        brokers: this.#brokers,
        ...ADDRESS,
        concurrency: 8,
        onFailed: () => {},
        onWarning: () => {},
        onDead: ({ headers }) => {
          if (this.refusesDeaths) throw new PostponeError(300)
          this.handledDeaths.add(headers!['job-id'])
        },
      })
      return { worker, running: worker.run((job) => this.#handle(job)) }
    })
  }

  async stopWorkers(): Promise<void> {
    const stopping = this.#workers
      .splice(0)
      .flatMap(({ worker, running }) => [worker.close({ timeoutMs: 2_000 }), running])
    await Promise.all(stopping)
  }

  /** Jobs that succeed share three keys, and all jobs are spread over the levels. */
  async send(id: string, tasks: readonly Task[], deadlineMs = TIMEOUT_MS): Promise<void> {
    await using producer = new Producer<Task>({ brokers: this.#brokers, onWarning: () => {} })
    const jobs = tasks.map((value, i) => ({
      value,
      key: { ok: `user-${i % 3}`, slow: id }[value as string] ?? `${id}.${i}`,
      priority: 1 + (Math.floor(i / 2) % 3),
      ...(value === 'fail' && { attemptsMax: OWN_ATTEMPTS, backoffMs: [50] }),
    }))
    await producer.sendBatchWithFinal({
      ...ADDRESS,
      id,
      jobs,
      final: { value: 'final' },
      deadlineMs,
      acceptFailures: true,
    })
  }

  waitForResult(id: string, onProgress: () => void): Promise<unknown> {
    const results = new KeyStore({ brokers: this.#brokers, topic: 'results' })
    return results.waitForResult({ ...ADDRESS, id }, { waitMs: STEP_TIMEOUT_MS, onProgress })
  }

  async #handle({ value: task, headers, attempt, batch, report }: RunningJob<Task>): Promise<string> {
    const id = headers!['job-id']
    this.runs.push({ id, task, attempt })
    if (batch !== undefined) this.finals.getOrInsert(id, []).push({ at: Date.now(), batch })
    if (task === 'stuck' && !this.released.has(task)) throw new PostponeError(300)
    do {
      report(Date.now())
      await Bun.sleep(50)
    } while (task === 'slow' && !this.released.has(task))
    if (task === 'fail') throw new Error('failed')
    return 'done'
  }
}

test(
  'final jobs and onDead keep their rules beside all other features, through a failover, a cancellation, a purge and a restore',
  async () => {
    await using cleanup = new AsyncDisposableStack()
    const startCluster = async (): Promise<ClusterProcesses> =>
      cleanup.adopt(await ClusterProcesses.startUnder(PROFILES.cloud, 3), (started) => started.end())
    const until = (isTrue: () => boolean | Promise<boolean>) => pollUntilTrue(Date.now() + STEP_TIMEOUT_MS, isTrue)
    const { topic, queue } = ADDRESS
    const app = new Application()
    const hasRun = (id: string): boolean => app.runs.some((run) => run.id === id)
    const mixed = Array.from({ length: 12 }, (_, i): Task => (i % 6 === 5 ? 'fail' : 'ok'))
    const batches = new Map<string, readonly Task[]>()
    const send = (id: string, extra: Task[], deadlineMs?: number): Promise<void> =>
      app.send(id, batches.getOrInsert(id, [...extra, ...mixed]), deadlineMs)
    const source = await startCluster()
    app.connect(source)
    await app.admin.createTopic(topic, { config: { priorities: 3 } })
    const settings = { results: 'results', progress: 'progress', attemptsMax: 20, backoffMs: [100], leaseMs: 3_000 }
    await app.admin.putQueue(topic, queue, { order: 'key', merge: true, mergeKeepsLast: false, ...settings })
    cleanup.defer(() => app.stopWorkers())

    // The caller of a duplicate follows the run that covers it.
    await send('followed', ['slow', 'slow'])
    app.startWorkers()
    const followed = await app.waitForResult('followed.1', () => app.released.add('slow'))
    expect(followed).toMatchObject({ status: 'completed', value: 'done', mergedInto: 'followed.0' })

    // The queue's coordinator is killed while batches are open.
    const failedOver = ['a', 'b', 'c'].map((name) => `failover-${name}`)
    await Promise.all(failedOver.map((id) => send(id, [])))
    const coordinator = await findCoordinator(source)
    await source.kill(coordinator)
    await until(() => [...failedOver, 'followed'].every((id) => app.finals.has(id)))
    await source.startBroker(coordinator)

    const [sentAt, deadlineMs] = [Date.now(), 4_000]
    await Promise.all([send('cancelled', ['stuck']), send('overdue', ['stuck'], deadlineMs), send('purged', ['stuck'])])
    await until(() => hasRun('cancelled.0'))
    await app.admin.cancelJob(topic, queue, 'cancelled.0')
    await until(() => app.finals.has('cancelled') && app.finals.has('overdue'))
    expect(app.finals.get('overdue')![0].at).toBeGreaterThanOrEqual(sentAt + deadlineMs)
    const { warnings } = await app.admin.purgeQueue(topic, queue)
    expect(warnings).toContainEqual(expect.stringContaining('final jobs of batches'))

    // The backup has an open batch, and deaths that are not handled yet.
    app.refusesDeaths = true
    await send('restored', ['stuck'])
    await until(async () => (await app.admin.getQueue(topic, queue)).dead === 2)
    const location = join(source.folder, 'backup')
    const [backup, target] = await Promise.all([
      runCli(['backup', 'create', location, '--server', source.urlOf(1)]),
      startCluster(),
    ])
    expect(backup.code, backup.err).toBe(0)
    await app.stopWorkers()
    cleanup.defer(() => app.stopWorkers())
    const restore = await runCli(['backup', 'restore', location, '--server', target.urlOf(1)])
    expect(restore.code, restore.err).toBe(0)
    expect(app.finals.has('restored')).toBe(false)
    app.connect(target)
    app.released.add('stuck')
    app.refusesDeaths = false
    app.startWorkers()
    await until(() => app.finals.has('restored'))

    // Before its deadline, a final job starts only with a result for every job, and it always starts unless it is purged.
    expect(new Set(app.finals.keys())).toEqual(new Set(batches.keys()).difference(new Set(['purged'])))
    for (const [id, starts] of app.finals)
      for (const { batch } of starts)
        for (const [i, task] of batches.get(id)!.entries()) {
          const isCancelled = id === 'cancelled' && task === 'stuck'
          const ended = task === 'fail' || isCancelled ? { status: 'failed' } : { status: 'completed', value: 'done' }
          const isMissing = id === 'overdue' && (task === 'stuck' || batch[i].status === 'missing')
          expect(batch[i]).toMatchObject({ id: `${id}.${i}`, ...(isMissing ? { status: 'missing' } : ended) })
        }
    // The handler runs for each dead-letter copy, and for no other job.
    const path = `/v1/topics/${topic}.${queue}.dead/records?limit=1000`
    const { records } = await target
      .broker(1)
      .call<{ records: { value: Task; headers: Record<string, string> }[] }>('GET', path)
    const copies = new Set(records.map(({ headers }) => headers['job-id']))
    expect([...copies]).toContainValues(['failover-a.5', 'restored.6', 'restored.12'])
    expect(new Set(records.map(({ value }) => value))).toEqual(new Set(['fail']))
    await until(() => app.handledDeaths.isSupersetOf(copies))
    expect(app.handledDeaths).toEqual(copies)
    const runsOf = (task: Task) => app.runs.filter((run) => run.task === task)
    expect(Math.max(...runsOf('fail').map(({ attempt }) => attempt))).toBe(OWN_ATTEMPTS)
    expect(runsOf('ok').length).toBeLessThan([...batches.values()].flat().filter((task) => task === 'ok').length)
  },
  TIMEOUT_MS,
)

/** A broker names the coordinator of a queue unless it is that coordinator. */
async function findCoordinator(brokers: ClusterProcesses): Promise<number> {
  const response = await fetch(`${brokers.urlOf(1)}/v1/topics/${ADDRESS.topic}/queues/${ADDRESS.queue}`)
  const leader = response.headers.get('naru-leader')
  return leader === null ? 1 : brokers.up.find((id) => brokers.urlOf(id) === leader)!
}
