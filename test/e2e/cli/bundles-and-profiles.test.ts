// Tests that debug bundles contain no secrets and that a profile's API key is sent only to that profile's broker. Also
// covers `naru ready` and `naru access check`.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, runCli } from '../../support/broker-process.ts'

const { folder, remove } = createScratchFolder('handed-over')
const keyFile = join(folder, 'admin.key')
let broker: BrokerProcess
let key: string

function naru(args: readonly string[], more: Readonly<Record<string, string>> = {}) {
  const environment = {
    NARU_SERVER: undefined,
    NARU_KEY_FILE: undefined,
    XDG_CONFIG_HOME: join(folder, 'config'),
    ...more,
  }
  return runCli(args, { environment })
}

beforeAll(async () => {
  key = (await naru(['key', 'new'])).out.trim()
  writeFileSync(keyFile, key, { mode: 0o600 })
  broker = await BrokerProcess.start({
    data: join(folder, 'data'),
    flags: ['--admin-key-file', keyFile],
    readyMs: 60_000,
  })
})
afterAll(async () => {
  await broker.kill()
  remove()
})

test('"naru ready" succeeds for a running broker and exits with code 5 if the broker is still unreachable after the --wait duration', async () => {
  expect(await naru(['ready', '--server', broker.url])).toEqual({ out: '', err: '', code: 0 })
  const { code, err } = await naru(['ready', '--wait', '300ms', '--server', 'http://127.0.0.1:1'])
  expect([code, err]).toEqual([5, expect.stringContaining('cannot connect to a broker')])
})

test('access check reports whether an API key may perform an action', async () => {
  const asAdmin = ['--server', broker.url, '--key-file', keyFile]
  const file = join(folder, 'shop.key')
  const made = await naru(['key', 'create', 'shop', '--actions', 'read', '--topics', 'orders', ...asAdmin])
  writeFileSync(file, made.out, { mode: 0o600 })
  const check = (action: string) =>
    naru(['access', 'check', action, '--topic', 'orders', '--server', broker.url, '--key-file', file])
  expect(await check('read')).toMatchObject({ code: 0, out: expect.stringMatching(/^yes: /) })
  expect(await check('write')).toMatchObject({ code: 4, out: expect.stringMatching(/^no: /) })
})

test('a profile accepts the name of a key file that does not exist yet, but not a key', async () => {
  const add = (path) =>
    naru(['profile', 'add', 'later', '--server', broker.url, '--key-file', path], {
      XDG_CONFIG_HOME: join(folder, 'later'),
    })
  for (const path of ['naru_production_eu_west_1_deployer_key_file', 'ab'.repeat(16), 'AB'.repeat(16)])
    expect((await add(path)).code).toBe(0)
  expect(await add(key)).toMatchObject({ code: 1, err: expect.not.stringContaining(key) })
})

test('the active profile supplies the default server, and its API key is not sent to other servers', async () => {
  expect((await naru(['topic', 'list', '--server', broker.url])).code).toBe(4)
  await naru(['profile', 'add', 'shop', '--server', broker.url, '--key-file', keyFile])
  await naru(['profile', 'use', 'shop'])
  expect((await naru(['profile', 'list'])).out).toContain(`*  shop  ${broker.url}  ${keyFile}`)
  expect(statSync(join(folder, 'config/naru/profiles.json')).mode & 0o777).toBe(0o600)
  expect((await naru(['topic', 'list'])).code).toBe(0)
  const seen: (string | null)[] = []
  using other = Bun.serve({
    port: 0,
    fetch: ({ headers }) => {
      seen.push(headers.get('authorization'))
      return Response.json({ topics: [], after: null })
    },
  })
  await naru(['topic', 'list', '--server', other.url.href])
  await naru(['topic', 'list'], { NARU_SERVER: other.url.href })
  expect(seen).toEqual([null, null])
  expect(await naru(['topic', 'list'], { NARU_PROFILE: 'none' })).toMatchObject({ code: 2 })
  // If the profiles file is invalid, the target cluster is unknown, so the command fails without sending a request.
  await Bun.write(join(folder, 'config/naru/profiles.json'), '{"used":"shop"}')
  const { code, err } = await naru(['topic', 'list'])
  expect([code, err]).toEqual([1, expect.stringContaining('is not a valid profiles file')])
  expect((await naru(['--version'])).code).toBe(0)
})

/** Runs `naru debug bundle` and extracts its files. The command takes ten seconds, mostly idle. */
async function collectBundle(name: string, ...more: string[]): Promise<{ out: string; texts: Map<string, string> }> {
  const output = join(folder, `${name}.tar.gz`)
  const asAdmin = ['--server', broker.url, '--key-file', keyFile]
  const { out, err, code } = await naru(['debug', 'bundle', '-o', output, ...asAdmin, ...more])
  expect([code, err]).toEqual([0, ''])
  const texts = new Map<string, string>()
  for (const [path, file] of await new Bun.Archive(await Bun.file(output).bytes()).files())
    texts.set(path, await file.text())
  return { out, texts }
}

test('a debug bundle describes the cluster and contains no record data or API key', async () => {
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
  const record = { key: 'customer-7', value: 'a private matter', headers: { note: 'for nobody' } }
  const sent = await fetch(`${broker.url}/v1/topics/orders/records`, {
    method: 'POST',
    headers,
    proxy: '',
    body: JSON.stringify({ records: [record] }),
  })
  expect([sent.status, await sent.text()]).toEqual([200, expect.any(String)])
  const { out, texts } = await collectBundle('whole')
  expect([...texts.keys()].sort()).toContain('events-1.json')
  for (const name of texts.keys()) if (name !== 'contents.txt') expect(out).toContain(`${name}: `)
  expect(texts.get('topics.json')).toContain('"orders"')
  expect(texts.get('metrics-3.txt')).toContain('naru_produce_records_total 1')
  expect(JSON.parse(texts.get('health.json')!)).toMatchObject({ broker: 1 })
  expect(texts.get('events-1.json')).toContain(`--admin-key-file ${keyFile}`)
  const all = [...texts.values()].join('\n')
  for (const secret of [key, key.split('_').at(-1)!, record.key, record.value, record.headers.note]) {
    expect(all).not.toContain(secret)
  }
})

test('debug bundle hashes names with --hash-names, and includes only recent events and log lines with --since', async () => {
  const ask = async (method: string, path: string, body?: object): Promise<string> => {
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
    const answer = await fetch(broker.url + path, {
      method,
      headers,
      proxy: '',
      ...(body && { body: JSON.stringify(body) }),
    })
    const text = await answer.text()
    expect(answer.ok, text).toBe(true)
    return text
  }
  // Create a dead record so that a health finding mentions the topic and queue names.
  const queue = '/v1/topics/private-topic/queues/private-queue'
  await ask('POST', '/v1/topics/private-topic/records', { value: 1 })
  await ask('PUT', queue, { attemptsMax: 1 })
  const { records } = JSON.parse(await ask('POST', `${queue}/receive`)) as { records: { receipt: string }[] }
  await ask('POST', `${queue}/nack`, { receipts: [records[0].receipt] })
  await ask('PUT', '/v1/groups/private-group/offsets', {
    offsets: [{ topic: 'private-topic', partition: 0, nextOffset: 0 }],
  })
  await ask('POST', '/v1/transactions', { name: 'private-worker', timeoutMs: 900_000 })
  const log = join(folder, 'naru.log')
  const recent = '{"time":"2999-01-01T00:00:00.000Z","event":"halt"}\nwhat follows it\n'
  writeFileSync(log, `{"time":"2001-01-01T00:00:00.000Z","event":"starting"}\n${recent}`)
  const [hashed, short] = await Promise.all([
    collectBundle('hashed', '--hash-names'),
    collectBundle('short', '--since', '1ms', '--log-file', log),
  ])
  expect(short.texts.get('log.txt')).toBe(recent)
  expect(short.texts.get('events-1.json')).not.toContain('"starting"')
  expect(short.texts.get('stats.json')).toContain('"stepMs"')
  expect(hashed.texts.get('events-1.json')).toContain('"starting"')
  for (const file of ['health.json', 'groups.json', 'transactions.json', 'metrics-3.txt']) {
    expect(short.texts.get(file)).toContain('private-')
  }
  expect([...hashed.texts.values()].join('\n')).not.toMatch(/private-|127\.0\.0\.1/)
  const names = (await Bun.file(join(folder, 'hashed.tar.gz.names.json')).json()) as Record<string, string>
  const topic = Object.keys(names).find((hash) => names[hash] === 'private-topic')!
  expect(hashed.texts.get('topics.json')).toContain(`"topic":"${topic}"`)
  expect(hashed.texts.get('metrics-3.txt')).toContain(`topic="${topic}"`)
})
