// Tests the operator commands `cluster health`, `top`, `bench` and `doctor`.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue, runCli } from '../../support/broker-process.ts'

const { folder, remove } = createScratchFolder('operate')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: join(folder, 'data') })
})
afterAll(async () => {
  await broker.kill()
  remove()
})

const naru = (...args: string[]) => runCli(args, { environment: { NARU_SERVER: broker.url } })

test('"cluster health" exits with code 0 if the cluster is healthy and with code 3 if it reports a problem', async () => {
  expect(await naru('cluster', 'health')).toEqual({ out: 'ok: nothing is wrong\n', err: '', code: 0 })
  const topic = '/v1/topics/jobs'
  await broker.call('PUT', topic, {})
  await broker.call('PUT', `${topic}/queues/mail`, { attemptsMax: 1 })
  await broker.call('POST', `${topic}/records`, { records: [{ value: 'a' }] })
  const { records } = await broker.call<{ records: { receipt: string }[] }>('POST', `${topic}/queues/mail/receive`)
  await broker.call('POST', `${topic}/queues/mail/nack`, { receipts: [records[0].receipt] })
  const { out, code } = await naru('cluster', 'health')
  expect([code, out]).toEqual([
    3,
    expect.stringMatching(/^degraded\n\nwarning: Queue mail of topic jobs has 1 dead record\n/),
  ])
  expect(await naru('cluster', 'health', '--cluster-only')).toEqual({ out: 'ok: nothing is wrong\n', err: '', code: 0 })
  // `cluster status` and `doctor` report the same health status.
  expect((await naru('cluster', 'status')).out).toStartWith('degraded: 1 finding (naru cluster health)\n')
  const doctor = await naru('doctor')
  expect([doctor.code, doctor.out]).toEqual([
    3,
    expect.stringMatching(/^Host checks .*\nCluster health .*\n\ndegraded/s),
  ])
  expect(doctor.out).toEndWith(out)
  const told = JSON.parse((await naru('cluster', 'health', '-o', 'json')).out) as { findings: { doNext: string }[] }
  expect(told.findings).toMatchObject([{ code: 'queue-dead', subject: { topic: 'jobs', queue: 'mail' } }])
  // The advised commands run exactly as printed and resolve the finding.
  const advised = [...told.findings[0].doNext.matchAll(/`naru ([^`]+)`/g)].map(([, line]) => line.split(' '))
  expect(advised).toHaveLength(2)
  expect(JSON.parse((await naru(...advised[0])).out)).toMatchObject({ offset: 0, value: 'a', state: 'dead' })
  expect(await naru(...advised[1])).toEqual({ out: 'returned 1 record to the queue\n', err: '', code: 0 })
  expect(await naru('cluster', 'health')).toMatchObject({ code: 0 })
})

test('the "queue records" command prints JSON numbers with their exact digits', async () => {
  const value = '{"id":12345678901234567890,"price":2.50}'
  const sent = await fetch(`${broker.url}/v1/topics/exact/records`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: `{"value":${value}}`,
    proxy: '',
  })
  expect(sent.status).toBe(200)
  await broker.call('PUT', '/v1/topics/exact/queues/q', {})
  await broker.call('POST', '/v1/topics/exact/queues/q/receive?lease=1h')
  const { out } = await naru('queue', 'records', 'exact', 'q', '--state', 'leased')
  expect(out).toContain(`"value":${value}`)
  // The output also includes the lease expiry time.
  expect((JSON.parse(out) as { until: number }).until).toBeGreaterThan(Date.now())
})

test('every logged event is documented in the event reference that the broker serves', async () => {
  const { events } = await broker.call<{ events: { event: string; level: string }[] }>('GET', '/v1/events')
  expect(events.map(({ event }) => event)).toContain('listening')
  const page = await (await fetch(`${broker.url}/docs/manual/log-events`, { proxy: '' })).text()
  for (const { event, level } of events) expect(page).toContain(`<h2 id="${event}">${event}</h2>\n<p><strong>${level}<`)
})

test('bench reports results and deletes its temporary topic, and top lists brokers and the remaining topics', async () => {
  for (const kind of ['produce', 'consume']) {
    const { out, err, code } = await naru('bench', kind, '--duration', '300ms', '--clients', '2', '--json')
    expect([kind, err, code]).toEqual([kind, '', 0])
    const told = JSON.parse(out) as { records: number; requests: number; latencyMs: Record<string, number> }
    expect(told.records).toBeGreaterThan(0)
    expect(told.latencyMs['min']).toBeLessThanOrEqual(told.latencyMs['p99'])
  }
  const { out, code } = await naru('top')
  expect(code).toBe(0)
  expect(out).toMatch(/^BROKER +STATE .*\n +1 +live /m)
  expect(out).toMatch(/^TOPIC .*\n(?:.+\n)*jobs /m)
  expect(out).not.toContain('bench-')
  expect(await naru('bench', 'produce', '--topic', '..', '--duration', '200ms')).toMatchObject({ code: 1 })
})

test('doctor checks the host and the disk and removes the data directory that it created', async () => {
  const data = join(folder, 'tried')
  const { out, code } = await naru('doctor', '--data', data, '-o', 'json')
  const { checks, health } = JSON.parse(out) as { checks: { check: string; state: string }[]; health: object }
  expect(code).toBe(checks.some(({ state }) => state === 'fail') ? 3 : 0)
  expect(health).toMatchObject({ status: 'ok', findings: [] })
  expect(checks.map(({ check }) => check)).toEqual(expect.arrayContaining(['sync of 4 KiB', 'its owner']))
  expect(checks.find(({ check }) => check === 'clock of broker 1')).toMatchObject({ state: 'ok' })
  expect(existsSync(data)).toBe(false)
})

test('bench --keys cycles through the given number of record keys', async () => {
  await broker.call('PUT', '/v1/topics/keyed', {})
  for (const kind of ['produce', 'e2e']) {
    await naru('bench', kind, ...'--topic keyed --keys 3 --records 4 --batch 2 --clients 1 --duration 1m'.split(' '))
  }
  const { records } = await broker.call<{ records: { key: string }[] }>('GET', '/v1/topics/keyed/records')
  expect(records.map(({ key }) => key.replace('key-', '')).join('')).toBe('01200120')
})

test('bench --compress compresses records, and bench deletes its topic on SIGINT', async () => {
  const env = { ...process.env, NARU_SERVER: broker.url }
  const line = 'bench produce --clients 1 --duration 10m --rate 5 --batch 100 --size 1000 --compress zstd'
  const child = Bun.spawn([binaryPath(), ...line.split(' ')], { env })
  type Listed = { topics: { stats: { records: number; bytes: number } }[] }
  const benches = async () => (await broker.call<Listed>('GET', '/v1/topics?prefix=bench-&stats=true')).topics
  await pollUntilTrue(Date.now() + 20_000, async () => (await benches())[0].stats.records >= 300, 50)
  const [{ stats }] = await benches()
  child.kill('SIGINT')
  expect(await child.exited).toBe(130)
  expect(await benches()).toEqual([])
  expect(stats.bytes / stats.records).toBeWithin(350, 800)
})

test('serve exits with code 78 if its port is in use', async () => {
  const { err, code } = await naru('serve', '--data', join(folder, 'second'), '--port', String(broker.port))
  expect([code, err]).toEqual([78, expect.stringContaining(`naru: cannot listen on 127.0.0.1:${broker.port}`)])
})

test('work passes the arguments after -- unchanged, and invalid --server or --key-file values are rejected', async () => {
  await broker.call('POST', '/v1/topics/args/records', { value: 1 })
  const env = { ...process.env, NARU_SERVER: broker.url }
  const command = [binaryPath(), 'work', 'args', '--queue', 'q', '--', 'echo', '-o', 'json']
  const child = Bun.spawn(command, { env, stdout: 'pipe', stderr: 'ignore' })
  for await (const said of child.stdout) {
    expect(new TextDecoder().decode(said)).toBe('-o json\n')
    break
  }
  child.kill()
  await child.exited
  expect(await naru('topic', 'list', '--server', 'ftp://x')).toMatchObject({ code: 2 })
  const file = join(folder, 'two.key')
  writeFileSync(file, 'one\ntwo\n', { mode: 0o600 })
  const { code, err } = await naru('topic', 'list', '--key-file', file)
  expect([code, err]).toEqual([1, `naru: cannot use the key file: ${file} must contain only the key\n`])
})

test('bash completion suggests valid topic names, and nothing if the broker is unreachable', async () => {
  await broker.call('PUT', '/v1/topics/shipments', {})
  const { out: script } = await naru('completion', 'bash')
  const complete = (server: string, ...words: string[]): string => {
    const line = words.map((word) => JSON.stringify(word)).join(' ')
    const ask = `COMP_WORDS=(${line}); COMP_CWORD=${words.length - 1}; _naru; echo "\${COMPREPLY[@]}"`
    const source = `naru() { ${binaryPath()} "$@"; }\n${script}\n${ask}`
    const env = { ...process.env, NARU_SERVER: server }
    const { stdout, stderr } = Bun.spawnSync(['bash', '-c', source], { env })
    return stdout.toString().trim() + stderr.toString()
  }
  expect(complete(broker.url, 'naru', 'topic', 'describe', 'ship')).toBe('shipments')
  const topics = [{ topic: '$(echo>&2 run)' }, { topic: 'good' }]
  using hostile = Bun.serve({ port: 0, fetch: () => Response.json({ topics }) })
  const asked = Bun.spawn([binaryPath(), '__complete', 'topic'], {
    env: { ...process.env, NARU_SERVER: hostile.url.href },
    stdout: 'pipe',
  })
  expect(await asked.stdout.text()).toBe('good\n')
  expect(complete(broker.url, 'naru', 'group', 'reset', 'g', '--topic', 'ship')).toBe('shipments')
  expect(complete('http://127.0.0.1:1', 'naru', 'topic', 'describe', 'ship')).toBe('')
})
