// Tests credentials that change or fail while a broker runs: replaced signing keys, invalid tokens from a shared proxy
// address, an unreachable issuer, and a new API key that cannot be written.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import { Worker } from '../../../src/client/index.ts'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { cryptoRandom } from '../../../src/edge/host/index.ts'
import {
  binaryPath,
  BrokerProcess,
  createScratchFolder,
  pollUntilTrue,
  waitUntil,
} from '../../support/broker-process.ts'

const { folder, remove } = createScratchFolder('changing-credentials')
const admin = generateApiKey((bytes) => cryptoRandom.fill(bytes))
const adminFile = join(folder, 'admin.key')
const auditFile = join(folder, 'audit.log')
const failingIssuer = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response('', { status: 502 }) })
let signingKey: CryptoKey
let broker: BrokerProcess

async function replaceSigningKey(): Promise<void> {
  const { privateKey, publicKey } = await generateKeyPair('ES256')
  signingKey = privateKey
  writeFileSync(join(folder, 'keys.json'), JSON.stringify({ keys: [{ ...(await exportJWK(publicKey)), kid: 'k' }] }))
}

function signToken(claims: object = {}): Promise<string> {
  return new SignJWT({ iss: 'corp', aud: 'naru', sub: 'ann', jti: crypto.randomUUID(), ...claims })
    .setProtectedHeader({ alg: 'ES256', kid: 'k' })
    .setExpirationTime('10m')
    .sign(signingKey)
}

async function statusWith(token: string, headers: Record<string, string> = {}): Promise<number> {
  return (await fetch(`${broker.url}/v1/whoami`, { headers: { ...headers, authorization: `Bearer ${token}` } })).status
}

async function openSocket(token: string, headers: Record<string, string> = {}): Promise<WebSocket> {
  const options = { headers: { ...headers, authorization: `Bearer ${token}` } }
  const socket = new WebSocket(`${broker.url.replace('http', 'ws')}/v1/ws`, options as unknown as string[])
  await new Promise((resolve) => socket.addEventListener('open', resolve))
  return socket
}

async function runKeyCommand(line: string): Promise<{ code: number; out: string; err: string }> {
  const env = { ...process.env, NARU_SERVER: broker.url, NARU_KEY_FILE: adminFile }
  const child = Bun.spawn(['sh', '-c', `"$0" key ${line}`, binaryPath()], { env, cwd: folder, stderr: 'pipe' })
  return { out: await child.stdout.text(), err: await child.stderr.text(), code: await child.exited }
}

beforeAll(async () => {
  await replaceSigningKey()
  const issuers = {
    corp: { issuer: 'corp', audience: 'naru', jwks: 'keys.json' },
    down: { issuer: 'down', audience: 'naru', jwks: failingIssuer.url.href },
  }
  writeFileSync(join(folder, 'issuers.json'), JSON.stringify({ issuers }))
  writeFileSync(adminFile, admin, { mode: 0o600 })
  const flags = ['--admin-key-file', adminFile, '--jwt-file', join(folder, 'issuers.json'), '--audit-file', auditFile]
  broker = await BrokerProcess.start({
    data: join(folder, 'data'),
    flags,
    environment: { NARU_TRUSTED_PROXIES: '127.0.0.0/8' },
  })
})
afterAll(async () => {
  await broker.kill()
  await failingIssuer.stop(true)
  remove()
})

test('after a key in the JWKS file is replaced and SIGHUP is sent, tokens signed with the old key are rejected and their WebSockets close', async () => {
  const old = await signToken()
  const socket = await openSocket(old)
  await replaceSigningKey()
  process.kill(broker.pid, 'SIGHUP')
  await waitUntil(async () => (await statusWith(await signToken())) === 200)
  expect(await statusWith(old)).toBe(401)
  await waitUntil(() => socket.readyState === WebSocket.CLOSED)
})

test('a failed fetch of the key set is logged with its cause', async () => {
  expect(await statusWith(await signToken({ iss: 'down' }))).toBe(503)
  await waitUntil(() => /issuer-keys-not-fetched.*status 502/.test(broker.output))
})

test("behind a trusted proxy, repeated invalid tokens throttle that client's invalid tokens, but not its valid tokens or other clients", async () => {
  const client = { 'x-forwarded-for': '192.0.2.1' }
  for (let i = 0; i < 20; i++) expect(await statusWith(await signToken({ aud: 'other' }), client)).toBe(401)
  expect(await statusWith(await signToken({ aud: 'other' }), client)).toBe(429)
  expect(await statusWith(await signToken(), client)).toBe(200)
  expect(await statusWith(await signToken({ aud: 'other' }), { forwarded: 'for=192.0.2.2' })).toBe(401)
  const socket = await openSocket(await signToken(), { 'x-forwarded-for': '192.0.2.3' })
  socket.send(JSON.stringify({ op: 'subscribe', id: 's', topics: ['orders'] }))
  await waitUntil(() => ['192.0.2.2', '192.0.2.3'].every((address) => readFileSync(auditFile).includes(address)))
  socket.close()
})

test.if(existsSync('/dev/full'))(
  'naru key rotate and create change nothing if they cannot write the secret',
  async () => {
    const old = (await runKeyCommand('create shop --actions read --topics orders')).out.trim()
    const id = old.split('_')[1]
    expect(await runKeyCommand(`rotate ${id} > /dev/full`)).toMatchObject({
      code: 1,
      err: expect.stringMatching(/ENOSPC.*was not rotated/),
    })
    expect(await statusWith(old)).toBe(200)
    expect((await runKeyCommand('create lost --actions read --topics orders > /dev/full')).code).toBe(1)
    expect((await runKeyCommand('list')).out).not.toContain('lost')
    expect((await runKeyCommand(`rotate ${id} > new.key`)).code).toBe(0)
    const rotated = readFileSync(join(folder, 'new.key'), 'utf8').trim()
    expect([await statusWith(old), await statusWith(rotated)]).toEqual([401, 200])
  },
)

async function callWith(key: string, method: string, path: string, body?: object) {
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
  return (await fetch(`${broker.url}/v1${path}`, { method, headers, body: JSON.stringify(body) })).json()
}

function createWorkerKey(name: string) {
  const grants = [
    { actions: ['read'], topics: [name] },
    { actions: ['work'], groups: ['q'] },
  ]
  return callWith(admin, 'POST', '/keys', { name, grants })
}

test('a rotation warns about running jobs, and a ticket of the old secret reports the end of the overlap', async () => {
  const { id, key } = await createWorkerKey('overlap')
  expect((await runKeyCommand(`rotate ${id} --overlap 5m`)).err).toContain('Give the workers the new secret')
  const { expiresAt } = await callWith(key, 'POST', '/tickets', {
    topics: ['overlap'],
    unfiltered: true,
    ttlMs: 600_000,
  })
  expect(expiresAt).toBeLessThan(Date.now() + 360_000)
})

test('a worker with a key function survives a rotation without an overlap, and stops after a revocation', async () => {
  const queue = '/topics/renewed/queues/q'
  await callWith(admin, 'PUT', queue, {})
  let current = createWorkerKey('renewed')
  const { id } = await current
  const completed = Promise.withResolvers<void>()
  const key = async () => (await current).key
  const worker = new Worker({
    brokers: broker.url,
    topic: 'renewed',
    queue: 'q',
    key,
    onCompleted: () => completed.resolve(),
  })
  const ended = worker.run(() => {}).catch((error) => error)
  await pollUntilTrue(Date.now() + 60_000, async () => (await callWith(admin, 'GET', queue)).receivers.length > 0)
  current = callWith(admin, 'POST', `/keys/${id}/rotate`, {})
  await current
  await callWith(admin, 'POST', '/topics/renewed/records', { value: 1 })
  expect(await Promise.race([completed.promise, ended])).toBeUndefined()
  await callWith(admin, 'DELETE', `/keys/${id}`)
  expect(await ended).toMatchObject({ code: 'token-invalid' })
})

/** Creates a topic with the queue `q`, and a worker's key in a file. */
async function setUpRotation(topic: string) {
  await callWith(admin, 'PUT', `/topics/${topic}`, {})
  await callWith(admin, 'PUT', `/topics/${topic}/queues/q`, { attemptsMax: 1 })
  const { id, key } = await createWorkerKey(topic)
  const keyFile = join(folder, `${topic}.key`)
  writeFileSync(keyFile, key, { mode: 0o600 })
  return {
    id,
    keyFile,
    send: (...values: string[]) =>
      callWith(
        admin,
        'POST',
        `/topics/${topic}/records`,
        values.map((value) => ({ value })),
      ),
    rotate: async (overlapMs: number): Promise<void> => {
      writeFileSync(keyFile, (await callWith(admin, 'POST', `/keys/${id}/rotate`, { overlapMs })).key)
    },
    whenOldSecretEnds: () => waitUntil(async () => (await statusWith(key)) === 401),
  }
}

test.each([
  ['extension', 3_000],
  ['acknowledgement', 300_000],
])('a job that outlasts the overlap fails no newer job of its %s', async (request, leaseMs) => {
  const { keyFile, send, rotate, whenOldSecretEnds } = await setUpRotation(request)
  const finish = Promise.withResolvers<void>()
  const signals = new Map<unknown, AbortSignal>()
  const outcomes: Record<string, string> = {}
  await using worker = new Worker({
    brokers: broker.url,
    key: () => readFileSync(keyFile, 'utf8'),
    topic: request,
    queue: 'q',
    concurrency: 3,
    leaseMs,
    onCompleted: (_, { value }) => void (outcomes[value as string] = 'completed'),
    onFailed: (_, { value }) => void (outcomes[value as string] = 'failed'),
  })
  void worker.run(async ({ value }, signal) => {
    signals.set(value, signal)
    await finish.promise
    signal.throwIfAborted()
  })
  await send('old')
  await waitUntil(() => signals.size === 1)
  await rotate(1_000)
  await send('a', 'b')
  await waitUntil(() => signals.size === 3)
  await whenOldSecretEnds()
  if (request === 'extension') await waitUntil(() => signals.get('old')!.aborted)
  finish.resolve()
  await waitUntil(() => Object.keys(outcomes).length === 3)
  expect(outcomes).toEqual({ old: 'failed', a: 'completed', b: 'completed' })
})

test.each([
  ['work', ['work', 'work', '--queue', 'q', '--', 'cat']],
  ['follow', ['consume', 'follow', '--follow']],
  ['member', ['consume', 'member', '--follow', '--group', 'q']],
])('the command that runs as %s reads its key file again, and exits once the key is revoked', async (topic, args) => {
  const { id, keyFile, send, rotate, whenOldSecretEnds } = await setUpRotation(topic)
  const grants = [
    { actions: ['read'], topics: [topic] },
    { actions: ['consume'], groups: ['q'] },
  ]
  await callWith(admin, 'PATCH', `/keys/${id}`, { grants })
  const outputFile = join(folder, `${topic}.out`)
  await using child = Bun.spawn(
    [binaryPath(), args[0], '--server', broker.url, '--key-file', keyFile, ...args.slice(1)],
    {
      stdout: Bun.file(outputFile),
      stderr: 'ignore',
    },
  )
  const whenPrinted = (text: string) =>
    waitUntil(() => child.exitCode !== null || readFileSync(outputFile, 'utf8').includes(text))
  await send('before')
  await whenPrinted('before')
  await rotate(500)
  await whenOldSecretEnds()
  await send('after')
  await whenPrinted('after')
  expect(child.exitCode).toBeNull()
  await callWith(admin, 'DELETE', `/keys/${id}`)
  expect(await child.exited).not.toBe(0)
})
