// The handler for dead jobs runs at least once for each dead-letter copy of its queue, and for no other job.

import { expect } from 'bun:test'
import type { Topic } from '../../../openapi/client/index.ts'
import { Admin, type Job, type NaruError, NonRetryableError, Worker } from '../../../src/client/index.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { type JobStage, JobWorld, REQUIREMENTS, WORKER_KINDS } from './stage.ts'

const { afterAll, beforeAll, test } = suiteRequiring(...REQUIREMENTS)
const world = new JobWorld()
beforeAll(() => world.start())
afterAll(() => world.end())

const handlerQueueOf = ({ topic }: JobStage, deadLetter = `${topic}.run.dead`): string =>
  `/v1/topics/${deadLetter}/queues/${topic}.run`

const exists = (stage: JobStage, path: string): Promise<boolean> => stage.describeQueue(path).then(Boolean)

function grantsOfGuide({ topic }: JobStage): string[] {
  const command = readDocExample('on-dead-key').replaceAll('imports', topic)
  return [...command.matchAll(/--grant (\S+)/g)].map(([, grant]) => grant)
}

/** Marks the next job of a queue as dead, and waits for its copy. */
async function killNextJob(stage: JobStage, path = stage.queuePath): Promise<void> {
  const { records } = await stage.brokers.call<{ records: { receipt: string }[] }>(
    'POST',
    `${path}/receive?limit=1&wait=60s&lease=5m`,
  )
  await stage.brokers.call('POST', `${path}/nack`, { receipts: [records[0].receipt], dead: true, reason: 'by hand' })
  const { deadLetter } = await stage.describeQueue(path)
  await stage.until(async () => {
    const copies = await stage.brokers.call<{ records: unknown[] }>('GET', `/v1/topics/${deadLetter}/records`)
    return copies.records.length > 0
  })
}

test('every kind of worker handles each dead job through crashes and a broker restart, and no other job', async () => {
  const dying = ['throw-1', 'fatal-1', 'crash-1', 'fatal-dead-crashes']
  const { promise: restarted, resolve: onRestart } = Promise.withResolvers<void>()
  let readyCount = 0
  const check = async (kind: (typeof WORKER_KINDS)[number]): Promise<void> => {
    await using stage = world.createStage()
    const { topic } = stage
    await stage.createQueue({ attemptsMax: 10 })
    await stage.send(['cancelled', 'ok-1'])
    await stage.brokers.call('POST', `${stage.queuePath}/cancel`, { id: 'cancelled' })
    // The first job can die as soon as the worker starts.
    await stage.send(['fatal-first'])
    const exited = stage.work(kind, 'jobs,dead', await stage.createKey(...grantsOfGuide(stage)))
    await stage.until(async () => (await stage.describeQueue(handlerQueueOf(stage))).completed === 1)
    await stage.brokers.call('PUT', handlerQueueOf(stage), { leaseMs: 2_000 })
    stage.stopWorkers('SIGKILL')
    await stage.send(dying, { attemptsMax: 2, backoffMs: [10] })
    if (++readyCount === WORKER_KINDS.length) onRestart(world.brokers.restart())
    await restarted
    const untilHandled = (count: number): Promise<void> =>
      stage.until(async () => {
        const [jobs, deaths] = [await stage.describeQueue(), await stage.describeQueue(handlerQueueOf(stage))]
        return jobs.dead === count && deaths.completed === count
      })
    await untilHandled(dying.length + 1)
    // This job follows the crashes, which could end the worker before it has reported the handler's failure.
    await stage.send(['fatal-dead-throws'])
    await untilHandled(dying.length + 2)
    stage.stopWorkers()
    expect(await exited, stage.errors).toBe(0)

    const dead = await new Admin(stage.connection).listQueueRecords(topic, 'run')
    const calls = stage.calls('dead')
    expect(new Set(calls.map(({ value }) => value)), kind).toEqual(
      new Set([...dying, 'fatal-first', 'fatal-dead-throws']),
    )
    for (const { value, partition, offset, attempts: attempt, reason } of dead)
      expect(
        calls.find((call) => call.value === value),
        kind,
      ).toMatchObject({
        key: value,
        headers: { 'job-id': value },
        topic,
        queue: 'run',
        partition,
        offset,
        attempt,
        reason,
      })
    expect(stage.errors, kind).toContain('the clean-up has failed')
    const { config } = await stage.brokers.call<Topic>('GET', `/v1/topics/${topic}.run.dead`)
    expect(config.keep?.value).toBe('both')
    // A restart of the worker has kept the setting.
    expect(await stage.describeQueue(handlerQueueOf(stage))).toMatchObject({ leaseMs: 2_000, deadLetter: null })
  }
  await Promise.all(WORKER_KINDS.map(check))
})

test.each([...WORKER_KINDS])(
  '%s skips earlier deaths and those of other queues, and serves a push queue',
  async (kind) => {
    await using stage = world.createStage()
    using endpoint = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response('', { status: 500 }) })
    const [deadLetter, other] = [`${stage.topic}-shared`, `${stage.topic}-other`]
    await stage.createQueue({ deadLetter })
    await stage.createQueue({ deadLetter }, `/v1/topics/${other}/queues/run`)
    await stage.send(['earlier'])
    await killNextJob(stage)
    await stage.createQueue({ attemptsMax: 1, push: { url: endpoint.url.href } })
    const key = await stage.createKey(`worker:${stage.topic}:run`, `consumer:${deadLetter}:${stage.topic}.run`)
    const exited = stage.work(kind, 'dead', key)
    await stage.until(() => exists(stage, handlerQueueOf(stage, deadLetter)))
    await stage.send(['foreign'], {}, other)
    await killNextJob(stage, `/v1/topics/${other}/queues/run`)
    await stage.send(['pushed'])
    await stage.until(async () => (await stage.describeQueue(handlerQueueOf(stage, deadLetter))).completed === 2)
    stage.stopWorkers()
    expect(await exited).toBe(0)
    expect(stage.calls('dead').map(({ value }) => value)).toEqual(['pushed'])
    expect(stage.errors).not.toContain('--config keep=')
  },
)

test.each(['typescript', 'python blocking'] as const)('%s runs no job if it cannot handle dead jobs', async (kind) => {
  await using stage = world.createStage()
  const { topic } = stage
  await stage.createQueue()
  await stage.send(['fatal'])
  expect(await stage.work(kind, 'jobs,dead', await stage.createKey(`worker:${topic}:run`))).toBe(1)
  expect(stage.errors).toContain(`--grant ${grantsOfGuide(stage)[1]}`)
  expect(await stage.work(kind, 'jobs,dead', await stage.createKey(`handler:${topic}:run`))).toBe(1)
  expect(stage.errors).toContain('may not read its dead-letter topic')
  await stage.createQueue({ deadLetter: null })
  expect(await stage.work(kind, 'jobs,dead', await stage.createKey(...grantsOfGuide(stage)))).toBe(1)
  expect(stage.errors).toContain('has no dead-letter topic')
  expect(stage.calls('run')).toEqual([])
})

test.each(['typescript', 'python blocking'] as const)("%s changes nothing after the guide's manifest", async (kind) => {
  await using stage = world.createStage()
  const manifest = readDocExample('on-dead-manifest').replaceAll('imports', stage.topic)
  expect(await stage.cli(['apply', '-', '--strict'], manifest)).toMatchObject({ code: 0 })
  await stage.send(['fatal'])
  const grants = grantsOfGuide(stage).map((grant) => grant.replace(/^\w+/, 'handler'))
  void stage.work(kind, 'jobs,dead', await stage.createKey(...grants))
  await stage.until(() => stage.calls('dead').length > 0)
  expect(await stage.cli(['apply', '-', '--dry-run'], manifest)).toMatchObject({ code: 0 })
  expect(stage.errors).not.toContain('--config keep=')
})

test.each(['typescript', 'python blocking'] as const)(
  "%s protects an existing topic, with the manifest's settings",
  async (kind) => {
    await using stage = world.createStage()
    await stage.createQueue()
    await stage.brokers.call('PUT', `/v1/topics/${stage.topic}.run.dead`, {})
    void stage.work(kind, 'dead', await stage.createKey(`deployer:${stage.topic}*:run,${stage.topic}.run`))
    await stage.until(() => exists(stage, handlerQueueOf(stage)))
    const manifest = readDocExample('on-dead-manifest')
      .replaceAll('imports', stage.topic)
      .replace('run: {}', 'run: { backoffMs: [0], leaseMs: 2s }')
    expect(await stage.cli(['apply', '-', '--dry-run'], manifest)).toMatchObject({ code: 0 })
  },
)

test.each(['typescript', 'python blocking'] as const)(
  '%s starts although a broker has once hidden the dead-letter topic',
  async (kind) => {
    await using stage = world.createStage()
    await stage.createQueue()
    const key = await stage.createKey(...grantsOfGuide(stage))
    let isFirst = true
    using proxy = Bun.serve({
      hostname: '127.0.0.1',
      port: 0,
      async fetch(request) {
        const { pathname, search } = new URL(request.url)
        if (pathname === stage.queuePath && isFirst) {
          isFirst = false
          return Response.json({ ...(await stage.describeQueue()), deadLetter: undefined })
        }
        const headers = {
          authorization: request.headers.get('authorization') ?? '',
          'content-type': 'application/json',
        }
        const init = { method: request.method, headers, body: (await request.text()) || null }
        const response = await fetch(stage.brokers.urls[0] + pathname + search, init)
        return Response.json(await response.json(), { status: response.status })
      },
    })
    stage.workerUrls = proxy.url.origin
    void stage.work(kind, 'dead', key)
    await stage.until(() => exists(stage, handlerQueueOf(stage)))
    expect(isFirst).toBe(false)
  },
)

test('onDead gets a value that the schema has rejected, reports its own failure, and can close its worker', async () => {
  await using stage = world.createStage()
  await stage.createQueue()
  await stage.send(['rejected', 'accepted'])
  const validate = (value: unknown) => (value === 'accepted' ? { value: 'parsed' } : { issues: [{ message: 'no' }] })
  const [dead, warnings]: [Job[], NaruError[]] = [[], []]
  const worker: Worker = new Worker({
    ...stage.connection,
    topic: stage.topic,
    queue: 'run',
    schema: { '~standard': { version: 1, validate } },
    onWarning: (warning) => warnings.push(warning),
    async onDead(job) {
      if (dead.push(job) === 1) throw new NonRetryableError('no database')
      await worker.close()
    },
  })
  await worker.run(() => Promise.reject(new NonRetryableError('fatal')))
  expect(new Set(dead.map(({ value }) => value))).toEqual(new Set(['rejected', 'parsed']))
  expect(await stage.describeQueue(handlerQueueOf(stage))).toMatchObject({ completed: 1, dead: 1 })
  expect(warnings.map(({ message }) => message).join()).toContain(
    `naru queue redrive ${stage.topic}.run.dead ${stage.topic}.run`,
  )
})

test('a worker with onDead closes while no broker responds, and run(null) requires onDead', async () => {
  using server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: () => (void worker.close(), new Response('', { status: 502 })),
  })
  const options = { brokers: server.url.origin, topic: 't', queue: 'q' }
  const worker: Worker = new Worker({ ...options, onDead() {} })
  expect(await worker.run(null)).toBeUndefined()
  expect(() => new Worker(options).run(null)).toThrow('requires the "onDead" option')
})

test('every kind of worker follows a change of the dead-letter topic, or warns if its key may not', async () => {
  const check = async (kind: (typeof WORKER_KINDS)[number], isAllowed: boolean): Promise<void> => {
    await using stage = world.createStage()
    const { topic } = stage
    const deadLetter = `${topic}-next`
    await stage.createQueue()
    const grants = isAllowed ? [`consumer:${deadLetter}:${topic}.run`] : []
    const exited = stage.work(kind, 'jobs,dead', await stage.createKey(...grantsOfGuide(stage), ...grants))
    await stage.send(['fatal-before'])
    await stage.until(() => stage.calls('dead').length === 1)
    await stage.createQueue({ deadLetter })
    // This job dies before the worker has noticed the change.
    await stage.send(['fatal-after'])
    await stage.until(() => (isAllowed ? stage.calls('dead').length === 2 : stage.errors.includes('cannot be handled')))
    await stage.send(['ok'])
    await stage.until(async () => (await stage.describeQueue()).completed === 1)
    stage.stopWorkers()
    expect(await exited, stage.errors).toBe(0)
    expect(
      stage.calls('dead').map(({ value }) => value),
      kind,
    ).toEqual(['fatal-before', ...(isAllowed ? ['fatal-after'] : [])])
  }
  const refused = (['typescript', 'python blocking'] as const).map((kind) => check(kind, false))
  await Promise.all([...WORKER_KINDS.map((kind) => check(kind, true)), ...refused])
})
