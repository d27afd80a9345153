// Tests settings and credentials as people write them: files with a byte order mark, origins that are copied from an
// address bar, mistakes in the config file, and an API key as a Basic password.

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { testRequiring } from '../../support/requirements.ts'
import { runShellScript, ShellRun } from '../../support/shell.ts'

const { folder, remove } = createScratchFolder('edited-settings')
const logFile = join(folder, 'broker.log')
const signer = await generateKeyPair('ES256')
let broker: BrokerProcess
let key: string

function writeFile(name: string, content: string | Uint8Array): string {
  writeFileSync(join(folder, name), content, { mode: 0o600 })
  return join(folder, name)
}

const withMark = (value: unknown): string => `\ufeff${JSON.stringify(value)}`

beforeAll(async () => {
  key = (await runShellScript(`"${binaryPath()}" key new`, folder)).trim()
  writeFile('keys.json', withMark({ keys: [{ ...(await exportJWK(signer.publicKey)), alg: 'ES256', kid: 'k' }] }))
  const issuers = { issuers: { test: { issuer: 'https://id.example', audience: 'naru', jwks: 'keys.json' } } }
  const config = {
    adminKeyFile: writeFile('admin.key', `\ufeff${key}\r\n`),
    jwtFile: writeFile('issuers.json', withMark(issuers)),
  }
  const origins = 'https://a.example, https://b.example/,HTTPS://C.Example,https://d.example:443'
  const flags = [
    '--config',
    writeFile('naru.json', Buffer.from(withMark(config), 'utf16le')),
    '--allow-origins',
    origins,
  ]
  broker = await BrokerProcess.start({ data: join(folder, 'data'), flags, outputFile: logFile })
})

afterAll(async () => {
  await broker.kill()
  remove()
})

async function statusWith(authorization: string): Promise<number> {
  return (await fetch(`${broker.url}/v1/whoami`, { headers: { authorization } })).status
}

function preflight(origin: string, path: string, method = 'POST'): Promise<Response> {
  return fetch(broker.url + path, { method: 'OPTIONS', headers: { origin, 'access-control-request-method': method } })
}

test('Basic authentication accepts the key as the password, or as a user name without a password', async () => {
  const statuses = [`x:${key}`, `:${key}`, `${key}:`, `${key}:other`, 'x:wrong', key].map((text) =>
    statusWith(`Basic ${btoa(text)}`),
  )
  expect(await Promise.all(statuses)).toEqual([200, 200, 200, 401, 401, 401])
})

test('verifies a JWT with issuer and key set files that start with a byte order mark', async () => {
  const token = await new SignJWT({ iss: 'https://id.example', aud: 'naru', sub: 'ann' })
    .setProtectedHeader({ alg: 'ES256', kid: 'k' })
    .setExpirationTime('10m')
    .sign(signer.privateKey)
  expect(await statusWith(`Bearer ${token}`)).toBe(200)
})

testRequiring('openssl')('serves and verifies TLS with PEM files that start with a byte order mark', async () => {
  const subject = '-subj /CN=localhost -addext subjectAltName=DNS:localhost,IP:127.0.0.1'
  await runShellScript(
    `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes ${subject} -keyout k -out c`,
    folder,
  )
  const marked = (name: string): string => `\ufeff${readFileSync(join(folder, name), 'utf8')}`
  const cert = writeFile('cert.pem', marked('c'))
  const flags = [
    '--tls-cert',
    cert,
    '--tls-key',
    writeFile('key.pem', Buffer.from(marked('k'), 'utf16le')),
    '--tls-ca',
    cert,
  ]
  const secure = await BrokerProcess.start({ data: join(folder, 'tls-data'), flags, caFile: join(folder, 'c') })
  try {
    const command = `"${binaryPath()}" topic create t --server ${secure.url} --ca cert.pem`
    expect(await new ShellRun(command, folder).result).toMatchObject({ code: 0 })
  } finally {
    await secure.kill()
  }
})

test('--allow-origins ignores spaces, a trailing slash, letter case and the default port', async () => {
  for (const name of ['a', 'b', 'c', 'd'])
    expect((await preflight(`https://${name}.example`, '/v1/topics/t/records')).status).toBe(204)
})

test('a rejected origin is logged once, and the log line names the flag that would allow it', async () => {
  for (const origin of ['https://e.example', 'https://e.example', 'https://f.example'])
    expect((await preflight(origin, '/v1/topics/t/records')).status).toBe(403)
  const readLines = (): string[] => readFileSync(logFile, 'utf8').match(/^.*origin-rejected.*$/gm) ?? []
  await pollUntilTrue(Date.now() + 30_000, async () => readLines().some((line) => line.includes('f.example')))
  expect(readLines()).toEqual([expect.stringMatching(/e\.example.*--allow-origins/), expect.any(String)])
})

test('a CORS preflight allows credentials only for produce requests, because sendBeacon needs them', async () => {
  const allowed = async (path: string, method: string): Promise<string | null> =>
    (await preflight('https://a.example', path, method)).headers.get('access-control-allow-credentials')
  expect(await allowed('/v1/topics/t/records', 'POST')).toBe('true')
  expect(await allowed('/v1/topics/t/records', 'GET')).toBeNull()
  expect(await allowed('/v1/keys', 'POST')).toBeNull()
})

test.each<[string, string | Buffer]>([
  ['Did you mean adminKeyFile?', '{"admin-key-file": "a"}'],
  ['line 2, column 12: a trailing comma is not allowed', '{\r\n  "port": 0,\r\n}'],
  ['line 2, column 13: the text is not valid UTF-8', Buffer.from('{\n"rack": "Jos\xe9"}', 'latin1')],
])('a mistake in the config file is reported as: %s', async (message, content) => {
  const command = `"${binaryPath()}" serve --port 0 --data unused --config ${writeFile('wrong.json', content)}`
  expect((await new ShellRun(command, folder).result).err).toContain(message)
})
