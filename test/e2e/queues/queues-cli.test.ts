// Tests the `naru queue` and `naru work` commands.

import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'

const WAIT_TIMEOUT_MS = 90_000

const { folder, remove } = createScratchFolder('queue-cli')
const children: Bun.Subprocess[] = []
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: folder })
})
afterAll(async () => {
  for (const child of children) child.kill('SIGKILL')
  await broker.kill()
  remove()
})

function spawnNaru(...args: string[]): Bun.Subprocess<'ignore', 'pipe', 'pipe'> {
  const [command, ...rest] = args
  const child = Bun.spawn([binaryPath(), command, '--server', broker.url, ...rest], {
    stdin: 'ignore',
    stdout: 'pipe',
    stderr: 'pipe',
  })
  children.push(child)
  return child
}

const post = (topic: string, value: string): Promise<Response> =>
  fetch(`${broker.url}/v1/topics/${topic}/records?key=k1`, { method: 'POST', body: value })

test('"naru work" runs a command for each record, retries failed records and then marks them dead, and "queue redrive" requeues them', async () => {
  await post('mail', '{"to": "ann", "n": 9007199254740993}')
  await post('mail', 'no JSON')
  expect((await broker.cli('queue', 'create', 'mail', 'send', '--attempts-max', '2', '--backoff-ms', '1')).code).toBe(0)
  const script =
    'read line; echo "$NARU_OFFSET#$NARU_ATTEMPT $NARU_KEY $line"; [ "$line" != "no JSON" ] || { echo "not this" >&2; exit 3; }'
  const work = spawnNaru('work', 'mail', '--queue', 'send', '--', 'sh', '-c', script)
  const isDead = async (): Promise<boolean> =>
    (await broker.call<{ dead: number }>('GET', '/v1/topics/mail/queues/send')).dead === 1
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isDead)
  expect((await broker.cli('queue', 'list', 'mail')).out).toMatch(/send +0 +0 +0 +0 +1 +1 +active/)
  expect((await broker.cli('queue', 'describe', 'mail', 'send')).out).toMatch(new RegExp(`:${work.pid} +http +0 `))
  expect((await broker.cli('queue', 'reasons', 'mail', 'send')).out).toBe('DEAD  REASON\n   1  not this\n')
  const found = await broker.cli('queue', 'jobs', 'mail', 'send', '--state', 'dead', '--search', 'json')
  expect(JSON.parse(found.out)).toMatchObject({ offset: 1, state: 'dead', reason: 'not this' })
  const series = 'naru_queue_records{topic="mail",queue="send",state="dead"} 1'
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () =>
    (await (await fetch(`${broker.url}/metrics`)).text()).includes(series),
  )
  work.kill('SIGINT')
  expect(await work.exited).toBe(0)
  expect((await work.stdout.text()).trimEnd().split('\n')).toEqual([
    '0#1 k1 {"to": "ann", "n": 9007199254740993}',
    '1#1 k1 no JSON',
    '1#2 k1 no JSON',
  ])
  expect(await work.stderr.text()).toContain('naru: mail/0/1, attempt 2: not this')
  expect((await broker.cli('queue', 'redrive', 'mail', 'send', '--reason', 'not this')).out).toBe(
    'returned 1 record to the queue\n',
  )
  const taken = JSON.parse((await broker.cli('queue', 'receive', 'mail', 'send', '--lease=1h')).out) as object
  expect(taken).toMatchObject({ offset: 1, value: 'no JSON', attempt: 1 })
  expect((await broker.cli('queue', 'describe', 'mail', 'send')).out).toMatch(/\n +0 +2 +0 +1 +0 +0\n/)
  expect((await broker.cli('queue', 'delete', 'mail', 'send', '--yes')).out).toBe('deleted send\n')
  expect((await broker.cli('queue', 'describe', 'mail', 'send')).err).toContain('Queue "send" does not exist')
})

test('work does not wait for background processes that the command leaves running', async () => {
  for (const value of ['0', '1', '2']) await post('jobs', value)
  expect((await broker.cli('queue', 'create', 'jobs', 'q', '--attempts-max', '1')).code).toBe(0)
  const pids = join(folder, 'background')
  // The background process keeps the command's stdout and stderr open.
  const script = `sleep 60 & echo $! >> ${pids}; [ $NARU_OFFSET != 1 ] || { echo "not this" >&2; exit 3; }`
  const work = spawnNaru('work', 'jobs', '--queue', 'q', '--', 'sh', '-c', script)
  try {
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const { backlog, dead } = await broker.call<{ backlog: number; dead: number }>('GET', '/v1/topics/jobs/queues/q')
      return backlog === 0 && dead === 1
    })
    const path = '/v1/topics/jobs/queues/q/records?state=dead'
    expect(await broker.call('GET', path)).toMatchObject({ records: [{ offset: 1, reason: 'not this' }] })
    work.kill('SIGINT')
    expect(await work.exited).toBe(0)
  } finally {
    for (const pid of (await Bun.file(pids).text()).trim().split('\n')) process.kill(Number(pid), 'SIGKILL')
  }
})

test('queue and work commands authenticate with --key-file if the broker requires an API key', async () => {
  const keyFile = join(folder, 'admin.key')
  await Bun.write(keyFile, await Bun.spawn([binaryPath(), 'key', 'new'], { stdout: 'pipe' }).stdout.text())
  chmodSync(keyFile, 0o600)
  const locked = await BrokerProcess.start({ data: join(folder, 'locked'), flags: ['--admin-key-file', keyFile] })
  try {
    const keyed = ['--server', locked.url, '--key-file', keyFile]
    const run = (...args: string[]): Bun.Subprocess<'ignore', 'pipe', 'pipe'> =>
      Bun.spawn([binaryPath(), ...args], { stdin: 'ignore', stdout: 'pipe', stderr: 'pipe' })
    expect(await run('topic', 'create', 'mail', ...keyed).exited).toBe(0)
    const created = run('queue', 'create', 'mail', 'send', '--attempts-max', '3', ...keyed)
    expect([await created.exited, await created.stderr.text()]).toEqual([0, ''])
    const produce = Bun.spawn([binaryPath(), 'produce', 'mail', ...keyed], {
      stdin: new Blob(['a\n']),
      stdout: 'ignore',
    })
    expect(await produce.exited).toBe(0)
    const work = run('work', 'mail', '--queue', 'send', ...keyed, '--', 'cat')
    children.push(work)
    const { value } = await work.stdout.getReader().read()
    expect(new TextDecoder().decode(value)).toBe('a')
  } finally {
    await locked.kill()
  }
})

test('queue create --paused and queue pause --for pause a queue, and queue jobs lists its delayed jobs', async () => {
  expect((await broker.cli('queue', 'create', 'held', 'q', '--paused')).out).toContain(', paused)')
  expect((await broker.cli('queue', 'pause', 'held', 'q', '--for', '1h')).out).toMatch(/^paused q until 2\S+Z\n$/)
  await broker.call('POST', '/v1/topics/held/records?delay=1h', { value: 'later' })
  const delayed = await broker.cli('queue', 'jobs', 'held', 'q', '--state', 'delayed')
  expect(JSON.parse(delayed.out)).toMatchObject({ value: 'later' })
})

test('queue create sets the dead-letter topic with --dead-letter and disables it with --no-dead-letter', async () => {
  await post('letters', 'x')
  const created = async (...options: string[]): Promise<unknown> => {
    const { out } = await broker.cli('queue', 'create', 'letters', 'read', '--json', ...options)
    return (JSON.parse(out) as { deadLetter: unknown }).deadLetter
  }
  expect(await created()).toBe('letters.read.dead')
  expect(await created('--dead-letter', 'lost')).toBe('lost')
  expect(await created('--attempts-max', '3')).toBe('lost')
  expect(await created('--no-dead-letter')).toBeNull()
})
