// A queue with one name on the command line and in a manifest.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buildProgram } from '../../../src/edge/cli/program.ts'
import { binaryPath, BrokerProcess, createScratchFolder, runCli, waitUntil } from '../../support/broker-process.ts'

const { folder, remove } = createScratchFolder('job-queues')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({
    data: join(folder, 'data'),
    flags: ['--topic-defaults', 'recordBytesMax=5000000', '--push-allow', '127.0.0.1'],
  })
})
afterAll(async () => {
  await broker.kill()
  remove()
})

const naru = (line: string, input?: string | Uint8Array) =>
  runCli(line.split(' '), { input: input as string, environment: { NARU_SERVER: broker.url } })
const valuesOf = async (topic: string) => (await broker.readAll(topic)).map(({ value }) => value)

function apply(manifest: object, flags = '') {
  writeFileSync(join(folder, 'naru.json'), JSON.stringify(manifest))
  return naru(`apply ${join(folder, 'naru.json')}${flags}`)
}

test('adds jobs, works them and prints their results', async () => {
  expect(await naru('job add mail {"n":12345678901234567890} --id big')).toMatchObject({ code: 0, out: 'big\n' })
  expect((await naru('job add mail again --id big')).err).toContain('nothing was added')
  expect((await naru('job result mail big')).code).toBe(5)
  expect((await naru('job add mail --final done --id batch:all', 'a\nb\n')).out).toBe('batch:all\n')
  const script = 'echo "$NARU_JOB_ID $(cat)"; [ $NARU_JOB_ID != bad ] || exit 9'
  const worker = Bun.spawn(
    [binaryPath(), 'work', 'mail', '--dead-on', '9', '--server', broker.url, '--', 'sh', '-c', script],
    {
      stderr: 'ignore',
    },
  )
  try {
    expect((await naru('job result mail big --wait 60s')).out).toBe('big {"n":12345678901234567890}\n')
    expect((await naru('job result mail batch:all --wait 60s')).out).toBe('batch:all done\n')
    await naru('job add mail 1 --id bad')
    expect(await naru('job result mail bad --wait 60s')).toMatchObject({
      code: 1,
      err: expect.stringContaining('failed'),
    })
  } finally {
    worker.kill()
    await worker.exited
  }
  expect(await naru('job add mail 1 --id bad')).toMatchObject({
    code: 1,
    err: expect.stringContaining('retry the dead job'),
  })
  expect((await naru('job retry mail bad')).code).toBe(0)
  expect(JSON.parse((await naru('job get mail bad --json')).out).job.state).toBe('waiting')
  expect((await naru('jobs cancel mail bad')).out).toBe('cancelled 1 job\n')
})

test('reads the same jobs from every form of a text file', async () => {
  const text = '\ufeff{"a":1}\r\n\r\n한글\r\nlast'
  await naru('job add lines', text)
  await naru('job add lines', Buffer.from(text, 'utf16le'))
  expect((await naru('job add lines', Buffer.from('caf\xe9\n', 'latin1'))).err).toContain('not valid UTF-8')
  expect((await naru('job add lines --id one', text)).code).toBe(2)
  expect(await valuesOf('lines')).toEqual([{ a: 1 }, '한글', 'last', { a: 1 }, '한글', 'last'])
})

test('manages a queue by its one name, and deletes its topics only on request', async () => {
  expect((await naru('queue create bills --priorities 3 --attempts-max 2')).code).toBe(0)
  expect((await naru('queues pause bills')).out).toBe('paused bills\n')
  expect((await naru('queue order bills key')).out).toContain('to key')
  expect(JSON.parse((await naru('queue describe bills --json')).out)).toMatchObject({
    paused: true,
    results: 'bills.results',
  })
  await naru('job add bills 1 --priority 1')
  expect((await naru('queue delete bills')).code).toBe(0)
  expect((await naru('job add bills 2')).err).toContain('already has records')
  await naru('queue create bills --from latest')
  expect((await naru('queue delete bills --topics --dry-run')).code).toBe(0)
  expect(await valuesOf('bills')).toEqual([1])
  expect((await naru('queue delete bills --topics')).code).toBe(0)
  expect((await naru('topics list')).out).not.toContain('bills')
  expect((await naru('work mail send cat')).err).toContain('put -- before the command')
})

test('applies a queue, keeps the settings of its topic, and then finds no drift', async () => {
  const schedules = { nightly: { cron: '0 0 * * *', record: { value: { timeoutMs: '5s' } } } }
  const manifest = { queues: { sync: { leaseMs: '1m', priorities: 3, merge: true, schedules }, plain: null } }
  expect(await apply(manifest)).toMatchObject({ code: 0 })
  expect(await broker.call('GET', '/v1/queues/sync')).toMatchObject({
    leaseMs: 60_000,
    order: 'key',
    mergeKeepsLast: true,
    stallsMax: 1,
    results: 'sync.results',
  })
  expect((await broker.call('GET', '/v1/schedules/sync.nightly')).record.value).toEqual({ timeoutMs: '5s' })
  await naru('topic alter sync --config retentionMs=1000000000')
  await naru('queue create sync audit')
  expect(await apply(manifest, ' --prune --dry-run')).toMatchObject({ code: 0, out: '' })
  expect((await broker.call('GET', '/v1/topics/sync')).config).toMatchObject({
    keep: { value: 'both' },
    priorities: { value: 3 },
    recordBytesMax: { value: 5_000_000 },
  })
  expect((await apply({ queues: { plain: { merge: true, results: null } } }, ' --yes')).code).toBe(0)
  expect(await broker.call('GET', '/v1/queues/plain')).toMatchObject({ mergeKeepsLast: true, results: null })
})

test('applies nothing if a queue would run the history of an event topic', async () => {
  await broker.produce('events', [{ value: 1 }])
  const refused = await apply({ queues: { events: {}, other: {} } })
  expect([refused.code, refused.err]).toEqual([1, expect.stringContaining('nothing was changed')])
  expect((await broker.call('GET', '/v1/topics/events')).config.keep.value).toBe('queues')
  expect((await naru('topic list')).out).not.toContain('other')
  expect((await apply({ queues: { events: {} }, topics: { events: {} } })).err).toContain('also a topic')
  expect((await apply({ queues: { events: { from: 'latest' } } })).code).toBe(0)
})

test('applies nothing if the declared results topic of a new queue has no key index', async () => {
  const manifestOf = (config: object) => ({ queues: { kept: {} }, topics: { 'kept.results': { config } } })
  expect((await apply(manifestOf({ retentionMs: '30d' }))).err).toContain('kept.results needs keyIndex')
  expect((await naru('topic list')).out).not.toContain('kept')
  expect((await apply(manifestOf({ retentionMs: '30d', keyIndex: 'on' }))).code).toBe(0)
  await broker.call('POST', '/v1/queues/kept/jobs?id=a', {})
  await broker.call('POST', '/v1/queues/kept/cancel', { id: 'a' })
  await waitUntil(async () => (await broker.readValues('kept.results')).length === 1)
  await broker.call('DELETE', '/v1/queues/kept')
  expect((await naru('queue create kept --from latest')).err).toContain('topic "kept.results"')
})

test.each(['', ' --dry-run'])('apply%s suggests compaction only for topics that no queue writes', async (flags) => {
  const name = flags === '' ? 'real' : 'dry'
  const indexed = { config: { keyIndex: 'on', retentionMs: 86_400_000 } }
  const topics = {
    [`${name}.results`]: indexed,
    [`${name}.progress`]: indexed,
    [`${name}.jobs`]: { queues: { run: { results: `${name}.answers` } } },
    [`${name}.answers`]: indexed,
    [`${name}.users`]: indexed,
  }
  const { err } = await apply({ queues: { [name]: {} }, topics }, flags)
  expect(err.match(/topic \S+(?=: A key of)/g)).toEqual([`topic ${name}.users`])
})

test('refuses a misspelled queue, and warns of a delay header', async () => {
  await broker.call('PUT', '/v1/topics/orders/queues/send', {})
  await broker.produce('orders', [{ value: 1 }])
  await broker.call('POST', '/v1/topics/orders/queues/send/receive?ack=now&wait=30s')
  expect((await naru('queue create orders sned')).err).toContain(
    'would run the jobs again that another queue has finished',
  )
  for (const header of ['Delay', 'X-Delay', 'Upstash-Delay', 'Naru-Delay'])
    for (const path of ['topics/orders/records', 'queues/later/jobs']) {
      const response = await fetch(`${broker.url}/v1/${path}`, {
        method: 'POST',
        body: 'a',
        headers: { [header]: '30s' },
      })
      expect(await response.text()).toContain('?delay=30s')
    }
})

test('names the right form for a guess, and finds escaped text', async () => {
  for (const [request, advice] of [
    ['POST queues/mail/leases/1.2.3/nack', '/v1/queues/mail/nack'],
    ['POST topics/mail/queues/mail/leases/1.2.3/nack', '/v1/topics/mail/queues/mail/nack'],
    ['POST queues/mail', 'POST /v1/queues/mail/jobs'],
    ['GET queues/mail/jobs/big', '/v1/queues/mail/job?id='],
    ['GET queues/mail/jobs/big/result', '/v1/queues/mail/result?id='],
    ['DELETE queues/mail/jobs/big', 'POST /v1/queues/mail/cancel'],
    ['GET topics/mail/records?from=10m', '@-10m'],
    ['GET topics/%C2%84/erasures', '"code":"invalid"'],
  ]) {
    const [method, path] = request.split(' ')
    expect(await (await fetch(`${broker.url}/v1/${path}`, { method })).text()).toContain(advice)
  }
  const body = String.raw`["日本", "\u65e5\u672c", "\u65E5\u672C", "\u65e5"]`
  const init = { method: 'POST', body, headers: { 'content-type': 'application/json' } }
  await fetch(`${broker.url}/v1/topics/places/records?split=array`, init)
  expect((await naru('consume places --search contains=日本')).out.trim().split('\n')).toHaveLength(3)
})

test('neither uses nor deletes the topics of somebody else', async () => {
  const exists = async (topic: string) => (await naru(`topic describe ${topic}`)).code === 0
  for (const side of ['results', 'progress']) {
    await naru(`produce ${side}-lab.${side}`, 'x')
    expect((await naru(`job add ${side}-lab 1`)).err).toMatch(/choose another name/i)
    expect(await exists(`${side}-lab`)).toBe(false)
  }
  await naru('produce clicks', 'x')
  expect((await naru('queue delete clicks --topics')).err).toContain('does not exist')
  expect(await exists('clicks')).toBe(true)

  await naru('queue create own --no-progress')
  await naru('produce own.progress', 'x')
  await naru('queue create guest --results own.results')
  expect((await naru('queue delete own --topics')).code).toBe(0)
  expect(await Promise.all(['own', 'own.results', 'own.progress'].map(exists))).toEqual([false, true, true])
})

test('every queue command that creates a queue from one name makes it keep its jobs and store results', async () => {
  using endpoint = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response() })
  const values: Record<string, string> = { '<url>': endpoint.url.href, '<order>': 'key', '<id>': 'x' }
  const options: Record<string, string> = { discard: ' --all', resend: ' --record 0:0' }
  const get = (path: string) => fetch(`${broker.url}/v1/${path}`)
  const settingsOf = async (name: string) => ({
    keep: ((await (await get(`topics/${name}`)).json()) as { config: { keep: { value: string } } }).config.keep.value,
    results: ((await (await get(`queues/${name}`)).json()) as { results?: string }).results ?? null,
  })
  const creators: string[] = []
  const { commands } = await buildProgram('0', 'queue')
  for (const command of commands.find((one) => one.name() === 'queue')!.commands) {
    const [, last] = command.usage().split('[topic] <queue>')
    if (last === undefined) continue
    const verb = command.name()
    const rest = last.replace(/<\w+>/, (argument) => values[argument]) + (options[verb] ?? '')
    const { code, err } = await naru(`queue ${verb} one-${verb}${rest}`)
    expect(code, `${verb}: ${err}`).not.toBe(2)
    if ((await get(`topics/one-${verb}`)).status === 404) continue
    expect(code, `${verb}: ${err}`).toBe(0)
    creators.push(verb)
    expect(await settingsOf(`one-${verb}`)).toEqual({ keep: 'both', results: `one-${verb}.results` })
    await naru(`queue ${verb} two-${verb} two-${verb}${rest}`)
    expect(await settingsOf(`two-${verb}`)).toEqual({ keep: 'queues', results: null })
  }
  expect(creators).toEqual(['create', 'push'])
})

test('a refused push URL leaves no topic behind', async () => {
  expect((await naru('queue push refused http://ann:secret@127.0.0.1/')).err).toContain('user name or password')
  expect((await fetch(`${broker.url}/v1/topics/refused`)).status).toBe(404)
})

test('names the call that lists delayed jobs, and the one that adds several jobs', async () => {
  await naru('queue create hinted')
  const jobs = `${broker.url}/v1/queues/hinted/jobs`
  expect(await (await fetch(`${jobs}?state=delayed`)).json()).toHaveProperty('jobs')
  const bulk = await fetch(`${jobs}/bulk`, { method: 'POST', body: '[1]' })
  expect(await bulk.text()).toContain('POST /v1/queues/hinted/jobs?split=array')
})

test('explain names the state of a job whose record is deleted', async () => {
  await naru('job add trimmed 1 --id a')
  await naru('job cancel trimmed a')
  expect(await naru('topic trim trimmed --partition 0 --before 1 --yes')).toMatchObject({ code: 0 })
  expect((await naru('explain trimmed --id a')).err).toContain('the job is cancelled in queue trimmed, but its record')
})

test('requests that race to create a queue all succeed', async () => {
  const statuses = new Set<number>()
  for (let round = 0; round < 20; round++) {
    const add = async (_: unknown, index: number): Promise<void> => {
      await Bun.sleep(index)
      statuses.add((await fetch(`${broker.url}/v1/queues/raced-${round}/jobs`, { method: 'POST', body: 'a' })).status)
    }
    await Promise.all(Array.from({ length: 16 }, add))
  }
  expect([...statuses]).toEqual([201])
})

test('a worker waits for a broker that is not ready to declare its queue', async () => {
  const refusals = ['loading', 'no-leader']
  using proxy = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch(request) {
      const code = request.method === 'PUT' ? refusals.shift() : undefined
      const { pathname, search } = new URL(request.url)
      if (code === undefined) return fetch(new Request(broker.url + pathname + search, request), { decompress: false })
      const headers = { 'content-type': 'application/problem+json' }
      return Response.json({ code, detail: 'Not yet', outcome: 'none', retryable: true }, { status: 503, headers })
    },
  })
  await naru('job add patient a --id a')
  await using worker = Bun.spawn([binaryPath(), 'work', 'patient', '--server', proxy.url.origin, '--', 'cat'], {
    stdout: 'ignore',
    stderr: 'ignore',
  })
  await waitUntil(async () => worker.exitCode !== null || (await naru('job result patient a')).code === 0)
  expect([worker.exitCode, refusals]).toEqual([null, []])
})
