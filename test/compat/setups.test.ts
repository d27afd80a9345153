// Tests documented setups that a comparison of names and schemas cannot check.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { chmodSync, writeFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'
import { releasedBinary } from '../support/released.ts'
import { LATEST_RELEASE } from '../support/releases.ts'
import { testRequiring } from '../support/requirements.ts'
import { repetitions } from '../support/repetitions.ts'

const scratch = createScratchFolder('setups')
let open: BrokerProcess
let closed: BrokerProcess
let authorization: string

beforeAll(async () => {
  const key = (await Bun.$`${binaryPath()} key new`.text()).trim()
  const keyFile = join(scratch.folder, 'key')
  writeFileSync(keyFile, key, { mode: 0o600 })
  authorization = `Bearer ${key}`
  open = await BrokerProcess.start({ data: join(scratch.folder, 'open') })
  closed = await BrokerProcess.start({ data: join(scratch.folder, 'closed'), flags: ['--admin-key-file', keyFile] })
})

afterAll(async () => {
  await Promise.all([open.kill(), closed.kill()])
  scratch.remove()
})

async function status(broker: BrokerProcess, path: string, headers: Record<string, string>): Promise<number> {
  return (await fetch(broker.url + path, { headers })).status
}

test('starts with a world-readable cluster secret file and logs a warning', async () => {
  const file = join(scratch.folder, 'secret')
  writeFileSync(file, 'a secret of this cluster only\n')
  chmodSync(file, 0o644)
  const broker = await BrokerProcess.start({
    data: join(scratch.folder, 'data'),
    flags: ['--cluster-secret-file', file],
  })
  await broker.kill()
  expect(broker.output).toContain('"event":"cluster-secret-exposed"')
})

testRequiring('git history').each(
  repetitions([
    [64, 64],
    [64, 76],
    [128, 64],
  ]),
)(
  'forms a cluster with brokers of the latest release if the base64 secret has %d bytes and is wrapped at %d columns',
  async (bytes, columns) => {
    const released = await releasedBinary(LATEST_RELEASE.commit)
    const cluster = new ClusterProcesses()
    const text = crypto.getRandomValues(new Uint8Array(bytes)).toBase64()
    writeFileSync(join(cluster.folder, 'secret'), `${text.match(new RegExp(`.{1,${columns}}`, 'g'))!.join('\n')}\n`)
    try {
      await cluster.startBroker(1, [], released)
      const current = await cluster.startBroker(2)
      await cluster.startBroker(3, ['--join', `127.0.0.1:${current.port}`], released)
      await cluster.settled(3)
      expect((await cluster.status(2)).voters).toHaveLength(3)
    } finally {
      await cluster.end()
    }
  },
)

test.each(['Basic dTpw', 'Negotiate YQ==', 'Bearer opaque', 'Bearer a.b.c', ''])(
  'the Authorization header "%s" is ignored if authentication is disabled and rejected with 401 if it is required',
  async (foreign) => {
    expect(await status(open, '/v1/topics', { authorization: foreign })).toBe(200)
    expect(await status(closed, '/v1/topics', { authorization: foreign })).toBe(401)
  },
)

test('a broker with authentication disabled still rejects an unknown API key', async () => {
  expect(await status(open, '/v1/topics', { authorization })).toBe(401)
})

test('without authentication, a broker accepts its own host name or a name without dots as Host, and any Host for health checks', async () => {
  for (const host of ['naru:7070', hostname()]) expect(await status(open, '/v1/topics', { host })).toBe(200)
  for (const path of ['/healthz', '/readyz']) expect(await status(open, path, { host: 'naru.example' })).toBe(200)
  for (const host of ['naru.example', 'example.']) expect(await status(open, '/v1/topics', { host })).toBe(403)
})

test('a broker that requires API keys accepts any Host header', async () => {
  expect(await status(closed, '/v1/topics', { host: 'naru.example', authorization })).toBe(200)
  expect(await status(closed, '/v1/topics', { host: 'naru.example' })).toBe(401)
})

test.each(['open', 'closed'])(
  'a producer that raises its epoch fences its earlier epoch (broker access mode: %s)',
  async (mode) => {
    const [{ url }, key] = mode === 'open' ? [open, {}] : [closed, { authorization }]
    await fetch(`${url}/v1/topics/epochs`, { method: 'PUT', headers: key })
    const granted = await fetch(`${url}/v1/producers`, { method: 'POST', headers: key })
    const { producerId, producerEpoch } = (await granted.json()) as { producerId: number; producerEpoch: number }
    const send = async (epoch: number, sequence: number): Promise<string> => {
      const headers = {
        ...key,
        'producer-id': `${producerId}`,
        'producer-epoch': `${epoch}`,
        'producer-seq': `${sequence}`,
      }
      const response = await fetch(`${url}/v1/topics/epochs/partitions/0/records`, {
        method: 'POST',
        body: 'x',
        headers,
      })
      return ((await response.json()) as { code?: string }).code ?? 'stored'
    }
    expect(await send(producerEpoch, 0)).toBe('stored')
    expect(await send(producerEpoch + 1, 0)).toBe('stored')
    expect(await send(producerEpoch, 1)).toBe('fenced')
    if (mode === 'closed') expect(await send((producerEpoch + 2 ** 31) % 2 ** 32, 0)).toBe('not-allowed')
  },
)

test("read-committed consumers are not blocked if a produce request uses an open transaction's producer id with a higher epoch", async () => {
  await open.call('PUT', '/v1/topics/mixed', { partitions: 1 })
  const { transaction, producerId, producerEpoch } = await open.call<Record<string, string>>('POST', '/v1/transactions')
  await open.call('POST', `/v1/topics/mixed/records?transaction=${transaction}`, { value: 'inside' })
  const headers = { 'producer-id': producerId, 'producer-epoch': `${Number(producerEpoch) + 1}`, 'producer-seq': '0' }
  await fetch(`${open.url}/v1/topics/mixed/partitions/0/records`, { method: 'POST', body: 'outside', headers })
  await open.call('POST', `/v1/transactions/${transaction}/commit?wait=30s`)
  await open.call('POST', '/v1/topics/mixed/records', { value: 'after' })
  const { records } = await open.call<{ records: { value: string }[] }>(
    'GET',
    '/v1/topics/mixed/records?isolation=committed',
  )
  expect(records.map(({ value }) => value).filter((value) => value !== 'outside')).toEqual(['inside', 'after'])
})

test('destructive CLI commands succeed without --yes if stdin is not a terminal', async () => {
  await open.call('POST', '/v1/topics/old/records', [{ value: 1 }, { value: 2 }])
  await open.call('PUT', '/v1/groups/g/offsets', { offsets: [{ topic: 'old', partition: 0, nextOffset: 1 }] })
  for (const line of [
    'group reset g --to latest',
    'group delete g',
    'topic trim old --partition 0 --before 1',
    'topic delete old',
  ]) {
    const command = Bun.spawn([binaryPath(), ...line.split(' '), '--server', open.url], { stdin: 'ignore' })
    expect([line, await command.exited]).toEqual([line, 0])
  }
  expect([await status(open, '/v1/groups/g', {}), await status(open, '/v1/topics/old', {})]).toEqual([404, 404])
})
