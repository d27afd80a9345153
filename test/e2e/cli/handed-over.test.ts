// What is handed to others: a bundle for whoever looks for a fault from afar, without anything secret; and clusters by name, whose keys go
// to nobody else.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, scratchFolder } from '../../support/broker-process.ts'

const { folder, remove } = scratchFolder('handed-over')
const keyFile = join(folder, 'admin.key')
let broker: BrokerProcess
let key: string

async function naru(args: readonly string[], more: Readonly<Record<string, string>> = {}) {
  const { NARU_SERVER: _, NARU_KEY_FILE: __, ...others } = process.env
  const env = { ...others, XDG_CONFIG_HOME: join(folder, 'config'), ...more }
  const child = Bun.spawn([binaryPath(), ...args], { env, stdin: 'ignore', stdout: 'pipe', stderr: 'pipe' })
  const [out, err, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited])
  return { out, err, code }
}

beforeAll(async () => {
  key = (await naru(['key', 'new'])).out.trim()
  writeFileSync(keyFile, key, { mode: 0o600 })
  broker = await BrokerProcess.start({
    data: join(folder, 'data'),
    flags: ['--admin-key-file', keyFile],
    readyMs: 60_000,
  })
}, 180_000)
afterAll(async () => {
  await broker.kill()
  remove()
})

test('a broker that serves is ready; one that does not answer is tried again until the wait is over', async () => {
  expect(await naru(['ready', '--server', broker.url])).toEqual({ out: '', err: '', code: 0 })
  const { code, err } = await naru(['ready', '--wait', '300ms', '--server', 'http://127.0.0.1:1'])
  expect([code, err]).toEqual([5, expect.stringContaining('cannot connect to a broker')])
}, 180_000)

test('a key is asked what it may', async () => {
  const asAdmin = ['--server', broker.url, '--key-file', keyFile]
  const file = join(folder, 'shop.key')
  const made = await naru(['key', 'create', 'shop', '--actions', 'read', '--topics', 'orders', ...asAdmin])
  writeFileSync(file, made.out, { mode: 0o600 })
  const check = (action: string) =>
    naru(['access', 'check', action, '--topic', 'orders', '--server', broker.url, '--key-file', file])
  expect(await check('read')).toMatchObject({ code: 0, out: expect.stringMatching(/^yes: /) })
  expect(await check('write')).toMatchObject({ code: 4, out: expect.stringMatching(/^no: /) })
}, 180_000)

test('a profile is asked where nothing else is said, and its key goes to its own broker only', async () => {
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
  // Without knowing which cluster is meant, none is asked.
  await Bun.write(join(folder, 'config/naru/profiles.json'), '{"used":"shop"}')
  const { code, err } = await naru(['topic', 'list'])
  expect([code, err]).toEqual([1, expect.stringContaining('is not a valid profiles file')])
  expect((await naru(['--version'])).code).toBe(0)
}, 180_000)

/** It takes ten seconds, in which it does nothing. */
async function bundle(name: string, ...more: string[]): Promise<{ out: string; texts: Map<string, string> }> {
  const output = join(folder, `${name}.tar.gz`)
  const asAdmin = ['--server', broker.url, '--key-file', keyFile]
  const { out, err, code } = await naru(['debug', 'bundle', '-o', output, ...asAdmin, ...more])
  expect([code, err]).toEqual([0, ''])
  const texts = new Map<string, string>()
  for (const [path, file] of await new Bun.Archive(await Bun.file(output).bytes()).files())
    texts.set(path, await file.text())
  return { out, texts }
}

test('a bundle tells of the cluster, and has no record, key or secret in it', async () => {
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
  const record = { key: 'customer-7', value: 'a private matter', headers: { note: 'for nobody' } }
  const sent = await fetch(`${broker.url}/v1/topics/orders/records`, {
    method: 'POST',
    headers,
    proxy: '',
    body: JSON.stringify({ records: [record] }),
  })
  expect([sent.status, await sent.text()]).toEqual([200, expect.any(String)])
  const { out, texts } = await bundle('whole')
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
}, 180_000)

test('a bundle has hashes in place of names, or only what is recent, with the end of a log file', async () => {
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
  // A dead record, so that health has a sentence with the names in it.
  const queue = '/v1/topics/private-topic/queues/private-queue'
  await ask('POST', '/v1/topics/private-topic/records', { value: 1 })
  await ask('PUT', queue, { attemptsMax: 1 })
  const { records } = JSON.parse(await ask('POST', `${queue}/receive`)) as { records: { receipt: string }[] }
  await ask('POST', `${queue}/nack`, { receipts: [records[0].receipt] })
  await ask('PUT', '/v1/groups/private-group/offsets', {
    offsets: [{ topic: 'private-topic', partition: 0, nextOffset: 0 }],
  })
  await ask('POST', '/v1/transactions', { name: 'private-worker' })
  const log = join(folder, 'naru.log')
  const recent = '{"time":"2999-01-01T00:00:00.000Z","event":"halt"}\nwhat follows it\n'
  writeFileSync(log, `{"time":"2001-01-01T00:00:00.000Z","event":"starting"}\n${recent}`)
  const [hashed, short] = await Promise.all([
    bundle('hashed', '--hash-names'),
    bundle('short', '--since', '1ms', '--log-file', log),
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
}, 180_000)
