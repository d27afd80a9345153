// Tests options shared by many commands, and the `--acks` and `--transaction` options of `naru produce`.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue, runCli } from '../../support/broker-process.ts'

const UNREACHABLE_URL = 'http://127.0.0.1:1'
const { folder, remove } = createScratchFolder('options')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: join(folder, 'data'), readyMs: 60_000 })
})
afterAll(async () => {
  await broker.kill()
  remove()
})

function spawnNaru(line: string): Bun.Subprocess<'pipe', 'pipe', 'pipe'> {
  const env = { ...process.env, NARU_SERVER: broker.url }
  return Bun.spawn([binaryPath(), ...line.split(' ')], { env, stdin: 'pipe', stdout: 'pipe', stderr: 'pipe' })
}

const naru = (line: string, input = '') => runCli(line.split(' '), { input, environment: { NARU_SERVER: broker.url } })

test('--server with several brokers picks a ready one and skips those that are down, hanging or starting', async () => {
  using hanging = Bun.serve({ port: 0, fetch: () => new Promise<Response>(() => {}) })
  using starting = Bun.serve({ port: 0, fetch: () => new Response('', { status: 503 }) })
  const all = [UNREACHABLE_URL, hanging.url.href, starting.url.href, `127.0.0.1:${broker.port}`].join(',')
  expect(await naru(`topic create several --server ${all}`)).toMatchObject({ err: '', code: 0 })
  expect(await naru(`produce several -q --server ${UNREACHABLE_URL},${broker.url}`, 'one\n')).toEqual({
    out: '',
    err: '',
    code: 0,
  })
  expect(await broker.readValues('several')).toEqual(['one'])
  const none = await naru(`topic list --server ${UNREACHABLE_URL},${UNREACHABLE_URL}/b`)
  expect([none.code, none.err]).toEqual([
    5,
    expect.stringContaining(`cannot connect to a broker at ${UNREACHABLE_URL} or ${UNREACHABLE_URL}/b: `),
  ])
})

test('a long-running command fails over to another broker if its current broker stops', async () => {
  let isAsked = false
  using first = Bun.serve({
    port: 0,
    fetch: ({ url }, server) => {
      if (url.endsWith('/readyz')) return new Response('')
      isAsked = true
      void server.stop(true)
      return new Response('')
    },
  })
  using second = Bun.serve({
    port: 0,
    fetch: () =>
      Response.json({ status: 'ok', clusterStatus: 'ok', findings: [], causes: [] }, { status: isAsked ? 200 : 503 }),
  })
  const told = await naru(`cluster health --wait 1m --server ${first.url.href},${second.url.href}`)
  expect([told, isAsked]).toEqual([{ out: 'ok: nothing is wrong\n', err: '', code: 0 }, true])
})

test('produce sends the --acks value to the broker and rejects --acks 1 with --transaction', async () => {
  const asked: (string | null)[] = []
  using proxy = Bun.serve({
    port: 0,
    fetch: async (request) => {
      const { pathname, search, searchParams } = new URL(request.url)
      const { method, headers } = request
      const body = await request.bytes()
      if (pathname.startsWith('/v1/topics/') && body.length > 0) asked.push(searchParams.get('acks'))
      headers.delete('transfer-encoding')
      return fetch(broker.url + pathname + search, { method, headers, proxy: '', ...(body.length > 0 && { body }) })
    },
  })
  const said = async (more: string): Promise<string> =>
    (await naru(`produce acked --server ${proxy.url.href} ${more}`, 'one\n')).err
  expect(await said('--acks 0')).toBe('1 record sent to acked\n')
  expect(await said('--acks 1 --idempotency-key k')).toBe('1 record stored in acked\n')
  expect(await said('--acks 1 --transaction')).toContain('require --acks all')
  expect(asked).toEqual(['0', '1'])
})

test('produce --transaction commits all lines, or none if a line is invalid or the command is interrupted', async () => {
  const line = 'produce whole --transaction --format ndjson'
  expect(await naru(line, '1\n2\n')).toEqual({ out: '', err: '2 records committed to whole\n', code: 0 })
  expect(await naru(line, '3\n{\n')).toMatchObject({
    err: expect.stringContaining('(no records were committed)'),
    code: 1,
  })
  const interrupted = spawnNaru(line)
  void interrupted.stdin.write('4\n')
  void interrupted.stdin.flush()
  await pollUntilTrue(Date.now() + 60_000, async () =>
    (await broker.readValues('whole', 'isolation=uncommitted')).includes(4),
  )
  interrupted.kill('SIGINT')
  expect(await interrupted.exited).toBe(130)
  // This record becomes readable only after all earlier transactions have ended.
  await broker.call('POST', '/v1/topics/whole/records', { value: 5 })
  await pollUntilTrue(Date.now() + 60_000, async () => (await broker.readValues('whole')).includes(5))
  expect(await broker.readValues('whole')).toEqual([1, 2, 5])
})
