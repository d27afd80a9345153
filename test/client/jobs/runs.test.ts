// Every kind of worker starts a job whose response was lost, and both clients say what they did with a priority.

import { expect } from 'bun:test'
import { $ } from 'bun'
import { Admin, JobQueue, KeyStore, Producer } from '../../../src/client/index.ts'
import { LossyProxy, type ProxyFault } from '../../support/lossy-proxy.ts'
import { PYTHON } from '../../support/python.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { type JobStage, JobWorld, REQUIREMENTS, WORKER_KINDS } from './stage.ts'

const { afterAll, beforeAll, test } = suiteRequiring(...REQUIREMENTS)
const world = new JobWorld()
beforeAll(() => world.start())
afterAll(() => world.end())

async function runPython({ brokers, topic }: JobStage, program: string): Promise<{ out: string; err: string }> {
  const prelude = `import sys\nfrom naru_client import *\ntopic, to = sys.argv[1], dict(brokers=sys.argv[2], key=sys.argv[3])\n`
  const run = await $`${PYTHON} -c ${prelude + program} ${topic} ${brokers.urls[0]} ${brokers.adminKey}`
    .quiet()
    .nothrow()
  expect(run.exitCode, run.stderr.toString()).toBe(0)
  return { out: run.stdout.toString(), err: run.stderr.toString() }
}

test.each([...WORKER_KINDS])('%s starts each job with one attempt once, although responses are lost', async (kind) => {
  await using stage = world.createStage()
  const faults: ProxyFault[] = ['cut', 'half', 'none', 'cut', 'none', 'none', 'half', 'cut']
  const faultOf = (path: string): ProxyFault => (path.includes('/receive') && faults.shift()) || 'none'
  const proxy = await LossyProxy.start(async () => stage.brokers.urls[0], faultOf)
  using _ = { [Symbol.dispose]: () => proxy.stop() }
  const values = Array.from({ length: 12 }, (_, n) => `ok-${n}`)
  await stage.createQueue({ attemptsMax: 1, leaseMs: 3_600_000 })
  await stage.send(values)
  stage.workerUrls = proxy.url
  void stage.work(kind, 'jobs', await stage.createKey(`worker:${stage.topic}:run`))
  await stage.until(async () => (await stage.describeQueue()).completed === values.length)
  expect(proxy.done).toMatchObject({ cut: 3, half: 2 })
  const runs = stage.calls('run').map(({ value, attempt }) => `${value} ${attempt}`)
  expect(runs.sort()).toEqual(values.map((value) => `${value} 1`).sort())
})

test.each([...WORKER_KINDS])('%s survives one crash of a job with one attempt, but not two', async (kind) => {
  await using stage = world.createStage()
  await stage.createQueue({ attemptsMax: 1, stallsMax: 1, leaseMs: 2_000 })
  await stage.send(['ok-crashes-once', 'crash'])
  void stage.work(kind, 'jobs', await stage.createKey(`worker:${stage.topic}:run`))
  await stage.until(async () => {
    const { completed, dead } = await stage.describeQueue()
    return completed === 1 && dead === 1
  })
  expect(stage.calls('run')).toHaveLength(4)
})

test('a receive refuses malformed ids', async () => {
  await using stage = world.createStage()
  await stage.createQueue()
  for (const query of ['id=short', 'id=ABCDEFGHIJ', 'lost=', `lost=${Array(17).fill('abcdefghij').join()}`])
    await expect(stage.brokers.call('POST', `${stage.queuePath}/receive?${query}`)).rejects.toThrow('parameter must')
})

test('both clients use the last level for a higher priority, and warn once', async () => {
  await using stage = world.createStage()
  const { topic, brokers } = stage
  await brokers.call('PUT', `/v1/topics/${topic}`, { config: { priorities: 3 } })
  await stage.createQueue()
  const warnings: string[] = []
  await using producer = new Producer({ ...stage.connection, onWarning: ({ message }) => warnings.push(message) })
  for (const priority of [10, 4]) await producer.send(topic, { value: 'job', priority })
  const { err } = await runPython(
    stage,
    `with Producer(**to) as producer:
    producer.send(topic, "job", priority=10)
    producer.add(topic, "job", priority=4)
    with producer.transaction() as transaction:
        transaction.add(topic, "job", priority=5)`,
  )
  for (const lines of [warnings, err.trim().split('\n')])
    expect(lines).toEqual([expect.stringContaining('above 3 counts as 3')])
  await stage.until(async () => (await stage.describeQueue()).priorities?.at(-1)?.waiting === 5)
})

test('a burst of priorities that the topic lacks does not fill the buffer', async () => {
  await using stage = world.createStage()
  await using producer = new Producer({ ...stage.connection, onWarning: () => {} })
  await producer.send(stage.topic, { value: 'before' })
  const sends = Array.from({ length: 12_000 }, (_, value) => producer.send(stage.topic, { value, priority: 1 }))
  expect(await Promise.all(sends)).toHaveLength(12_000)
})

test('a running producer obeys a priority as soon as its topic has levels', async () => {
  await using stage = world.createStage()
  const { topic, brokers } = stage
  await brokers.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  await using producer = new Producer(stage.connection)
  await producer.send(topic, { value: 'before' })
  await brokers.call('PATCH', `/v1/topics/${topic}`, { config: { priorities: 3 } })
  await stage.createQueue()
  await producer.send(topic, { value: 'urgent', priority: 1 })
  expect((await stage.describeQueue()).priorities).toMatchObject([{ waiting: 1 }, { waiting: 1 }, { waiting: 0 }])
})

test.each([undefined, 'key'])(
  'health reports a job in the wrong level, with the idempotency key %p',
  async (idempotencyKey) => {
    await using stage = world.createStage()
    const { topic, brokers } = stage
    await brokers.call('PUT', `/v1/topics/${topic}`, { config: { priorities: 3 } })
    const isReported = async (): Promise<boolean> =>
      JSON.stringify(await brokers.call('GET', '/v1/health')).includes(`a job of topic ${topic} to another level`)
    await using producer = new Producer(stage.connection)
    for (const priority of [undefined, 1, 3, 7]) await producer.send(topic, { value: 'job', priority })
    expect(await isReported()).toBe(false)
    await producer.send(topic, { value: 'job', partition: 1, idempotencyKey })
    await stage.until(isReported)
  },
)

test('both clients follow a covering job that is itself merged, but not an id that was reused', async () => {
  await using stage = world.createStage()
  const { topic } = stage
  await stage.createQueue({ results: `${topic}-results` })
  const store = new KeyStore({ ...stage.connection, topic: `${topic}-results` })
  const put = (id: string, fields: object) =>
    store.put(`${topic}:run:${id}`, { status: 'completed', value: null, ...fields })
  const into = (mergedInto: string, etag: string) => ({ mergedInto, mergedEtag: JSON.parse(etag) })
  await put('stale', into('c', await put('c', { value: 6 })))
  await put('a', into('b', await put('b', into('c', await put('c', { value: 7 })))))
  await put('old', { mergedInto: 'c' })
  await put('loop', { mergedInto: 'loop' })
  const ids = ['a', 'stale', 'old', 'loop']
  const found = await Promise.all(ids.map((id) => store.waitForResult({ topic, queue: 'run', id })))
  expect(found[0]).toEqual({ status: 'completed', value: 7, mergedInto: 'b' })
  expect(found).toMatchObject([7, null, 7, null].map((value) => ({ value })))
  const program = `store = KeyStore(topic + "-results", **to)
print([store.wait_for_result(topic, "run", id).value for id in ${JSON.stringify(ids)}])`
  expect((await runPython(stage, program)).out).toBe('[7, None, 7, None]\n')
})

test('both clients and the commands agree on a merged job, and on a dead job that is past its TTL', async () => {
  await using stage = world.createStage()
  const name = `${stage.topic}-one`
  await using queue = new JobQueue<string, string>(name, { ...stage.connection, onWarning: () => {} })
  await queue.configure({ merge: true, deadLetterExpired: true })
  await queue.addMany(['a', 'b'].map((id) => ({ id, key: 'ann', value: 'ann' })))
  await queue.add('late', { id: 'late', ttlMs: 1 })
  await Bun.sleep(2)
  await queue.work(({ value }) => `for ${value}`)
  const expectMerged = async (result: string | null) => {
    expect(await queue.result('b')).toBe(result!)
    expect(await queue.get('b')).toMatchObject({ state: 'completed', result, mergedInto: 'a' })
    for (const command of [
      ['job', 'result', name],
      ['queue', 'result', name, name],
    ])
      expect((await stage.cli([...command, 'b'])).out).toBe(`${result}\n`)
    const program = `queue = JobQueue(topic + "-one", **to)
print(queue.result("b"), queue.get("b").result, queue.get("b").merged_into)`
    expect((await runPython(stage, program)).out).toBe(`${result ?? 'None'} ${result ?? 'None'} a\n`)
  }
  await expectMerged('for ann')
  await queue.add('bob', { id: 'a', key: 'bob', reuseId: true })
  expect(await queue.result('a')).toBe('for bob')
  await expectMerged(null)

  await expect(queue.result('late')).rejects.toThrow('has failed')
  await expect(queue.retry('late')).rejects.toMatchObject({ code: 'job-expired', outcome: 'none' })
  const program = `try: JobQueue(topic + "-one", **to).retry("late")\nexcept NaruError as error: print(error.code)`
  expect((await runPython(stage, program)).out).toBe('job-expired\n')
  for (const command of [
    ['job', 'retry', name, 'late'],
    ['queue', 'redrive', name],
  ])
    expect((await stage.cli(command)).err).toContain('TTL')
  expect(await queue.get('late')).toMatchObject({ state: 'dead' })
})

test('a purge warns that its jobs get no results, and they do not count as cancelled', async () => {
  await using stage = world.createStage()
  const { topic, brokers, queuePath } = stage
  await stage.createQueue({ results: `${topic}-results` })
  await stage.send(['purged', 'cancelled'])
  const cancel = (id: string) => brokers.call('POST', `${queuePath}/cancel`, { id })
  await cancel('cancelled')
  const purge = async () => JSON.stringify(await new Admin(stage.connection).purgeQueue(topic, 'run'))
  expect(await purge()).toContain('get no results')
  expect(await purge()).not.toContain('get no results')
  expect([await cancel('purged'), await cancel('cancelled')]).toMatchObject([
    { isCancelled: false },
    { isCancelled: true },
  ])
})
