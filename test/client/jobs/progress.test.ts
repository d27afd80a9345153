// The latest value that a running job reports reaches a waiting caller and a lookup, and no report fails a job.

import { expect } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import { Admin, KeyStore, type NaruError, Worker } from '../../../src/client/index.ts'
import { PYTHON } from '../../support/python.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { type JobStage, JobWorld, REQUIREMENTS, WORKER_KINDS } from './stage.ts'

const { afterAll, beforeAll, test } = suiteRequiring(...REQUIREMENTS)
const world = new JobWorld()
beforeAll(() => world.start())
afterAll(() => world.end())

const CALLER_KINDS = ['typescript', 'python blocking', 'python asyncio'] as const

/** Lets a job that starts with `report` take its next step. */
const release = (stage: JobStage, step: string): void => writeFileSync(join(stage.folder, step), '')

const PYTHON_CALLER = `
import asyncio, json, sys
from naru_client import *
kind, topic, id, progress_topic = sys.argv[1:]
def show(value, attempt):
    with open("seen", "a") as file:
        file.write(json.dumps([value, attempt]) + "\\n")
async def show_async(*args):
    show(*args)
store, on_progress = (AsyncKeyStore, show_async) if kind == "python asyncio" else (KeyStore, show)
options = {"on_progress": on_progress, "progress_topic": progress_topic or None, "wait_ms": 240_000}
result = store(f"{topic}-results").wait_for_result(topic, "run", id, **options)
print(json.dumps((asyncio.run(result) if kind == "python asyncio" else result).value))
`

interface Caller {
  /** The arguments of `onProgress` so far. */
  seen(): unknown[][]
  readonly ended: Promise<{ value: unknown; warnings: string }>
}

function startCaller(stage: JobStage, kind: string, keyFile: string, id: string, progressTopic?: string): Caller {
  const { topic, folder, brokers } = stage
  if (kind === 'typescript') {
    const [seen, warnings]: [unknown[][], string[]] = [[], []]
    const connection = { brokers: brokers.urls, key: readFileSync(keyFile, 'utf8') }
    const onWarning = ({ message }: NaruError): number => warnings.push(message)
    const ended = new KeyStore({ ...connection, topic: `${topic}-results`, onWarning })
      .waitForResult(
        { topic, queue: 'run', id },
        { waitMs: 240_000, progressTopic, onProgress: (...args) => seen.push(args) },
      )
      .then((result) => ({ value: result?.status === 'completed' && result.value, warnings: warnings.join('\n') }))
    return { seen: () => seen, ended }
  }
  writeFileSync(join(folder, 'seen'), '')
  const ended = $`${PYTHON} -c ${PYTHON_CALLER} ${kind} ${topic} ${id} ${progressTopic ?? ''}`
    .cwd(folder)
    .env({ ...process.env, NARU_SERVER: brokers.urls.join(), NARU_KEY_FILE: keyFile })
    .quiet()
    .then(({ stdout, stderr }) => ({ value: JSON.parse(stdout.toString()), warnings: stderr.toString() }))
  const lines = (): string[] => readFileSync(join(folder, 'seen'), 'utf8').split('\n').slice(0, -1)
  return { seen: () => lines().map((line) => JSON.parse(line)), ended }
}

async function prepare(stage: JobStage, settings: object = {}): Promise<string> {
  const { topic } = stage
  await stage.createQueue({ results: `${topic}-results`, progress: `${topic}-progress`, leaseMs: 300_000, ...settings })
  return stage.createKey(`handler:${topic}:run`)
}

test('a caller follows the latest value of every kind of worker, through a broker restart', async () => {
  const { promise: restarted, resolve: onRestart } = Promise.withResolvers<void>()
  let readyCount = 0
  const check = async (kind: (typeof WORKER_KINDS)[number], index: number): Promise<void> => {
    await using stage = world.createStage()
    const { topic } = stage
    const workerKey = await prepare(stage)
    const callerKind = CALLER_KINDS[index % CALLER_KINDS.length]
    const callerKey = await stage.createKey(`requester:${topic}:${topic}-results,${topic}-progress`)
    const caller = startCaller(stage, callerKind, callerKey, 'report', `${topic}-progress`)
    const untilSeen = (value: unknown) => stage.until(() => Bun.deepEquals(caller.seen().at(-1), [value, 1]))
    await stage.send(['report'])
    const startMs = Date.now()
    void stage.work(kind, 'jobs', workerKey)
    await untilSeen({ done: 1_000 })
    const { records } = await stage.brokers.call<{ records: unknown[] }>('GET', `/v1/topics/${topic}-progress/records`)
    expect(records.length, kind).toBeLessThanOrEqual(1 + (Date.now() - startMs) / 1_000)
    expect(await new Admin(stage.connection).findJob(topic, 'run', 'report')).toMatchObject({
      progress: { value: { done: 1_000 }, attempt: 1 },
    })
    if (++readyCount === WORKER_KINDS.length) onRestart(world.brokers.restart())
    await restarted
    release(stage, 'second')
    await untilSeen('almost done')
    release(stage, 'last')
    expect((await caller.ended).value, kind).toBe('did report')

    // A finished job has no progress.
    const late = startCaller(stage, callerKind, callerKey, 'report', `${topic}-progress`)
    await late.ended
    expect(late.seen(), callerKind).toEqual([])
  }
  await Promise.all(WORKER_KINDS.map(check))
})

test.each(['typescript', 'python blocking', 'naru work'] as const)(
  '%s completes jobs whose progress cannot be stored, and warns once',
  async (kind) => {
    await using stage = world.createStage()
    const key = await prepare(stage)
    for (const step of ['second', 'last']) release(stage, step)
    const exited = stage.work(kind, 'jobs', key)
    await stage.send(['oversized-1', 'oversized-2'])
    await stage.until(async () => (await stage.describeQueue()).completed === 2)
    await stage.brokers.call('PUT', stage.queuePath, { progress: null })
    await stage.send(['report-1', 'report-2'])
    await stage.until(async () => (await stage.describeQueue()).completed === 4)
    stage.stopWorkers()
    await exited
    expect(stage.errors.trimEnd().split('\n')).toEqual([
      expect.stringContaining('larger than 1024 bytes'),
      expect.stringContaining('no "progress" topic'),
    ])
  },
)

test.each(['typescript', 'python blocking'] as const)(
  '%s finds the progress topic, or warns and still gets the result',
  async (kind) => {
    await using stage = world.createStage()
    const { topic } = stage
    void stage.work('typescript', 'jobs', await prepare(stage))
    const describing = startCaller(stage, kind, await stage.createKey(`viewer:${topic}*`), 'report')
    await stage.send(['report'])
    await stage.until(() => describing.seen().length > 0)
    const failedBefore = await countRefusals()
    const narrow = startCaller(stage, kind, await stage.createKey(`requester:${topic}:${topic}-results`), 'report')
    await stage.until(async () => (await countRefusals()) > failedBefore)
    for (const step of ['second', 'last']) release(stage, step)
    expect(await describing.ended).toMatchObject({ value: 'did report' })
    expect(await narrow.ended).toMatchObject({ value: 'did report', warnings: expect.stringContaining('needs "read"') })
  },
)

/** Returns the number of requests that the brokers have answered with 403. */
async function countRefusals(): Promise<number> {
  const headers = { authorization: `Bearer ${world.brokers.adminKey}` }
  const texts = await Promise.all(
    world.brokers.urls.map(async (url) => (await fetch(`${url}/metrics`, { headers })).text()),
  )
  return [...texts.join().matchAll(/^naru_\w+\{.*"(?:403|not-allowed)".*\} (\d+)$/gm)].reduce(
    (sum, [, count]) => sum + Number(count),
    0,
  )
}

test('100 waits follow the progress of 100 jobs, which can still be cloned', async () => {
  await using stage = world.createStage()
  const { topic, connection } = stage
  await prepare(stage)
  const ids = Array.from({ length: 100 }, (_, n) => `job-${n}`)
  const seen = new Map(ids.map((id) => [id, Promise.withResolvers<void>()]))
  const results = new KeyStore({ ...connection, topic: `${topic}-results` })
  const waits = ids.map((id) =>
    results.waitForResult(
      { topic, queue: 'run', id },
      { waitMs: 240_000, onProgress: (value) => value === id && seen.get(id)!.resolve() },
    ),
  )
  await stage.send(ids)
  await using worker = new Worker<string>({ ...connection, topic, queue: 'run', concurrency: ids.length })
  void worker.run(async (job) => {
    const { report, value } = job
    report(structuredClone(job).value)
    await seen.get(value)!.promise
    return value
  })
  expect(await Promise.all(waits)).toMatchObject(ids.map((value) => ({ value })))
})

test('a wait rejects if onProgress throws', async () => {
  await using stage = world.createStage()
  const { topic, connection } = stage
  void stage.work('typescript', 'jobs', await prepare(stage))
  await stage.send(['report'])
  const onProgress = (): Promise<void> => Promise.reject(new Error('no display'))
  const results = new KeyStore({ ...connection, topic: `${topic}-results` })
  await expect(
    results.waitForResult({ topic, queue: 'run', id: 'report' }, { waitMs: 240_000, onProgress }),
  ).rejects.toThrow('no display')
})

test.each([...CALLER_KINDS])(
  'the wait of %s for a merged job returns the value of the run that has covered it',
  async (kind) => {
    await using stage = world.createStage()
    const { topic } = stage
    const workerKey = await prepare(stage, { order: 'key', merge: true, mergeKeepsLast: false })
    await stage.send(['first', 'second'], { key: 'k' })
    void stage.work('typescript', 'jobs', workerKey)
    const caller = startCaller(stage, kind, await stage.createKey(`viewer:${topic}*`), 'second')
    expect((await caller.ended).value).toBe('did first')
    expect(stage.calls('run')).toHaveLength(1)
  },
)
