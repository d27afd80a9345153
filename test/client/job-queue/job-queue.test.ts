// `JobQueue` against a broker process. The tests also make calls that its types forbid.

import { afterAll, afterEach, beforeAll, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { z } from 'zod'
import {
  Admin,
  JobFailedError,
  JobQueue,
  type JobQueueOptions,
  JobTimeoutError,
  NonRetryableError,
} from '../../../src/client/index.ts'
import { binaryPath, createScratchFolder } from '../../support/broker-process.ts'
import { BrokerFixture } from '../broker-fixture.ts'

/** Parsed JSON, or the target of a call that the types forbid. */
type Unchecked = ReturnType<typeof JSON.parse>

let world: BrokerFixture
let admin: Admin
let warnings: string[] = []
const opened: JobQueue<Unchecked, Unchecked>[] = []

beforeAll(async () => {
  world = await BrokerFixture.start()
  admin = new Admin({ brokers: world.url })
})
afterEach(async () => {
  await Promise.all(opened.splice(0).map((queue) => queue.close({ timeoutMs: 0 })))
  warnings = []
})
afterAll(() => world.end())

function open<T = Unchecked, Result = Unchecked>(name: string, options: Partial<JobQueueOptions<T>> = {}) {
  const onWarning = ({ message }: Error) => warnings.push(message)
  const queue = new JobQueue<T, Result>(name, { brokers: world.url, onWarning, ...options })
  opened.push(queue)
  return queue
}

const failureOf = (call: Promise<unknown>): Promise<Unchecked> =>
  call.then(
    () => expect.unreachable(),
    (error) => error,
  )

test('runs a job on an empty broker, and returns its progress and result', async () => {
  const queue = open('first')
  const seen = Promise.withResolvers<unknown>()
  await queue.work(async (job) => {
    job.report(50)
    await seen.promise
    return { id: job.id, doubled: job.value.n * 2 }
  })
  const { id, duplicate } = await queue.add({ n: 21 })
  expect(duplicate).toBe(false)
  expect(await queue.result(id, { onProgress: seen.resolve })).toEqual({ id, doubled: 42 })
  expect(await seen.promise).toBe(50)
  expect(await queue.get(id)).toMatchObject({ state: 'completed', value: { n: 21 }, result: { doubled: 42 } })
  expect(await queue.get('unknown')).toBeNull()
  expect(warnings).toEqual(['Created the queue "first". If you expected it to exist, check its name.'])
  expect((await admin.getTopic('first')).config.keep?.value).toBe('both')
  expect(await admin.getQueue('first', 'first')).toMatchObject({ stallsMax: 1, results: 'first.results' })
})

test('stores concurrent adds in their order, and fails only the invalid one', async () => {
  const queue = open('many')
  const added = await Promise.allSettled(
    Array.from({ length: 2_500 }, (_, n) =>
      queue.add(n, n === 7 ? { priority: 2 } : n % 500 === 0 ? { id: `j${n}` } : {}),
    ),
  )
  expect(added.flatMap(({ status }, n) => (status === 'rejected' ? [n] : []))).toEqual([7])
  const stored = (await world.stored('many')).map(({ value }) => value)
  expect(stored).toEqual(Array.from({ length: 2_500 }, (_, n) => n).filter((n) => n !== 7))
})

test('reports a reused id as a duplicate or a conflict, by the state of its job', async () => {
  const queue = open('ids')
  await queue.configure({ attemptsMax: 1 })
  const again = (id: string, options = {}) =>
    queue.add(0, { id, ...options }).then(
      ({ duplicate }) => duplicate,
      (error) => `${error.code}: ${/that is (\w+)/.exec(error.message)![1]}`,
    )
  const later = { delayMs: 3_600_000 }
  await queue.addMany(['purged', 'cancelled'].map((id) => ({ id, value: 1 })))
  expect([await again('purged'), await again('purged', later)]).toEqual([true, true])
  await queue.cancel('cancelled')
  await queue.purge()
  await queue.addMany([
    { id: 'delayed ü', value: 1, ...later },
    { id: 'called off', value: 1, ...later },
    { id: 'due', value: 1, delayMs: 1 },
  ])
  await queue.cancel('called off')
  while ((await queue.get('due'))?.state !== 'waiting') await Bun.sleep(10)
  expect([await again('due'), await again('due', later)]).toEqual([true, true])
  expect([await again('delayed ü'), await again('delayed ü', later)]).toEqual([true, false])
  const ran: string[] = []
  await queue.work(({ id }) => {
    ran.push(id)
    if (id === 'dead') throw new Error('broken')
  })
  await queue.addMany(['done', 'dead'].map((id) => ({ id, value: 1 })))
  await failureOf(queue.result('dead'))
  for (const options of [{}, later])
    expect(
      await Promise.all(['done', 'dead', 'cancelled', 'called off', 'purged'].map((id) => again(id, options))),
    ).toEqual([
      true,
      'key-conflict: dead',
      'key-conflict: cancelled',
      'key-conflict: cancelled',
      'key-conflict: purged',
    ])
  expect(ran).toEqual(['due', 'done', 'dead'])
  expect(warnings).toEqual([
    expect.stringContaining('failed: Error: broken'),
    expect.stringContaining('has already completed'),
  ])
  expect(await queue.counts()).toEqual({ waiting: 0, delayed: 1, inFlight: 0, retrying: 0, dead: 1 })
})

test('stores one job when two clients add an id at once, one of them with a delay', async () => {
  const [first, second] = [open('racing'), open('racing')]
  const ids = Array.from({ length: 30 }, (_, n) => `r${n}`)
  for (const id of ids) {
    const added = await Promise.all([first.add(1, { id }), second.add(1, { id, delayMs: 3_600_000 })])
    expect(added.filter(({ duplicate }) => !duplicate)).toHaveLength(1)
  }
})

test('ends a wait when its job dies, is cancelled or is purged, and otherwise at its timeout', async () => {
  const queue = open('endings')
  const [purged, cancelled] = await queue.addMany([{ value: 1 }, { value: 2 }])
  expect(await failureOf(queue.result(purged.id, { waitMs: 20 }))).toBeInstanceOf(JobTimeoutError)
  expect((await failureOf(queue.result('nobody', { waitMs: 0 }))).message).toContain('has no job "nobody"')
  const waits = [purged, cancelled].map(({ id }) => failureOf(queue.result(id)))
  expect(await queue.cancel(cancelled.id)).toMatchObject({ state: 'cancelled', wasRunning: false })
  await queue.purge()
  expect(await Promise.all(waits)).toMatchObject([{ reason: 'purged' }, { reason: 'cancelled' }])
  expect(await queue.get(purged.id)).toMatchObject({ state: 'removed', reason: 'purged' })
  expect(await queue.cancel(purged.id)).toBeNull()

  let isBroken = true
  await queue.work(() => (isBroken ? Promise.reject(new NonRetryableError('broken')) : 'fixed'))
  const { id } = await queue.add(3)
  expect(await failureOf(queue.result(id))).toBeInstanceOf(JobFailedError)
  expect(await queue.dead()).toEqual([{ id, state: 'dead', value: 3, attempts: 1, reason: 'broken' }])
  isBroken = false
  expect(await queue.retry(id)).toMatchObject({ id, state: 'waiting' })
  expect(await queue.result(id)).toBe('fixed')
  expect(await queue.retry(id)).toBeNull()
})

test('gets a purged job that no longer holds its id', async () => {
  const queue = open('history')
  await queue.configure({})
  // A produced job holds its id only while it is unfinished.
  const body = JSON.stringify({ value: 1, headers: { 'job-id': 'a' } })
  const headers = { 'content-type': 'application/json' }
  await fetch(`${world.url}/v1/topics/history/records`, { method: 'POST', headers, body })
  await queue.purge()
  expect(await queue.get('a')).toMatchObject({ state: 'removed', reason: 'purged', value: 1 })
  expect(await queue.get('b')).toBeNull()
})

test('runs a job whose time has passed, a batch and a schedule', async () => {
  const queue = open('kinds')
  const ticked = Promise.withResolvers<string>()
  await queue.work(({ id, value, batch }) => {
    if (value === 'tick') ticked.resolve(id)
    return batch?.map((job) => job.status === 'completed' && job.value) ?? value
  })
  expect(await queue.result((await queue.add('late', { deliverAt: new Date(Date.now() - 600_000) })).id)).toBe('late')
  expect(await queue.result((await queue.addBatch([1, 2], { final: 0 })).id)).toEqual([1, 2])
  await queue.schedule('often', { every: '1s', value: 'tick' })
  expect(await queue.result(await ticked.promise)).toBe('tick')
  expect([await queue.unschedule('often'), await queue.unschedule('often')]).toEqual([true, false])
})

test('sets the order and the priorities although a producer came first, and changes nothing else', async () => {
  const queue = open('settings')
  await queue.add('usual')
  await queue.configure({ attemptsMax: 2, stallsMax: 0 })
  expect(await queue.configure({ priorities: 3, merge: true })).toMatchObject({
    attemptsMax: 2,
    stallsMax: 0,
    order: 'key',
    mergeKeepsLast: true,
  })
  await queue.configure({ mergeKeepsLast: false })
  expect(await queue.configure({ priorities: 3, merge: true })).toMatchObject({ mergeKeepsLast: false })
  expect(await queue.configure({ merge: false, order: 'none' })).toMatchObject({ merge: false, order: 'none' })
  await queue.add('urgent', { priority: 1 })
  const first = Promise.withResolvers<unknown>()
  await queue.work(({ value }) => first.resolve(value))
  expect(await first.promise).toBe('urgent')
})

test('confirms no job for a deleted queue', async () => {
  const queue = open('deleted')
  await queue.add(1)
  await admin.deleteQueue('deleted', 'deleted')
  for (const adding of [
    () => queue.add(2),
    () => queue.add(2, { delayMs: 1_000 }),
    () => queue.addBatch([2], { final: 3 }),
    () => queue.schedule('nightly', { cron: '0 0 * * *', value: 2 }),
  ])
    expect(await failureOf(adding())).toMatchObject({ code: 'queue-differs', outcome: 'none' })
  expect(await world.stored('deleted')).toHaveLength(1)
})

test('refuses the habits of other libraries, and names the call that works', async () => {
  const queue = open('habits') as Unchecked
  for (const [call, advice] of [
    [() => queue.add('welcome', { to: 'ann' }), 'add(value, options)'],
    [() => queue.add('welcome', { id: 7 }), 'add(value, options)'],
    [() => queue.add('welcome', {}, { delay: 5 }), 'add(value, options)'],
    [() => queue.add({}, { delay: 5 }), '"delayMs"'],
    [() => queue.add({}, { attempts: 5 }), '"attemptsMax"'],
    [() => queue.add({}, { jobId: 'a' }), '"id"'],
    [() => queue.add({}, { deliverAt: 5_000 }), '"delayMs"'],
    [() => queue.add({}, { priority: 1 }), 'priorities'],
    [() => queue.addMany([{ name: 'a', data: 1 }]), '"value"'],
    [() => queue.result({ id: 'a' }), 'add() has returned'],
  ] as const)
    expect((await failureOf(call())).message).toContain(advice)
  await expect(world.stored('habits')).rejects.toThrow('unknown-topic')
  await queue.configure()
  warnings = []
  const before = warnings.length
  for (const id of ['x', 'y']) await queue.add(`${id}.png`, { id })
  expect(warnings).toHaveLength(before)
  for (const id of ['a', 'b']) await queue.add('welcome', { id })
  expect(warnings).toEqual([expect.stringContaining('add(value, options)')])
})

test('validates values with its schema, and stores pending adds before it closes', async () => {
  const queue = open('typed', { schema: z.object({ to: z.string() }) })
  expect(await failureOf(queue.add({ to: 1 } as never))).toMatchObject({ code: 'invalid-record' })
  void queue.add({ to: 'ann' })
  await queue.close()
  expect(await world.stored('typed')).toHaveLength(1)
  expect(await failureOf(queue.add({ to: 'bob' }))).toMatchObject({ code: 'closed' })
})

test('lets a script that only adds exit, and stops a worker that reads job.data', async () => {
  const run = async (statement: string) => {
    const script = `import { JobQueue } from ${JSON.stringify(import.meta.resolve('../../../src/client/index.ts'))}
      const queue = new JobQueue('script', { brokers: '${world.url}' }); ${statement}`
    const child = Bun.spawn([process.execPath, '-e', script], { stderr: 'pipe' })
    return [await child.exited, await child.stderr.text()]
  }
  expect((await run("queue.add(1, { id: 'only' })"))[0]).toBe(0)
  expect(await run('await queue.work(({ data }) => data)')).toEqual([1, expect.stringContaining('Read job.value')])
  expect(await open('script').get('only')).toMatchObject({ state: 'waiting', attempts: 0 })
})

test('applies the rules for ids to a batch, and names the methods that replace those of other libraries', async () => {
  const queue = open('batch-ids')
  const addBatch = (id: string) => queue.addBatch([1], { final: 2, id })
  expect([(await addBatch('own')).duplicate, (await addBatch('own')).duplicate]).toEqual([false, true])
  expect(await world.stored('batch-ids')).toHaveLength(2)
  await queue.purge()
  expect((await failureOf(addBatch('own'))).code).toBe('key-conflict')
  expect(() => (queue as Unchecked).addBulk([])).toThrow('Use addMany()')
})

const PENDING_CALLS: Record<string, (queue: JobQueue) => Promise<unknown>> = {
  configure: (queue) => queue.configure({ attemptsMax: 2 }),
  add: (queue) => queue.add(1),
  addMany: (queue) => queue.addMany([{ value: 1 }]),
  addBatch: (queue) => queue.addBatch([1], { final: 2 }),
  schedule: (queue) => queue.schedule('hourly', { every: '1h', value: 1 }),
  unschedule: (queue) => queue.unschedule('hourly'),
}

test('the calls about one schedule use one name, and take effect in their order', async () => {
  const queue = open('ordered-schedules')
  expect(await queue.schedules()).toEqual([])
  const [saved, wasThere] = await Promise.all([queue.schedule('a', { every: '1h', value: 1 }), queue.unschedule('a')])
  expect([saved.name, wasThere, await queue.schedules()]).toEqual(['a', true, []])
})

test('a key that may only add jobs is told what it may not read', async () => {
  await using cleanup = new AsyncDisposableStack()
  const { folder } = cleanup.adopt(createScratchFolder('narrow'), ({ remove }) => remove())
  const keyFile = `${folder}/admin.key`
  writeFileSync(keyFile, await Bun.$`${binaryPath()} key new`.text(), { mode: 0o600 })
  const secured = cleanup.adopt(await BrokerFixture.start(['--admin-key-file', keyFile]), (one) => one.end())
  const connection = { brokers: secured.url, key: (await Bun.file(keyFile).text()).trim() }
  await cleanup.use(new JobQueue('mail', connection)).configure()
  const body = JSON.stringify({ name: 'producer', grants: [{ actions: ['write'], topics: ['mail'] }] })
  const headers = { authorization: `Bearer ${connection.key}`, 'content-type': 'application/json' }
  const { key }: Unchecked = await (await fetch(`${secured.url}/v1/keys`, { method: 'POST', headers, body })).json()
  const queue = cleanup.use(new JobQueue('mail', { ...connection, key }))
  await queue.schedule('hourly', { every: '1h', value: 1 })
  expect((await failureOf(queue.schedules())).message).toContain('read permission on topic mail')
  expect((await failureOf(queue.result('a'))).message).toContain('read permission on any topic')
})

test.each(Object.keys(PENDING_CALLS))('close waits for a pending %s, and refuses a later one', async (name) => {
  const queue = open(`closing-${name}`)
  const ended: string[] = []
  await Promise.all([
    PENDING_CALLS[name](queue).then(() => ended.push(name)),
    queue.close().then(() => ended.push('close')),
  ])
  expect(ended).toEqual([name, 'close'])
  expect(await failureOf(PENDING_CALLS[name](queue))).toMatchObject({ code: 'closed', outcome: 'none' })
})

test.each(['starting', 'closing', 'closed'])('work resolves and runs no job if the queue is %s', async (moment) => {
  const name = `work-${moment}`
  await open(name).add(1)
  const queue = open(name)
  const ran: unknown[] = []
  const work = () => queue.work(({ value }) => ran.push(value))
  if (moment === 'starting') await Promise.all([work(), queue.close()])
  else if (moment === 'closing') await Promise.all([queue.configure(), queue.close(), work()])
  else await queue.close().then(work)
  expect([ran, (await open(name).counts()).waiting]).toEqual([[], 1])
})

test('close ends a wait for a result', async () => {
  const queue = open('closing-result')
  const waiting = failureOf(queue.result((await queue.add(1)).id))
  await queue.counts()
  await queue.close()
  expect(await waiting).toMatchObject({ code: 'closed' })
})

test('names the options that replace the events of other libraries', async () => {
  const queue = open('events')
  for (const emitter of [queue, await queue.work(() => {})] as Unchecked[])
    expect(() => emitter.on('completed', () => {})).toThrow('onCompleted')
})
