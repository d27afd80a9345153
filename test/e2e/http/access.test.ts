// Tests API keys on the executable: the documented example, and the startup checks of the access flags and key files.

import { afterAll, expect, test } from 'bun:test'
import { generateKeyPairSync } from 'node:crypto'
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { BrokerProcess, binaryPath, createScratchFolder } from '../../support/broker-process.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { runShellScript } from '../../support/shell.ts'

const scratch = createScratchFolder('access')
const brokers: BrokerProcess[] = []
const PATH = `${dirname(binaryPath())}:${process.env['PATH']}`

afterAll(async () => {
  await Promise.all(brokers.map((broker) => broker.kill()))
  scratch.remove()
})

async function start(data: string, ...flags: string[]): Promise<BrokerProcess> {
  const broker = await BrokerProcess.start({ data: join(scratch.folder, data), flags })
  brokers.push(broker)
  return broker
}

test('the documented API key example creates a key that can access only its granted topics', async () => {
  const [make, serving, ...others] = readDocExample('keys').trim().split('\n')
  expect(serving).toBe('naru serve --admin-key-file admin.key &')
  await runShellScript(make, scratch.folder, { PATH })
  const file = join(scratch.folder, 'admin.key')
  expect(statSync(file).mode & 0o777).toBe(0o600)
  const broker = await start('first', '--admin-key-file', file)
  // Replace the port in the documentation with this broker's port.
  const script = others
    .map((line) => line.replace('localhost:7070', `localhost:${broker.port}`))
    .map((line) => line.replace(/naru (ready|key create|key list)/, `naru $1 --server localhost:${broker.port}`))
  const out = await runShellScript(['set -e', ...script].join('\n'), scratch.folder, { PATH })
  expect(out).toContain('"topic":"orders"')
  expect(out).toMatch(/shop +read,write,create on orders, logs\.\*/)
  const key = readFileSync(join(scratch.folder, 'shop.key'), 'utf8').trim()
  const status = async (path: string, headers = {}): Promise<number> =>
    (await fetch(broker.url + path, { headers })).status
  const shop = { authorization: `Bearer ${key}` }
  expect(await status('/v1/topics/orders/records', shop)).toBe(200)
  expect(await status('/v1/topics/secret/records', shop)).toBe(403)
  expect(await status('/v1/topics/orders/records')).toBe(401)
  expect(await status('/healthz')).toBe(200)
  const cli = `naru consume orders --server localhost:${broker.port} --key-file shop.key`
  expect(await runShellScript(cli, scratch.folder, { PATH })).toContain('hello')
  expect(broker.output).not.toContain(key)
  // The cluster now requires keys, regardless of this broker's flags.
  expect(await broker.stop()).toBe(0)
  await expect(start('first', '--access', 'open')).rejects.toThrow(
    '--access open conflicts with the access mode of the cluster, which is required',
  )
  const again = await start('first')
  expect((await fetch(`${again.url}/v1/topics`)).status).toBe(401)
  expect((await fetch(`${again.url}/v1/topics`, { headers: shop })).status).toBe(200)
})

test('a broker with topics that gains an admin key starts only with an explicit access mode', async () => {
  await runShellScript('naru key new > added.key', scratch.folder, { PATH })
  const flags = ['--admin-key-file', join(scratch.folder, 'added.key')]
  const open = await start('used')
  await open.call('PUT', '/v1/topics/orders', {})
  expect(await open.stop()).toBe(0)
  await expect(start('used', ...flags)).rejects.toThrow('--admin-key-file is set, but authentication is off')
  const closed = await start('used', ...flags, '--access', 'required')
  expect((await fetch(`${closed.url}/v1/topics/orders`)).status).toBe(401)
})

test('a new broker does not start with --jwt-file and no admin key', async () => {
  const file = join(scratch.folder, 'issuers.json')
  const issuer = { issuer: 'https://id.example.org', audience: 'naru', jwks: 'jwks.json', roles: 'roles' }
  const { publicKey } = generateKeyPairSync('ed25519')
  writeFileSync(join(scratch.folder, 'jwks.json'), JSON.stringify({ keys: [publicKey.export({ format: 'jwk' })] }))
  writeFileSync(file, JSON.stringify({ issuers: { corp: issuer }, roles: {} }))
  await expect(start('tokens', '--jwt-file', file)).rejects.toThrow('--jwt-file is set, but authentication is off')
})

test('a broker fails to start with a world-readable, invalid or missing admin key file, or with a FIFO as the audit file', async () => {
  await runShellScript(
    'echo secret > none.key; chmod 600 none.key; naru key new > all.key; chmod 644 all.key',
    scratch.folder,
    {
      PATH,
    },
  )
  await expect(start('x', '--admin-key-file', join(scratch.folder, 'none.key'))).rejects.toThrow(
    'does not contain an API key',
  )
  await expect(start('x', '--admin-key-file', join(scratch.folder, 'all.key'))).rejects.toThrow('chmod o=')
  await expect(start('x', '--access', 'required')).rejects.toThrow('needs --admin-key-file')
  // Opening a FIFO that has no reader would block forever.
  await runShellScript('mkfifo pipe', scratch.folder)
  await expect(start('x', '--audit-file', join(scratch.folder, 'pipe'))).rejects.toThrow('--audit-file')
})
