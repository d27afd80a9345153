// Tests how `naru work` handles signals, exit codes and commands that cannot run.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { FaultyProxy } from '../../client/faulty-proxy.ts'
import { binaryPath, BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { restartWorkers } from './worker-restarts.ts'

const { folder, remove } = createScratchFolder('work-cli')
const children: Bun.Subprocess[] = []
let broker: BrokerProcess
let topicCount = 0

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: join(folder, 'data') })
})
afterAll(async () => {
  for (const child of children) child.kill('SIGKILL')
  await broker.kill()
  remove()
})

const fetchQueue = (topic: string): Promise<Record<string, number>> =>
  broker.call('GET', `/v1/topics/${topic}/queues/q`)
const listRecords = async (topic: string, state: string): Promise<Record<string, unknown>[]> =>
  (await broker.call<{ records: [] }>('GET', `/v1/topics/${topic}/queues/q/records?state=${state}`)).records

/** Creates a topic with the queue `q`, which allows one attempt by default, and returns the topic name. */
async function createQueue(values: readonly unknown[], settings: object = {}): Promise<string> {
  const topic = `jobs-${topicCount++}`
  await broker.call('POST', `/v1/topics/${topic}/records`, { records: values.map((value) => ({ value })) })
  await broker.call('PUT', `/v1/topics/${topic}/queues/q`, { attemptsMax: 1, ...settings })
  return topic
}

/** Starts `naru work` in a process group of its own, as a shell does. */
function startWork(topic: string, args: string[], server = broker.url): Bun.Subprocess<'ignore', 'pipe', 'pipe'> {
  const argv = [binaryPath(), 'work', topic, '--server', server, '--queue', 'q', ...args]
  const child = Bun.spawn(argv, { cwd: folder, stdin: 'ignore', stdout: 'pipe', stderr: 'pipe', detached: true })
  children.push(child)
  return child
}

/** Starts a worker whose command runs until the file `<topic>.finish` exists. Returns the pid of the command too. */
async function startBlockedJob(topic: string, flags: string[] = []): Promise<[Bun.Subprocess, number]> {
  const script = `echo $$ > ${topic}.tmp; mv ${topic}.tmp ${topic}.pid
    while [ -e ${topic}.pid ] && [ ! -e ${topic}.finish ]; do sleep 0.05; done`
  const work = startWork(topic, [...flags, '--', 'sh', '-c', script])
  await waitUntil(() => existsSync(join(folder, `${topic}.pid`)))
  return [work, Number(readFileSync(join(folder, `${topic}.pid`), 'utf8'))]
}

async function expectOneJobReleased(topic: string): Promise<void> {
  expect(await fetchQueue(topic)).toMatchObject({ ready: 1, leased: 0, waiting: 0, dead: 0 })
  expect(await listRecords(topic, 'ready')).toMatchObject([{ attempts: 0 }])
}

test('on SIGTERM, the worker releases a job that arrives in a receive response still in flight', async () => {
  const topic = await createQueue([1])
  const proxy = new FaultyProxy(() => broker.url)
  const forward = Promise.withResolvers<void>()
  proxy.fault = ({ url }) => (url.includes('/receive') ? { kind: 'hold-answer', until: forward.promise } : null)
  const work = startWork(topic, ['--', 'true'], proxy.url)
  await waitUntil(async () => (await fetchQueue(topic))['leased'] === 1)
  work.kill('SIGTERM')
  await Promise.race([work.exited, Bun.sleep(300)])
  forward.resolve()
  expect(await work.exited).toBe(0)
  // On a slow machine, the response can arrive before the signal is handled, and the job then completes.
  expect(await fetchQueue(topic)).toMatchObject({ leased: 0, waiting: 0, dead: 0 })
  await proxy.end()
})

test('the worker exits with code 1 before it receives any job if its command does not exist', async () => {
  const topic = await createQueue([1, 2])
  const work = startWork(topic, ['--', './no-such-command'])
  expect(await work.exited).toBe(1)
  expect(await work.stderr.text()).toBe('naru: cannot run ./no-such-command: not found or not executable\n')
  expect(await fetchQueue(topic)).toMatchObject({ backlog: 2, dead: 0 })
})

test.each([
  ['a script with a missing interpreter', ['./bad-interpreter']],
  ['a shell that cannot find its program', ['sh', '-c', 'no-such-command']],
])('%s makes the worker exit with code 1 and release the job without counting an attempt', async (_, command) => {
  writeFileSync(join(folder, 'bad-interpreter'), '#!/no/such/interpreter\n', { mode: 0o755 })
  const topic = await createQueue([1, 2])
  const work = startWork(topic, ['--', ...command])
  expect(await work.exited).toBe(1)
  expect(await work.stderr.text()).toContain('The record was released without counting an attempt.')
  await expectOneJobReleased(topic)
})

test('a key that is not text or contains a zero byte is passed to the command in Base64', async () => {
  const topic = await createQueue([])
  const records = [{ key: 'a\0b', value: 1 }, { keyBase64: '/w==', value: 2 }, { key: 'ann', value: 3 }, { value: 4 }]
  await broker.call('POST', `/v1/topics/${topic}/records`, { records })
  const work = startWork(topic, ['--', 'sh', '-c', 'echo "$NARU_KEY,$NARU_KEY_BASE64"'])
  await waitUntil(async () => (await fetchQueue(topic))['completed'] === 4)
  work.kill('SIGKILL')
  expect(await work.stdout.text()).toBe('YQBi,YQBi\n/w==,/w==\nann,\n,\n')
})

test.each([
  ['SIGHUP', 129],
  ['SIGQUIT', 131],
] as const)('%s to the process group ends the command and releases its job', async (signal, exitCode) => {
  const topic = await createQueue([1])
  const [work, pid] = await startBlockedJob(topic)
  process.kill(-work.pid, signal)
  expect(await work.exited).toBe(exitCode)
  expect(() => process.kill(pid, 0)).toThrow('ESRCH')
  await expectOneJobReleased(topic)
})

test('a worker that was started with nohup keeps working after SIGHUP', async () => {
  const topic = await createQueue([1, 2])
  const argv = ['nohup', binaryPath(), 'work', topic, '--server', broker.url, '--queue', 'q', '--']
  const work = Bun.spawn([...argv, 'sh', '-c', 'kill -HUP $PPID'], { cwd: folder, stderr: 'ignore' })
  children.push(work)
  await waitUntil(async () => (await fetchQueue(topic))['completed'] === 2)
  work.kill('SIGTERM')
  expect(await work.exited).toBe(0)
})

test('Ctrl-C lets the running job finish', async () => {
  const topic = await createQueue([1])
  const [work] = await startBlockedJob(topic)
  process.kill(-work.pid, 'SIGINT')
  writeFileSync(join(folder, `${topic}.finish`), '')
  expect(await work.exited).toBe(0)
  expect(await fetchQueue(topic)).toMatchObject({ backlog: 0, ready: 0, leased: 0, dead: 0 })
})

test('a second Ctrl-C kills the command and releases its job', async () => {
  const topic = await createQueue([1])
  const [work, pid] = await startBlockedJob(topic)
  // Signals in quick succession count as one, so repeat the signal until the worker exits.
  const repeating = setInterval(() => work.kill('SIGINT'), 100)
  expect(await work.exited.finally(() => clearInterval(repeating))).toBe(0)
  expect(() => process.kill(pid, 0)).toThrow('ESRCH')
  await expectOneJobReleased(topic)
})

test('a job is released if a service manager sends SIGTERM to the worker and its command', async () => {
  const topic = await createQueue([1])
  const [work, pid] = await startBlockedJob(topic)
  work.kill('SIGTERM')
  process.kill(pid, 'SIGTERM')
  expect(await work.exited).toBe(0)
  await expectOneJobReleased(topic)
})

test('--shutdown-timeout releases a job that is still running at the deadline', async () => {
  const topic = await createQueue([1])
  const [work] = await startBlockedJob(topic, ['--shutdown-timeout', '50ms'])
  work.kill('SIGTERM')
  expect(await work.exited).toBe(0)
  await expectOneJobReleased(topic)
})

test('--job-timeout kills a command that ignores SIGTERM and counts the attempt as failed', async () => {
  const topic = await createQueue([1])
  const work = startWork(topic, ['--job-timeout', '200ms', '--', 'sh', '-c', 'trap "" TERM; sleep 100'])
  await waitUntil(async () => (await fetchQueue(topic))['dead'] === 1)
  expect(await listRecords(topic, 'dead')).toMatchObject([{ reason: 'the job timed out after 200 ms' }])
  work.kill('SIGKILL')
  // The pipe closes only when the `sleep` process has ended too.
  expect(await work.stdout.text()).toBe('')
})

test('the exit code of the command decides whether a job is marked dead, delayed or retried normally, and queues are served in the order given', async () => {
  const low = await createQueue([0])
  const topic = await createQueue([65, 75, 127], { attemptsMax: 2, backoffMs: [3_600_000] })
  const flags = [
    '--queue',
    `${low}/q`,
    '--dead-on',
    '64,65',
    '--retry-after',
    '75=10h',
    '--stop-on',
    'none',
    '--verbose',
  ]
  const work = startWork(topic, [...flags, '--', 'sh', '-c', `read code; [ $code != 0 ] || kill $PPID; exit $code`])
  expect(await work.exited).toBe(0)
  expect((await work.stderr.text()).trimEnd().split('\n')).toEqual([
    `naru: ${topic}/0/0, attempt 1: exit code 65 (marking the job dead)`,
    `naru: ${topic}/0/1, attempt 1: exit code 75`,
    `naru: ${topic}/0/2, attempt 1: exit code 127`,
    `naru: ${low}/0/0, attempt 1: completed`,
  ])
  expect(await listRecords(topic, 'dead')).toMatchObject([{ value: 65, attempts: 1 }])
  const waiting = await listRecords(topic, 'waiting')
  expect(waiting.map(({ until }) => Math.round((Number(until) - Date.now()) / 3_600_000))).toEqual([10, 1])
})

test('restarting a worker nine times on a busy queue with attemptsMax 1 marks no job dead and runs no job twice', async () => {
  expect(await restartWorkers(broker, folder, 9)).toMatchObject({
    dead: 0,
    neverRan: 0,
    ranTwice: 0,
    restartsWithLeases: 0,
  })
})

test('the worker frees the key of a cancelled job when its command has stopped', async () => {
  const topic = 'cancelled'
  await broker.call(
    'POST',
    `/v1/topics/${topic}/records`,
    [1, 2].map((value) => ({ key: 'k', value })),
  )
  await broker.call('PUT', `/v1/topics/${topic}/queues/q`, { order: 'key', leaseMs: 600_000 })
  await startBlockedJob(topic)
  await broker.call('POST', `/v1/topics/${topic}/queues/q/cancel`, { partition: 0, offset: 0 })
  writeFileSync(join(folder, `${topic}.finish`), '')
  await waitUntil(async () => (await fetchQueue(topic))['completed'] === 1)
  expect(await fetchQueue(topic)).toMatchObject({ cancelled: 1, leased: 0 })
})
