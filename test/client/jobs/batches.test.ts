// Before its deadline, a final job starts only if every job of its batch has a result. It always starts after that.

import { expect } from 'bun:test'
import { readFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { $ } from 'bun'
import { Admin, Producer } from '../../../src/client/index.ts'
import { partitionOfPriority } from '../../../src/core/foundation/base/index.ts'
import { binaryPath } from '../../support/broker-process.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { PYTHON } from '../../support/python.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { ShellRun } from '../../support/shell.ts'
import { type JobStage, JobWorld, type LoggedCall, REQUIREMENTS, WORKER_KINDS, type WorkerKind } from './stage.ts'

const { afterAll, beforeAll, test } = suiteRequiring(...REQUIREMENTS)
const world = new JobWorld()
beforeAll(() => world.start())
afterAll(() => world.end())

const PRODUCER_KINDS = ['typescript', 'python blocking', 'naru work'] as const

interface Batch {
  readonly jobs: readonly string[]
  readonly final: string
  readonly id?: string
  readonly finalTopic?: string
  readonly deadlineMs?: number
  readonly results?: string
  readonly key?: string
  readonly priority?: number | undefined
}

const PYTHON_PRODUCER = `
import asyncio, json, sys
from naru_client import *
kind, topic, batch = sys.argv[1], sys.argv[2], json.loads(sys.argv[3])
names = {"id": "id", "finalTopic": "final_topic", "deadlineMs": "deadline_ms", "results": "results"}
options = {names[name]: value for name, value in batch.items() if name in names}
jobs = (ProducerRecord(value, key=batch.get("key"), priority=batch.get("priority")) for value in batch["jobs"])
producer = AsyncProducer() if kind == "python asyncio" else Producer()
sent = producer.send_batch_with_final(topic, "run", jobs, ProducerRecord(batch["final"]), accept_failures=True, **options)
sent = asyncio.run(sent) if kind == "python asyncio" else sent
print(sent.id + " duplicate" * sent.duplicate)
`

/** Sends a batch with the producer that belongs to a kind of worker, and returns its id, with a mark if it is a duplicate. */
async function sendBatch(stage: JobStage, kind: WorkerKind, keyFile: string, batch: Batch): Promise<string> {
  const { jobs, final, id, finalTopic, deadlineMs, results, key, priority } = batch
  const { topic, brokers } = stage
  if (kind === 'typescript') {
    await using producer = new Producer({ brokers: brokers.urls, key: readFileSync(keyFile, 'utf8') })
    const records = {
      jobs: jobs.map((value) => ({ value, key, priority })),
      final: { value: final, topic: finalTopic },
    }
    const sent = await producer.sendBatchWithFinal({
      topic,
      queue: 'run',
      ...records,
      id,
      deadlineMs,
      results,
      acceptFailures: true,
    })
    return sent.id + (sent.duplicate ? ' duplicate' : '')
  }
  if (kind === 'naru work') {
    const options = {
      'batch-id': id,
      'final-topic': finalTopic,
      deadline: deadlineMs && `${deadlineMs}ms`,
      results,
      priority: priority?.toString(),
    }
    const flags = Object.entries(options).flatMap(([name, value]) => (value ? [`--${name}`, value] : []))
    const lines = jobs.map((value) => `${JSON.stringify({ value, key })}\n`).join('')
    const args = [
      '--format',
      'record',
      '--queue',
      'run',
      '--final',
      JSON.stringify({ value: final }),
      '--json',
      '--accept-failures',
    ]
    const { code, out, err } = await stage.cli(['produce', topic, ...args, ...flags], lines, keyFile)
    if (code !== 0) throw new Error(err)
    const sent = JSON.parse(out) as { batch: string; duplicate: boolean }
    return sent.batch + (sent.duplicate ? ' duplicate' : '')
  }
  const { exitCode, stdout, stderr } =
    await $`${PYTHON} -c ${PYTHON_PRODUCER} ${kind} ${topic} ${JSON.stringify(batch)}`
      .env({ ...process.env, NARU_SERVER: brokers.urls.join(), NARU_KEY_FILE: keyFile })
      .quiet()
      .nothrow()
  if (exitCode !== 0) throw new Error(stderr.toString())
  return stdout.toString().trim()
}

/** Creates the queue, and returns a key that can send and run its batches. */
async function prepare(stage: JobStage, settings: object = {}): Promise<string> {
  const { topic } = stage
  await stage.createQueue({ results: `${topic}-results`, ...settings })
  return stage.createKey(`handler:${topic},${topic}-final:run`, `requester:${topic},${topic}-final:${topic}-results`)
}

const finalsOf = (stage: JobStage): LoggedCall[] => stage.calls('run').filter(({ batch }) => batch !== undefined)

test('every kind of worker runs a final job after its batch, through crashes and a broker restart', async () => {
  const { promise: restarted, resolve: onRestart } = Promise.withResolvers<void>()
  let readyCount = 0
  const check = async (kind: WorkerKind, index: number): Promise<void> => {
    await using stage = world.createStage()
    await stage.brokers.call('PUT', `/v1/topics/${stage.topic}`, { config: { priorities: 3 } })
    const key = await prepare(stage, { attemptsMax: 10, order: 'key' })
    const jobs = [
      'ok-1',
      'cancelled',
      'ok-crashes-once',
      'throw',
      'fatal',
      ...Array.from({ length: 15 }, (_, n) => `ok-${n + 2}`),
    ]
    const sender = WORKER_KINDS[(index + 1) % WORKER_KINDS.length]
    const batch = { jobs, final: 'final-crashes-once', id: 'a/b', key: 'k' }
    const id = await sendBatch(stage, sender, key, batch)
    await sendBatch(stage, sender, key, batch)
    await stage.brokers.call('POST', `${stage.queuePath}/cancel`, { id: `${id}.1` })
    void stage.work(kind, 'jobs', key)
    await stage.until(() => stage.calls('run').length > 0)
    if (++readyCount === WORKER_KINDS.length) onRestart(world.brokers.restart())
    await restarted
    await stage.until(async () => (await stage.describeQueue()).completed === jobs.length - 2)

    const expected = jobs.map((value, at) => ({
      id: `${id}.${at}`,
      ...(value.startsWith('ok') ? { status: 'completed', value: `did ${value}` } : { status: 'failed' }),
      ...(['cancelled', 'fatal'].includes(value) && { reason: value }),
    }))
    expect(finalsOf(stage).length, kind).toBeGreaterThanOrEqual(2)
    for (const final of finalsOf(stage))
      expect(final, kind).toMatchObject({ batch: expected, headers: { 'job-id': id } })
    const { records } = await stage.brokers.call<{ records: unknown[] }>('GET', `/v1/topics/${stage.topic}/records`)
    expect(records, sender).toHaveLength(jobs.length + 1)
  }
  await Promise.all(WORKER_KINDS.map(check))
})

test.each(['typescript', 'python asyncio'] as const)(
  '%s waits for an earlier job, and ends a purged batch at its deadline',
  async (kind) => {
    await using stage = world.createStage()
    const [finalTopic, finalQueue] = [`${stage.topic}-final`, `/v1/topics/${stage.topic}-final/queues/run`]
    await stage.brokers.call('PUT', `/v1/topics/${stage.topic}`, { partitions: 1 })
    const key = await prepare(stage)
    await stage.createQueue({ attemptsMax: 1, leaseMs: 300_000 }, finalQueue)
    await sendBatch(stage, kind, key, { jobs: ['a', 'b'], final: 'patient', finalTopic })
    await sendBatch(stage, kind, key, { jobs: ['c', 'd'], final: 'overdue', finalTopic, deadlineMs: 2_000 })
    await sendBatch(stage, kind, key, { jobs: [], final: 'empty', finalTopic })
    await stage.send(['invalid'], { headers: { 'naru-job-after': '{"deadlineMs":1}' } }, finalTopic)
    await stage.send(['own header'], { headers: { 'naru-job-after': '{"job":"results"}' } }, finalTopic)
    const { records } = await stage.brokers.call<{ records: { receipt: string }[] }>(
      'POST',
      `${stage.queuePath}/receive?limit=4&lease=5m&wait=60s`,
    )
    await stage.brokers.call('POST', `${stage.queuePath}/ack`, { receipts: [records[1].receipt, records[3].receipt] })
    await new Admin(stage.connection).purgeQueue(stage.topic, 'run')
    void stage.work(kind, 'jobs', key, finalTopic)
    await stage.until(async () => {
      const { completed, dead, waiting } = await stage.describeQueue(finalQueue)
      return completed === 3 && dead === 1 && waiting === 1
    })
    expect(stage.calls('run').toSorted((a, b) => a.value.localeCompare(b.value))).toMatchObject([
      { value: 'empty', batch: [] },
      { value: 'overdue', attempt: 1, batch: [{ status: 'missing' }, { status: 'completed' }] },
      { value: 'own header' },
    ])
  },
)

test.each(['typescript', 'python blocking'] as const)(
  '%s gives merged jobs their value, and needs to read results',
  async (kind) => {
    await using stage = world.createStage()
    const { topic } = stage
    const key = await prepare(stage, {
      order: 'key',
      merge: true,
      mergeKeepsLast: false,
      attemptsMax: 1,
      leaseMs: 300_000,
    })
    await sendBatch(stage, kind, key, { jobs: ['first', 'second'], final: 'final', key: 'k' })
    const exited = stage.work(
      kind,
      'jobs,dead',
      await stage.createKey(`worker:${topic}:run`, `consumer:${topic}.run.dead:${topic}.run`),
    )
    await stage.until(() => stage.calls('dead').length > 0)
    expect(stage.calls('dead')).toMatchObject([
      { value: 'final', reason: expect.stringContaining('results of the batch cannot be read') },
    ])
    stage.stopWorkers()
    await exited
    await new Admin(stage.connection).redrive(topic, 'run')
    void stage.work(kind, 'jobs', key)
    await stage.until(() => finalsOf(stage).length > 0)
    expect(finalsOf(stage)).toMatchObject([{ batch: [{ value: 'did first' }, { value: 'did first' }] }])
  },
)

test.each([...PRODUCER_KINDS])('the producer for %s stores nothing of a batch that could not end', async (kind) => {
  await using stage = world.createStage()
  const { topic } = stage
  const results = `${topic}-results`
  const key = await prepare(stage)
  const requester = await stage.createKey(`requester:${topic}:${results}`)
  const batch = { jobs: ['a'], final: 'final' }
  const failureOf = (keyFile: string, change: Partial<Batch>): Promise<string> =>
    sendBatch(stage, kind, keyFile, { ...batch, ...change }).catch(String)
  expect(await failureOf(key, { deadlineMs: 7 * 86_400_000 })).toContain(
    `must be shorter than the retention of its results in "${results}"`,
  )
  expect(await failureOf(key, { jobs: Array.from({ length: 1_001 }, String) })).toContain('1000 jobs')
  expect(await failureOf(key, { id: 'a b' })).toContain('visible ASCII')
  expect(await failureOf(requester, {})).toContain('cannot look up the results topic')
  await stage.createQueue({ results: null })
  expect(await failureOf(key, {})).toContain('stores none')
  expect(await stage.describeQueue()).toMatchObject({ backlog: 0, ready: 0 })
  await stage.brokers.call('PATCH', `/v1/topics/${results}`, { config: { retentionMs: -1 } })
  await sendBatch(stage, kind, requester, {
    ...batch,
    results,
    jobs: Array.from({ length: 1_000 }, String),
    deadlineMs: 30 * 86_400_000,
  })
  await stage.until(async () => (await stage.describeQueue()).backlog === 1_001)
  await sendBatch(stage, kind, requester, { ...batch, results, id: 'used' })
  expect(await failureOf(requester, { results, id: 'used', jobs: ['b'] })).toContain('already sent with other jobs')
})

test.each([...PRODUCER_KINDS])('the producer for %s gives a final job to a push queue that holds it', async (kind) => {
  await using stage = world.createStage()
  const key = await prepare(stage)
  // A paused queue sends no request.
  await stage.brokers.call('POST', `${stage.queuePath}/pause`)
  await stage.createQueue({ push: { url: 'https://jobs.invalid/' } })
  const batch = { jobs: ['a'], final: 'final' }
  await sendBatch(stage, kind, key, batch)
  expect(await stage.describeQueue()).toMatchObject({ holdsFinalJobs: true })
})

test.each([...PRODUCER_KINDS])('the producer for %s tells a repeat from other jobs with the same id', async (kind) => {
  await using stage = world.createStage()
  const { topic, brokers, queuePath } = stage
  const results = `${topic}-results`
  const key = await prepare(stage)
  // An idempotency key belongs to its API key, so the broker treats the others as it does a repeat after a day.
  const reader = await stage.createKey(`requester:${topic}:${results}`, `reader:${topic}`)
  const requester = await stage.createKey(`requester:${topic}:${results}`)
  const send = (keyFile: string, id: string, change: Partial<Batch> = {}): Promise<string> =>
    sendBatch(stage, kind, keyFile, { jobs: ['a', 'b'], final: 'final', id, results, ...change }).catch(String)
  const endings = {
    waiting: async () => {},
    cancelled: () =>
      Promise.all([0, 1].map((n) => brokers.call('POST', `${queuePath}/cancel`, { id: `cancelled.${n}` }))),
    purged: () => new Admin(stage.connection).purgeQueue(topic, 'run'),
  }
  for (const [id, end] of Object.entries(endings)) {
    expect(await send(key, id)).toBe(id)
    await end()
    expect(await send(key, id)).toBe(`${id} duplicate`)
    expect(await send(key, id, { jobs: ['a', 'c'] })).toContain('already sent with other jobs')
  }
  expect(await send(reader, 'cancelled')).toBe('cancelled duplicate')
  for (const change of [{ jobs: ['a', 'c'] }, { jobs: ['a'] }, { final: 'other' }])
    expect(await send(reader, 'cancelled', change)).toContain('already sent with other jobs')
  expect(await send(requester, 'cancelled')).toContain('can no longer be compared')
  const { records } = await brokers.call<{ records: unknown[] }>('GET', `/v1/topics/${topic}/records`)
  expect(records).toHaveLength(9)
})

test('a final job cannot have a key, and the other jobs cannot have ids', async () => {
  await using producer = new Producer({ brokers: world.brokers.urls })
  const batch = { topic: 't', queue: 'q', jobs: [{ value: 1 }], final: { value: 2 } }
  await expect(producer.sendBatchWithFinal({ ...batch, final: { key: 'k', value: 2 } })).rejects.toThrow(
    'cannot have a key',
  )
  const jobs = [{ value: 1, headers: { 'job-id': 'a' } }]
  await expect(producer.sendBatchWithFinal({ ...batch, jobs })).rejects.toThrow('cannot have the header job-id')
})

test("the guide's examples for Python and the command line combine their results", async () => {
  await using stage = world.createStage()
  const { topic } = stage
  const queuePath = `/v1/topics/${topic}/queues/${topic}`
  await stage.brokers.call('PUT', `/v1/queues/${topic}`, {})
  const keyFile = await stage.createKey(`worker:${topic}:${topic}`, `requester:${topic}:${topic}.results`)
  const environment = {
    ...process.env,
    PATH: `${dirname(binaryPath())}:${process.env['PATH']}`,
    NARU_SERVER: stage.brokers.urls.join(),
    NARU_KEY_FILE: keyFile,
  }
  const exampleOf = (name: string): string =>
    readDocExample(name)
      .replaceAll('"pages"', `"${topic}"`)
      .replaceAll(/(?<=add |work )pages/g, topic)
  expect(await $`${PYTHON} -c ${exampleOf('batch-python')}`.env(environment).text()).toBe('[3, 2]\n')
  const shell = new ShellRun(exampleOf('batch-cli'), stage.folder, environment)
  await stage.until(async () => (await stage.describeQueue(queuePath)).completed === 6)
  expect((await shell.end()).out).toEndWith('[3,2]\n')
})

test.each([...PRODUCER_KINDS])('the producer for %s puts a final job before its batch, at its level', async (kind) => {
  await using stage = world.createStage()
  await stage.brokers.call('PUT', `/v1/topics/${stage.topic}`, { config: { priorities: 3 } })
  const key = await prepare(stage)
  for (const priority of [undefined, 1, 3]) {
    await sendBatch(stage, kind, key, { jobs: ['a', 'b'], final: 'final', priority })
    const path = `/v1/topics/${stage.topic}/partitions/${partitionOfPriority(3, priority)}/records`
    const { records } = await stage.brokers.call<{ records: object[] }>('GET', path)
    expect(records).toMatchObject(['final', 'a', 'b'].map((value) => ({ value })))
  }
})

test.each(['typescript', 'python blocking'] as const)(
  '%s lets a final job that is redriven after its deadline wait for its batch again',
  async (kind) => {
    await using stage = world.createStage()
    const { topic, brokers, queuePath } = stage
    const deadlineMs = 4_000
    const key = await prepare(stage, { leaseMs: 300_000 })
    const id = await sendBatch(stage, kind, key, { jobs: ['a'], final: 'final', deadlineMs })
    const receive = async (limit: number): Promise<string[]> => {
      const path = `${queuePath}/receive?limit=${limit}&wait=60s`
      return (await brokers.call<{ records: { receipt: string }[] }>('POST', path)).records.map((job) => job.receipt)
    }
    for (let i = 0; i < 2; i++)
      await brokers.call('POST', `${queuePath}/nack`, { receipts: await receive(1), dead: true })
    void stage.work(kind, 'jobs', key)
    await Bun.sleep(deadlineMs)
    await new Admin(stage.connection).redrive(topic, 'run')
    await stage.until(() => finalsOf(stage).length > 0)
    expect(finalsOf(stage)).toMatchObject([{ batch: [{ id: `${id}.0`, status: 'completed' }] }])
  },
)
