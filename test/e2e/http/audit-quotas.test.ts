// Tests the audit log and the quotas of the executable.

import { expect, test } from 'bun:test'
import { readFileSync, renameSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { cryptoRandom } from '../../../src/edge/host/index.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue, waitUntil } from '../../support/broker-process.ts'

const WAIT_TIMEOUT_MS = 15_000
const QUOTA_BYTES_PER_S = 100_000
/** A payload size that exceeds the quota's two-second burst allowance. */
const OVER_BURST_BYTES = 4 * QUOTA_BYTES_PER_S
/** A payload size that exhausts the quota for seven seconds, which outlasts a pause on a busy host. */
const FAR_OVER_BURST_BYTES = 9 * QUOTA_BYTES_PER_S

interface AuditEntry {
  principal: string
  action: string
  resource: Record<string, unknown>
  status: number
  code?: string
}

test('a broker audits changes and denied requests without logging secrets, and enforces produce and fetch quotas', async () => {
  const { folder, remove } = createScratchFolder('audit')
  const admin = generateApiKey((bytes) => cryptoRandom.fill(bytes))
  const adminFile = join(folder, 'admin.key')
  const auditFile = join(folder, 'audit.log')
  writeFileSync(adminFile, admin, { mode: 0o600 })
  const broker = await BrokerProcess.start({
    data: join(folder, 'data'),
    flags: [
      '--admin-key-file',
      adminFile,
      '--audit-file',
      auditFile,
      '--quota-produce-bytes-per-s',
      String(QUOTA_BYTES_PER_S),
      '--quota-fetch-bytes-per-s',
      String(QUOTA_BYTES_PER_S),
    ],
  })
  const ask = async (key: string, method: string, path: string, body?: string | object): Promise<Response> =>
    fetch(broker.url + path, {
      method,
      headers: { authorization: `Bearer ${key}` },
      ...(body === undefined ? {} : { body: typeof body === 'string' ? body : JSON.stringify(body) }),
    })
  const make = async (name: string): Promise<{ id: string; key: string }> => {
    const grants = [{ actions: ['read', 'write'], topics: ['orders', 'bulk'] }]
    const headers = { authorization: `Bearer ${admin}`, 'content-type': 'application/json' }
    const sent = { method: 'POST', headers, body: JSON.stringify({ name, grants }) }
    return (await (await fetch(`${broker.url}/v1/keys`, sent)).json()) as { id: string; key: string }
  }
  const lines = (file = auditFile): AuditEntry[] =>
    readFileSync(file, 'utf8')
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as AuditEntry)
  try {
    const [shop, reader, other] = [await make('shop'), await make('reader'), await make('other')]
    expect((await ask(admin, 'PUT', '/v1/topics/orders')).status).toBe(201)
    expect((await ask(shop.key, 'DELETE', '/v1/topics/orders')).status).toBe(403)
    expect((await ask(shop.key, 'POST', '/v1/topics/orders/records', 'a record of ours')).status).toBe(200)
    const ticket = (await (
      await fetch(`${broker.url}/v1/tickets`, {
        method: 'POST',
        headers: { authorization: `Bearer ${shop.key}`, 'content-type': 'application/json' },
        body: '{"topics":["orders"],"unfiltered":true}',
      })
    ).json()) as { ticket: string }
    expect((await fetch(`${broker.url}/v1/topics/secret/records?ticket=${ticket.ticket}`)).status).toBe(403)
    const told = lines().map(({ principal, action, resource, status }) => [principal, action, resource, status])
    expect(told).toEqual([
      ...[shop, reader, other].map(({ id }) => ['key:admin-file', 'createKey', { made: `/v1/keys/${id}` }, 201]),
      ['key:admin-file', 'createTopic', { topic: 'orders' }, 201],
      [`key:${shop.id}`, 'deleteTopic', { topic: 'orders' }, 403],
      [`key:${shop.id}`, 'fetch', { topic: 'secret' }, 403],
    ])
    expect(statSync(auditFile).mode & 0o777).toBe(0o600)
    renameSync(auditFile, `${auditFile}.1`)
    process.kill(broker.pid, 'SIGHUP')
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => statSync(auditFile).size === 0)

    // After 20 invalid keys, the broker stops checking unknown keys from this address. It still accepts a key that it
    // has already verified.
    const guesses = Array.from({ length: 30 }, () => generateApiKey((bytes) => cryptoRandom.fill(bytes)))
    const statuses: number[] = []
    for (const guess of guesses) statuses.push((await ask(guess, 'GET', '/v1/topics')).status)
    expect([statuses.slice(0, 20), statuses.slice(20)]).toEqual([Array(20).fill(401), Array(10).fill(429)])
    expect((await ask(shop.key, 'GET', '/v1/topics')).status).toBe(200)
    const refused = lines()
    expect(refused[0]).toMatchObject({ principal: 'anonymous', status: 401, code: 'token-invalid' })
    expect(refused.length).toBeLessThanOrEqual(30)

    // A short request over the quota is rejected. A streaming upload and a subscriber are throttled instead, and lose
    // no records.
    const value = 'x'.repeat(OVER_BURST_BYTES)
    expect((await ask(admin, 'POST', '/v1/topics/orders/records', value)).status).toBe(200)
    // The largest record goes to another topic, so that the throttled subscriber does not have to read it.
    expect((await ask(admin, 'PUT', '/v1/topics/bulk')).status).toBe(201)
    const largest = 'x'.repeat(FAR_OVER_BURST_BYTES)
    expect((await ask(shop.key, 'POST', '/v1/topics/bulk/records', largest)).status).toBe(200)
    const soon = await ask(shop.key, 'POST', '/v1/topics/orders/records', 'more')
    expect([soon.status, Number(soon.headers.get('retry-after'))]).toEqual([429, expect.any(Number)])
    expect(await soon.json()).toMatchObject({
      code: 'quota',
      outcome: 'none',
      quota: 'produceBytes',
      limitPerS: QUOTA_BYTES_PER_S,
    })
    expect((await ask(other.key, 'POST', '/v1/topics/orders/records', 'of somebody else')).status).toBe(200)
    const started = performance.now()
    const upload = `${'y'.repeat(999)}\n`.repeat(OVER_BURST_BYTES / 1_000)
    const stream = new Response(upload).body!.pipeThrough(new TransformStream())
    const streamed = await fetch(`${broker.url}/v1/topics/orders/records?split=lines`, {
      method: 'POST',
      headers: { authorization: `Bearer ${reader.key}` },
      body: stream,
    })
    expect(await streamed.json()).toMatchObject({ count: OVER_BURST_BYTES / 1_000 })
    // The burst is not throttled, but the remaining bytes are.
    expect(performance.now() - started).toBeGreaterThan(1_000)

    const socket = new WebSocket(`${broker.url.replace('http', 'ws')}/v1/ws`, [
      'naru.v1.json',
      `bearer.${Buffer.from(other.key).toString('base64url')}`,
    ])
    let records = 0
    const watched = performance.now()
    socket.onopen = () => socket.send('{"op":"subscribe","id":"s","topics":["orders"]}')
    socket.onmessage = ({ data }) => {
      const message = JSON.parse(String(data)) as { op: string; records?: unknown[] }
      if (message.op === 'records') records += message.records!.length
    }
    await pollUntilTrue(Date.now() + 60_000, async () => records === 3 + OVER_BURST_BYTES / 1_000)
    expect(performance.now() - watched).toBeGreaterThan(1_000)
    socket.close()

    const everything = [broker.output, readFileSync(`${auditFile}.1`, 'utf8'), readFileSync(auditFile, 'utf8')].join()
    const metrics = await (await ask(admin, 'GET', '/metrics')).text()
    for (const secret of [admin, shop.key, ticket.ticket, guesses[0], guesses[29], 'a record of ours']) {
      expect([secret, everything.includes(secret) || metrics.includes(secret)]).toEqual([secret, false])
    }
  } finally {
    await broker.kill()
    remove()
  }
})

test('a per-key quota limits that key and does not affect other keys', async () => {
  const { folder, remove } = createScratchFolder('key-quota')
  const admin = generateApiKey((bytes) => cryptoRandom.fill(bytes))
  const adminFile = join(folder, 'admin.key')
  writeFileSync(adminFile, admin, { mode: 0o600 })
  const broker = await BrokerProcess.start({
    data: join(folder, 'data'),
    flags: ['--admin-key-file', adminFile, '--audit-file', join(folder, 'audit.log')],
  })
  const ask = (key: string, method: string, path: string, body?: object): Promise<Response> => {
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
    return fetch(broker.url + path, { method, headers, ...(body && { body: JSON.stringify(body) }) })
  }
  const make = async (more: object): Promise<{ id: string; key: string }> => {
    const grants = [{ actions: ['read', 'write'], topics: ['orders'] }]
    return (await (await ask(admin, 'POST', '/v1/keys', { name: 'x', grants, ...more })).json()) as {
      id: string
      key: string
    }
  }
  try {
    await ask(admin, 'PUT', '/v1/topics/orders', {})
    const quota = { requestsPerS: 1, waiting: 1 }
    const [small, other] = [await make({ quota }), await make({})]
    expect(await (await ask(small.key, 'GET', '/v1/whoami')).json()).toMatchObject({ quota })
    const path = '/v1/topics/orders/records'
    const many = async (key: string): Promise<Response[]> => {
      const answers: Response[] = []
      for (let i = 0; i < 50; i++) answers.push(await ask(key, 'POST', path, { value: i }))
      return answers
    }
    const over = (await many(small.key)).filter(({ status }) => status === 429)
    expect(over.length).toBeGreaterThan(0)
    expect(Number(over[0].headers.get('retry-after'))).toBeGreaterThan(0)
    expect(await over[0].json()).toMatchObject({ code: 'quota', quota: 'requests', limitPerS: 1, outcome: 'none' })
    expect((await many(other.key)).every(({ status }) => status === 200)).toBe(true)

    // Remove the request rate limit, but keep the limit of one long-lived request.
    expect((await ask(admin, 'PATCH', `/v1/keys/${small.id}`, { quota: { waiting: 1 } })).status).toBe(200)
    const shown = `bearer.${Buffer.from(small.key).toString('base64url')}`
    const socket = new WebSocket(`${broker.url.replace('http', 'ws')}/v1/ws`, ['naru.v1.json', shown])
    await new Promise((resolve) => (socket.onmessage = resolve))
    const polled = await ask(small.key, 'GET', `${path}?from=latest&wait=30s`)
    expect([polled.status, polled.headers.get('retry-after')]).toEqual([429, '1'])
    expect(await polled.json()).toMatchObject({ quota: 'waiting', limit: 1 })
    expect((await many(small.key)).every(({ status }) => status === 200)).toBe(true)
    // An operation that is denied over a WebSocket is also audited.
    const refused = new Promise((resolve) => (socket.onmessage = resolve))
    socket.send('{"op":"subscribe","id":"s","topics":["secret"]}')
    await refused
    const last = (): { action: string } =>
      JSON.parse(readFileSync(join(folder, 'audit.log'), 'utf8').trim().split('\n').at(-1)!)
    await waitUntil(async () => last().action === 'socket subscribe')
    expect(last()).toMatchObject({
      principal: `key:${small.id}`,
      address: '127.0.0.1',
      action: 'socket subscribe',
      resource: { topic: 'secret' },
      status: 403,
      code: 'not-allowed',
    })
    socket.close()
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () => (await ask(small.key, 'GET', `${path}?from=latest&wait=1ms`)).ok,
    )
  } finally {
    await broker.kill()
    remove()
  }
})
