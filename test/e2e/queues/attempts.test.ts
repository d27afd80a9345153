// Tests the attempt history, manual push requests, webhook rejections and postponing with the executable, through the
// client and the CLI.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { dirname, join } from 'node:path'
import { Admin, type Attempt, PostponeError, Worker } from '../../../src/client/index.ts'
import { binaryPath, BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { hasValidSignature, PushEndpoint } from '../../support/push-endpoint.ts'
import { runShellScript } from '../../support/shell.ts'

const { folder, remove } = createScratchFolder('attempts')
let broker: BrokerProcess
let admin: Admin

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: join(folder, 'data') })
  admin = new Admin({ brokers: broker.url })
})
afterAll(async () => {
  await broker.kill()
  remove()
})

const runShell = (script: string): Promise<string> =>
  runShellScript(script, folder, { PATH: `${dirname(binaryPath())}:${process.env['PATH']}`, NARU_SERVER: broker.url })

async function createQueue(topic: string, settings: object, jobs = 1, on = broker): Promise<string | undefined> {
  await on.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  await on.produce(
    topic,
    Array.from({ length: jobs }, (_, value) => ({ value })),
  )
  const path = `/v1/topics/${topic}/queues/q`
  return (
    await on.call<{ push?: { secret: string } }>('PUT', path, { from: 'earliest', leaseMs: 600_000, ...settings })
  ).push?.secret
}

async function waitForAttempts(topic: string, count: number, client = admin): Promise<Attempt[]> {
  let attempts: Attempt[] = []
  await waitUntil(async () => ({ attempts } = await client.listAttempts(topic, 'q')).attempts.length >= count)
  return attempts
}

test('a worker postpones a job without using an attempt, and then reports the stack and cause of its failure', async () => {
  await createQueue('worker', { attemptsMax: 1 })
  const seen: number[] = []
  const failures: unknown[] = []
  const worker = new Worker({
    brokers: broker.url,
    topic: 'worker',
    queue: 'q',
    onFailed: (error) => void failures.push(error),
  })
  const running = worker.run(({ attempt }) => {
    if (seen.push(attempt) < 3) throw new PostponeError(10)
    throw new Error('cannot send', { cause: new RangeError('no port') })
  })
  const attempts = await waitForAttempts('worker', 1)
  await worker.close()
  await running
  expect([seen, failures.length]).toEqual([[1, 1, 1], 1])
  expect(attempts).toMatchObject([{ attempt: 1, dead: true, reason: 'cannot send', receiver: expect.any(String) }])
  expect(attempts[0].detail).toMatch(/^Error: cannot send\n.*attempts\.test\.ts.*\nCaused by: RangeError: no port\n/s)
})

test('naru work postpones on an exit code and reports the end of standard error, also after a timeout', async () => {
  await createQueue('work', { attemptsMax: 1 })
  const script = `[ -e ran ] || { touch ran; exit 69; }; seq 5000 >&2; printf "\\001boom\\n" >&2; kill $PPID; exit 1`
  await runShell(`naru work work --queue q --postpone-on 69=10ms -- sh -c '${script}' 2> /dev/null`)
  const [{ attempt, detail }] = await waitForAttempts('work', 1)
  expect([attempt, detail!.length, detail!.endsWith('5000\n\x01boom')]).toEqual([1, 8_191, true])
  const shown = await runShell('naru queue attempts work q --record 0:0')
  expect(shown).toMatch(/^\S+Z {2}0:0 {2}attempt 1 {2}failed \(dead\) {2}\d+ ms .*\n {2}5000\n {2}\\u0001boom\n$/s)

  await createQueue('slow', { attemptsMax: 0, backoffMs: [0] })
  await runShell(`naru work slow --queue q --job-timeout 300ms -- sh -c 'echo stuck >&2; sleep 600' 2> /dev/null &
    until naru queue attempts slow q --details | grep -q stuck; do sleep 0.2; done; kill $!; wait`)
  expect(await waitForAttempts('slow', 1)).toContainEqual(
    expect.objectContaining({ reason: 'the job timed out after 300 ms', detail: 'stuck' }),
  )
})

test('a WebSocket receiver can postpone and fail jobs, and its lost connection is recorded', async () => {
  await createQueue('socket', { backoffMs: [0] })
  const socket = new WebSocket(`${broker.url.replace('http', 'ws')}/v1/ws`, 'naru.v1.json')
  const replies = [
    { op: 'postpone', delayMs: 10 },
    { op: 'nack', detail: 'over a socket' },
  ]
  socket.onopen = () => socket.send(JSON.stringify({ op: 'receive', id: 'r', topic: 'socket', queue: 'q' }))
  socket.onmessage = ({ data }) => {
    for (const { receipt } of (JSON.parse(data) as { records?: { receipt: string }[] }).records ?? []) {
      const reply = replies.shift()
      if (reply === undefined) socket.terminate()
      else socket.send(JSON.stringify({ ...reply, id: reply.op, sub: 'r', receipts: [receipt] }))
    }
  }
  expect(await waitForAttempts('socket', 2)).toMatchObject([
    { attempt: 2, outcome: 'connection-lost' },
    { attempt: 1, outcome: 'failed', detail: 'over a socket' },
  ])
})

test('the response of a push endpoint is kept without the credentials that it echoes', async () => {
  using endpoint = new PushEndpoint()
  endpoint.respond = ({ headers }) =>
    Response.json({ error: 'no such user', got: headers['authorization'], secret }, { status: 400 })
  const secret = await createQueue(
    'echo',
    { attemptsMax: 1, push: { url: `${endpoint.url}/private`, headers: { Authorization: 'Bearer t0p-s3cret' } } },
    0,
  )
  await broker.produce('echo', [{ value: 1 }])
  expect(await waitForAttempts('echo', 1)).toMatchObject([
    {
      reason: 'HTTP 400',
      receiver: endpoint.url,
      dead: true,
      push: { status: 400, response: '{"error":"no such user","got":"[redacted]","secret":"[redacted]"}' },
    },
  ])
})

test.each(['value', 'record', 'cloudevents'])(
  'a test event and a resend in the %s format are signed',
  async (format) => {
    using endpoint = new PushEndpoint()
    endpoint.respond = () => new Response('thanks')
    const topic = `manual-${format}`
    const secret = await createQueue(topic, { push: { url: endpoint.url, format } })
    await waitForAttempts(topic, 1)
    const results = [
      await admin.testPush(topic, 'q'),
      await admin.resendRecord(topic, 'q', { partition: 0, offset: 0 }),
    ]
    expect(results).toMatchObject([
      {
        offset: null,
        outcome: 'delivered',
        counted: false,
        push: { trigger: 'test', status: 200, response: 'thanks' },
      },
      { offset: 0, outcome: 'delivered', counted: false, push: { trigger: 'resend' } },
    ])
    expect((await waitForAttempts(topic, 3)).slice(0, 2)).toContainEqual(results[1])
    const [delivery, testEvent, resent] = endpoint.requests
    expect(endpoint.requests.map((one) => [hasValidSignature(one, secret!), one.headers['naru-trigger']])).toEqual([
      [true, undefined],
      [true, 'test'],
      [true, 'resend'],
    ])
    expect(testEvent.body.toString()).toContain('"type":"naru.test"')
    expect([resent.body, resent.headers['webhook-id']]).toEqual([delivery.body, delivery.headers['webhook-id']])
    await expect(admin.resendRecord(topic, 'q', { partition: 0, offset: 1 })).rejects.toMatchObject({
      code: 'not-found',
    })
    endpoint.respond = () => new Response('closed', { status: 403 })
    expect(await runShell(`naru queue test ${topic} q 2> /dev/null; echo $?`)).toEndWith('  HTTP 403\n  closed\n1\n')
  },
)

test('a test event obeys the address policy', async () => {
  using endpoint = new PushEndpoint()
  const data = join(folder, 'policy')
  const open = await BrokerProcess.start({ data })
  try {
    await createQueue('t', { push: { url: endpoint.url } }, 0, open)
  } finally {
    await open.kill()
  }
  const strict = await BrokerProcess.start({ data, flags: ['--push-allow', 'none'] })
  try {
    const result = await new Admin({ brokers: strict.url }).testPush('t', 'q')
    expect([result.outcome, result.push!.status, endpoint.requests]).toEqual(['failed', null, []])
  } finally {
    await strict.kill()
  }
})

test('a webhook lists its rejections with their cause, until it is created again', async () => {
  await broker.call('PUT', '/v1/topics/hooks', {})
  const create = () => admin.putWebhook('hooks', 'git', { verify: { scheme: 'github', secret: 'right-secret' } })
  const { url } = await create()
  await fetch(broker.url + url, {
    method: 'POST',
    body: '{}',
    headers: { 'x-github-delivery': 'd-1', 'user-agent': 'u'.repeat(500) },
  })
  await waitUntil(async () => (await admin.listWebhookRejections('hooks', 'git')).length > 0)
  expect(await admin.listWebhookRejections('hooks', 'git')).toMatchObject([
    {
      code: 'signature-invalid',
      reason: expect.stringContaining('missing'),
      deliveryId: 'd-1',
      userAgent: `${'u'.repeat(97)}…`,
    },
  ])
  expect(await runShell('naru webhook rejections hooks git')).toContain('signature-invalid')
  await admin.deleteWebhook('hooks', 'git')
  await create()
  expect(await admin.listWebhookRejections('hooks', 'git')).toEqual([])
})

test('in a cluster, long histories can be read through every broker, and survive the loss of any one', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const client = (): Admin => new Admin({ brokers: cluster.up.map((id) => cluster.urlOf(id)), timeoutMs: 90_000 })
    const topics = ['a', 'b', 'c', 'd']
    for (const topic of topics) {
      await waitUntil(() => createQueue(topic, {}, 20, cluster.broker(1)).then(() => true))
      const path = `/v1/topics/${topic}/queues/q`
      const { records } = await cluster
        .broker(2)
        .call<{ records: { receipt: string }[] }>('POST', `${path}/receive?limit=20&wait=30s`)
      for (const { receipt } of records)
        await cluster
          .broker(3)
          .call('POST', `${path}/nack`, { receipts: [receipt], dead: true, detail: receipt.padEnd(8_000, '.') })
    }
    const readAll = (): Promise<Attempt[][]> => Promise.all(topics.map((topic) => waitForAttempts(topic, 1, client())))
    const before = await Promise.all(topics.map((topic) => waitForAttempts(topic, 20, client())))
    // Concurrent replies of this size do not fit in one message between brokers.
    for (const again of await Promise.all(Array.from({ length: 10 }, readAll))) expect(again).toEqual(before)
    await cluster.kill(2)
    expect(await readAll()).toEqual(before)
  })
})
