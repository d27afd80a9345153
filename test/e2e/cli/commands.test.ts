// Tests CLI commands as scripts use them: confirmation of destructive commands, single-line errors that can be found in
// the broker's log, and commands for the operator API.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, runCli } from '../../support/broker-process.ts'

const { folder, remove } = createScratchFolder('commands')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: join(folder, 'data'), readyMs: 60_000 })
  const records = ['ann', 'bob', 'ann'].map((key, n) => ({ key, value: { n, item: n === 1 ? 'rope' : 'tea' } }))
  await broker.call('POST', '/v1/topics/orders/records', { records })
})
afterAll(async () => {
  await broker.kill()
  remove()
})

const naru = (line: string, server = broker.url) => runCli(line.split(' '), { environment: { NARU_SERVER: server } })

const parseNdjson = (out: string): unknown[] =>
  out
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line) as unknown)

test('"queue delete" succeeds without --yes if it is not run from a terminal', async () => {
  await broker.call('PUT', '/v1/topics/orders/queues/old', {})
  expect(await naru('queue delete orders old')).toEqual({ code: 0, out: 'deleted old\n', err: '' })
})

test.each([
  ['topic describe none', 1, /^Topic "none" does not exist \(unknown-topic, request 1-\w+-\w+\)$/],
  [
    'topic alter orders',
    1,
    /^at least one of the fields "config", "replicationFactor" and "partitioner" is required \(invalid, /,
  ],
  ['topic create a --config x=1 y=2', 1, /^\/config\/x: (?!.*\/config\/x).*; \/config\/y: /],
  ['topic lsit', 2, /^unknown command 'lsit'.*list/],
  ['topic list -o yaml', 2, /^-o must be table, wide, json or ndjson$/],
  ['cluster reassign orders 0', 2, /^specify the target broker IDs/],
  ['consume orders --format xml', 2, /^--format must be/],
  ['consume orders --search ann', 2, /key=/],
  ['debug bundle -o /dev/null/bundle', 1, /^cannot write /],
] as const)('a failed command prints exactly one error line: %s', async (line, expected, said) => {
  const { out, err, code } = await naru(line)
  expect([code, out, err.split('\n').length, err.slice(0, 6)]).toEqual([expected, '', 2, 'naru: '])
  expect(err.slice(6, -1)).toMatch(said)
})

test('the CLI reports a server that is not a Naru broker, and times out after --timeout if the server hangs', async () => {
  using page = Bun.serve({ port: 0, fetch: () => new Response('<html>') })
  expect(await naru('topic list', page.url.href)).toMatchObject({
    code: 1,
    err: expect.stringContaining('is not a Naru broker'),
  })
  using hanging = Bun.serve({ port: 0, fetch: () => new Promise<Response>(() => {}) })
  const given = await naru('topic list --timeout 200ms', hanging.url.href)
  expect(given).toMatchObject({ code: 5, err: expect.stringContaining('timed out after 200 ms') })
})

test('"naru ready" and "naru consume" fail after --timeout if the broker hangs before or during its response', async () => {
  // Joining and leaving a group succeed, so that the poll is the request that hangs.
  using hanging = Bun.serve({
    port: 0,
    fetch: ({ method }) => (['PUT', 'DELETE'].includes(method) ? Response.json({}) : new Promise<Response>(() => {})),
  })
  using stalling = Bun.serve({
    port: 0,
    fetch: () =>
      new Response(new ReadableStream({ start: (body) => body.enqueue('1\n') }), {
        headers: { 'content-type': 'application/x-ndjson' },
      }),
  })
  for (const [line, { url }] of [
    ['ready', hanging],
    ['consume orders', hanging],
    ['consume orders --group billing', hanging],
    ['consume orders', stalling],
  ] as const) {
    const { code, err } = await naru(`${line} --timeout 500ms`, url.href)
    expect([line, code, err]).toEqual([line, 5, expect.stringContaining('timed out after 500 ms')])
  }
  expect(await naru('consume orders --follow --timeout 1s')).toMatchObject({ code: 2 })
  expect(await naru('consume orders --limit 1 --timeout 1m')).toMatchObject({ code: 0, err: '' })
})

test('cluster health --wait waits for a starting broker, and --watch prints only status changes', async () => {
  const statuses = [null, 'ok', 'ok', 'ok', null]
  using starting = Bun.serve({
    port: 0,
    fetch: () => {
      const status = statuses.shift() ?? null
      if (status !== null) return Response.json({ status, clusterStatus: status, findings: [], causes: [] })
      return Response.json({ detail: 'It is starting' }, { status: statuses.length > 0 ? 503 : 401 })
    },
  })
  const well = 'ok: nothing is wrong\n'
  expect(await naru('cluster health --wait 1m', starting.url.href)).toEqual({ out: well, err: '', code: 0 })
  const { out, code } = await naru('cluster health --watch', starting.url.href)
  expect([code, out]).toEqual([4, expect.stringMatching(/^\S+Z ok: nothing is wrong\n$/)])
})

test('topic grow adds partitions, and topic list -o ndjson prints one line per topic', async () => {
  await broker.call('PUT', '/v1/topics/grown', {})
  expect((await naru('topic grow grown --partitions 3')).out).toMatch(/^ +2 +active /m)
  expect(parseNdjson((await naru('topic list -o ndjson')).out)).toMatchObject([
    { topic: 'grown', partitions: 3 },
    { topic: 'orders' },
  ])
  expect(JSON.parse((await naru('topic list -ojson')).out)).toHaveLength(2)
})

test('consume --search returns all matching records, even if they span several responses', async () => {
  const found = async (asked: string): Promise<unknown[]> => parseNdjson((await naru(`consume ${asked}`)).out)
  expect(await found('orders --search key=ann')).toMatchObject([{ offset: 0 }, { offset: 2 }])
  expect(await found('orders --search contains=rope')).toMatchObject([{ key: 'bob' }])
  expect(await found('orders --search key=ann --search /n=2')).toMatchObject([{ offset: 2 }])
  expect(await found('orders --search key=ann --limit 1')).toMatchObject([{ offset: 0 }])
  const records = Array.from({ length: 6_000 }, () => ({ value: 'x' }))
  for (let i = 0; i < 2; i++) await broker.call('POST', '/v1/topics/many/records', { records })
  expect(await found('many --search contains=x')).toHaveLength(12_000)
})

test('schedule put preserves the exact digits of JSON numbers in --value', async () => {
  await naru('schedule put exact --topic exact --every 1h --value {"id":12345678901234567890,"price":2.50}')
  await broker.call('POST', '/v1/schedules/exact/run')
  const { out } = await naru('consume exact --follow --limit 1')
  expect(out).toBe('{"id":12345678901234567890,"price":2.50}\n')
})

test('key rotate prints a new secret and invalidates the old one if --overlap is 0s', async () => {
  const grants = [{ actions: ['read'], topics: ['orders'] }]
  const made = await broker.call<{ id: string; key: string }>('POST', '/v1/keys', { name: 'shop', grants })
  const { out } = await naru(`key rotate ${made.id} --overlap 0s`)
  const statusOf = async (key: string): Promise<number> =>
    (await fetch(`${broker.url}/v1/whoami`, { headers: { authorization: `Bearer ${key}` }, proxy: '' })).status
  expect([await statusOf(made.key), await statusOf(out.trim())]).toEqual([401, 200])
})

test('bench measures end-to-end and queue delivery, and --compare compares with an earlier run', async () => {
  const before = join(folder, 'before.json')
  for (const kind of ['e2e', 'queue']) {
    const { out, err, code } = await naru(`bench ${kind} --records 40 --batch 2 --clients 2 --duration 1m --json`)
    expect([kind, err, code]).toEqual([kind, '', 0])
    expect(JSON.parse(out)).toMatchObject({ kind, records: 40, lost: 0, doubled: 0 })
    await Bun.write(before, out)
  }
  const { out } = await naru(`bench queue --records 10 --duration 1m --compare ${before}`)
  expect(out).toMatch(/^records\/s +\d+ +\d+ +[\d.]+ ×$/m)
  expect(await broker.call('GET', '/v1/topics?prefix=bench')).toMatchObject({ topics: [] })
  const refused = await naru('bench produce --acks 7 --duration 100ms')
  expect([refused.code, /NaN|Infinity/.test(refused.out)]).toEqual([1, false])
})

test('bench --rate does not wait for sends that are scheduled after --duration ends', async () => {
  // The first send of the last client is scheduled 99 seconds after the start.
  const { out } = await naru('bench produce --rate 1 --clients 100 --duration 500ms --json')
  expect((JSON.parse(out) as { seconds: number }).seconds).toBeLessThan(90)
})

test('bench reports lost and duplicated records and exits with code 1', async () => {
  const kept: unknown[] = []
  let produced = 0
  using faulty = Bun.serve({
    port: 0,
    fetch: async (request) => {
      if (request.method === 'POST') {
        const { records } = (await request.json()) as { records: unknown[] }
        kept.push(...[records, [], [...records, ...records]][produced++])
      }
      if (request.method !== 'GET') return Response.json({ count: 1 })
      await Bun.sleep(20)
      return Response.json({ cursor: 'c', records: kept.splice(0) })
    },
  })
  const { out, code } = await naru('bench e2e --records 3 --clients 1 --duration 1m --json', faulty.url.href)
  expect([code, JSON.parse(out)]).toMatchObject([1, { records: 2, lost: 1, doubled: 1 }])
})
