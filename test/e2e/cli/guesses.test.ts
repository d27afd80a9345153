// A user who guesses a command, an option or a URL is told the right one.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'

const scratch = createScratchFolder('guesses')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: scratch.folder })
})
afterAll(async () => {
  await broker.kill()
  scratch.remove()
})

async function naru(line: string) {
  const result = await Bun.$`${binaryPath()} ${line.split(' ')}`
    .env({ ...process.env, NARU_SERVER: broker.url })
    .nothrow()
    .quiet()
  return { code: result.exitCode, out: result.stdout.toString(), err: result.stderr.toString() }
}

test.each([
  ['help', 'Get started:\n  serve'],
  ['queue --help', 'Manage queues:\n  create'],
  ['cluster --help', 'Inspect:\n  health'],
])('"%s" lists every command under a task', async (line, firstGroup) => {
  const { out, err } = await naru(line)
  expect(err).toBe('')
  expect(out).toContain(firstGroup)
  expect(out).not.toMatch(/commands:$/im)
})

test.each([
  ['status', 'naru cluster health'],
  ['tail orders', 'naru consume --follow'],
  ['whoami', 'naru access check'],
  ['version', '--version'],
  ['history orders', 'naru consume --record-key'],
  ['serve --cors', '--allow-origins'],
  ['redrive mail send', 'naru queue redrive'],
  ['topic ls', 'naru topic list'],
  ['topic consume orders', 'naru consume'],
  ['job retry mail --all', 'naru queue redrive QUEUE'],
  ['queue send mail', 'naru job add QUEUE VALUE'],
  ['jobs mail', 'naru queue jobs QUEUE'],
  [
    'work mail --burst -- cat',
    'naru work QUEUE -- COMMAND, stopped with SIGTERM once naru queue describe QUEUE shows no jobs',
  ],
  ['queue retry mail --dead', 'naru queue redrive QUEUE for dead jobs'],
  [
    'retry --all',
    'naru queue redrive QUEUE for dead jobs or naru queue retry QUEUE for those that wait for a retry or naru job retry QUEUE ID',
  ],
  ['key delete a', 'naru key revoke'],
  ['consume orders --key a', '--record-key'],
  ['topic list --key=a', '--key-file'],
  ['apply -f naru.yaml', 'naru apply FILE'],
  ['produce orders --file a.csv', 'naru produce TOPIC FILE'],
  ['produce orders --delay-ms 5', '--delay'],
  ['group create billing', 'naru consume TOPIC --group GROUP'],
  ['schedule cancel a', 'naru schedule delete or naru queue cancel'],
  ['backup /mnt/backups', 'naru backup create LOCATION'],
  ['restore /mnt/backups', 'naru backup restore LOCATION'],
])('"%s" fails and suggests %s', async (line, meaning) => {
  expect(await naru(line)).toEqual({ code: 2, out: '', err: expect.stringContaining(`Did you mean ${meaning}?`) })
})

test.each([
  ['help tail', 2, 'naru consume --follow'],
  ['queue alter --help', 0, 'naru queue create'],
  ['help queue cancel', 0, 'naru queue cancel --help'],
])('"%s" prints the help of a parent, exits with %d and suggests %s', async (line, code, meaning) => {
  expect(await naru(line)).toMatchObject({ code, err: expect.stringContaining(`Did you mean ${meaning}?`) })
})

test.each([
  ['produce mail hello', 'standard input'],
  ['queue cancel mail send 0:1', '--record 0:1'],
])('"%s" says how to pass that kind of argument', async (line, hint) => {
  await broker.call('PUT', '/v1/topics/mail/queues/send', {})
  expect(await naru(line)).toEqual({ code: 1, out: '', err: expect.stringContaining(hint) })
})

test.each([
  ['/console', '/'],
  ['/healthcheck', '/healthz'],
  ['/openapi', '/openapi.json'],
  ['/health', '/v1/health'],
  ['/ready', '/readyz'],
  ['/v1/metrics', '/metrics'],
  ['/swagger', '/docs'],
  ['/api/topic/a/messages/', '/v1/topics/a/records'],
  ['/v1/topics/a/stream', '/v1/topics/a/records/stream'],
  ['/v1/topics/a/records/7', '/v1/topics/a/partitions/{partition}/records/7'],
  ['/v1/topics/a/queues/q/jobs/7', '/v1/topics/a/queues/q/job?id={id}'],
  ['/v1/queues/q/next', '/v1/queues/q/receive'],
  ['/v1/nothing', undefined],
  ['/hooks/secret/', undefined],
])('GET %s returns 404 and suggests %s', async (path, meaning) => {
  const response = await fetch(broker.url + path)
  const { detail } = await response.json()
  expect([response.status, /Did you mean (\S+)\? /.exec(detail)?.[1]]).toEqual([404, meaning])
})

test.each([
  ['GET', '/v1/topics/a/queues/q/dead', 405, 'GET /v1/topics/a/queues/q/jobs?state=dead'],
  ['POST', '/v1/topics', 405, 'PUT /v1/topics/{topic}'],
  ['POST', '/v1/topics/a', 405, 'POST /v1/topics/a/records'],
  ['POST', '/v1/topics/a/queues/q', 405, 'POST /v1/topics/a/records'],
  ['POST', '/v1/topics/a/queues/q/jobs', 405, 'POST /v1/topics/a/records'],
  ['POST', '/v1/topics/a/queues/q/messages', 404, 'POST /v1/topics/a/records'],
  ['DELETE', '/v1/topics/a/queues/q/jobs/7', 404, 'POST /v1/topics/a/queues/q/cancel'],
  ['DELETE', '/v1/queues/q/jobs?id=7', 405, 'POST /v1/queues/q/cancel'],
  ['DELETE', '/v1/topics', 405, undefined],
])('%s %s returns %d and suggests %s', async (method, path, status, meaning) => {
  const response = await fetch(broker.url + path, { method })
  const { detail } = await response.json()
  expect([response.status, /Did you mean (.+)\?/.exec(detail)?.[1]]).toEqual([status, meaning])
})

test("a refused method lists those of both of a queue's paths", async () => {
  const { headers } = await fetch(`${broker.url}/v1/queues/q/jobs`, { method: 'PUT' })
  expect(headers.get('allow')).toBe('GET, HEAD, POST, OPTIONS')
})

test.each([
  ['last=2', 'from=last:N'],
  ['since=1h', 'from=@-1h'],
  ['offset=5', 'cursor=PARTITION.OFFSET'],
  ['count=5', 'limit'],
  ['timeout=5s', 'wait'],
  ['form=latest', 'from'],
])('a fetch with ?%s is refused, and suggests %s', async (query, meaning) => {
  const { detail } = await (await fetch(`${broker.url}/v1/topics/a/records?${query}`)).json()
  expect(detail).toEndWith(`did you mean ${meaning}?`)
})

async function receiveJob(topic: string, settings: object) {
  const queue = `/v1/topics/${topic}/queues/q`
  await broker.produce(topic, [{ value: 1 }])
  await broker.call('PUT', queue, settings)
  const { records } = await broker.call('POST', `${queue}/receive?wait=30s`)
  return { queue, receipts: [records[0].receipt] }
}

test.each([
  ['retry', true, 'redrive'],
  ['redrive', false, 'retry'],
])('"queue %s" names the other command if only that one has jobs', async (action, dead, other) => {
  const { queue, receipts } = await receiveJob(action, { backoffMs: [3_600_000] })
  expect((await naru(`queue ${action} ${action} q`)).err).toBe('')
  await broker.call('POST', `${queue}/nack`, { receipts, dead })
  expect(await naru(`queue ${action} ${action} q`)).toMatchObject({
    code: 0,
    err: expect.stringContaining(`naru queue ${other} ${action} q`),
  })
})

test('"queue describe" names redeliverAlone while it isolates a job', async () => {
  const { queue } = await receiveJob('isolated', { attemptsMax: 2, leaseMs: 1_000 })
  await pollUntilTrue(Date.now() + 60_000, async () => (await broker.call('GET', queue)).ready === 1)
  expect((await naru('queue describe isolated q')).err).toContain('redeliverAlone')
  await broker.call('PUT', queue, { attemptsMax: 5 })
  expect((await naru('queue describe isolated q')).err).toBe('')
})

test('the error for a surplus argument does not repeat it, because it may be a secret', async () => {
  const { code, err } = await naru('topic describe orders misplaced-secret')
  expect([code, err]).toEqual([2, expect.stringContaining('Expected 1 argument but got 2. (run')])
})
