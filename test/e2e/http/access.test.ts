// Keys on the executable: the lines of the manual, and what a broker does at its start where nobody has decided who may do what.

import { afterAll, expect, test } from 'bun:test'
import { readFileSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { BrokerProcess, binaryPath, scratchFolder } from '../../support/broker-process.ts'
import { example } from '../../support/documented.ts'
import { sh } from '../../support/shell.ts'

const scratch = scratchFolder('access')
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

test('the lines of the manual: a key for the shop, and for nothing else', async () => {
  const [make, serving, ...others] = example('keys').trim().split('\n')
  expect(serving).toBe('naru serve --admin-key-file admin.key &')
  await sh(make, scratch.folder, { PATH })
  const file = join(scratch.folder, 'admin.key')
  expect(statSync(file).mode & 0o777).toBe(0o600)
  const broker = await start('first', '--admin-key-file', file)
  // The port of this broker instead of the one of the manual.
  const script = others
    .map((line) => line.replace('localhost:7070', `localhost:${broker.port}`))
    .map((line) => line.replace(/naru (ready|key create|key list)/, `naru $1 --server localhost:${broker.port}`))
  const out = await sh(['set -e', ...script].join('\n'), scratch.folder, { PATH })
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
  expect(await sh(cli, scratch.folder, { PATH })).toContain('hello')
  expect(broker.output).not.toContain(key)
  // The cluster asks for keys from now on, whatever this broker is told.
  expect(await broker.stop()).toBe(0)
  await expect(start('first', '--access', 'open')).rejects.toThrow(
    '--access open conflicts with the access mode of the cluster, which is required',
  )
  const again = await start('first')
  expect((await fetch(`${again.url}/v1/topics`)).status).toBe(401)
  expect((await fetch(`${again.url}/v1/topics`, { headers: shop })).status).toBe(200)
}, 60_000)

test('a file that everyone can read, or that does not contain an API key, is refused in one line', async () => {
  await sh('echo secret > none.key; chmod 600 none.key; naru key new > all.key; chmod 644 all.key', scratch.folder, {
    PATH,
  })
  await expect(start('x', '--admin-key-file', join(scratch.folder, 'none.key'))).rejects.toThrow(
    'does not contain an API key',
  )
  await expect(start('x', '--admin-key-file', join(scratch.folder, 'all.key'))).rejects.toThrow('chmod o=')
  await expect(start('x', '--access', 'required')).rejects.toThrow('needs --admin-key-file')
  // Who opens a pipe that nobody reads would wait for ever.
  await sh('mkfifo pipe', scratch.folder)
  await expect(start('x', '--audit-file', join(scratch.folder, 'pipe'))).rejects.toThrow('--audit-file')
}, 30_000)
