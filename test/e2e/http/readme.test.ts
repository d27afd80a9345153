// The first minute of the README, and what its manual says of clusters, groups and queues, pasted as it stands but for the ports.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, scratchFolder, until } from '../broker-process.ts'
import { example } from '../documented.ts'
import { freePort } from '../free-port.ts'
import { sh, ShellRun } from '../shell.ts'

const scratch = scratchFolder('readme')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: join(scratch.folder, 'data') })
})

afterAll(async () => {
  await broker.kill()
  scratch.remove()
})

test('the first minute works as pasted', async () => {
  const out = await sh(example('first-minute').replace('7070', String(broker.port)), scratch.folder)
  expect(out).not.toContain('"problem')
  expect(out).not.toContain('urn:naru:problem')
  expect(out).toContain('"value":"hello"')
  expect(out).toContain('"value":{"item":"tea","price":2.50}')
  expect(out).toContain('"tags":["vip"]')
  expect(out.trimEnd().endsWith('"2"\n"3"')).toBe(true)
})

test('a job, a record for later and a schedule work as pasted', async () => {
  const before = `N=http://localhost:${broker.port}; T=$N/v1/topics; curl -d job $T/hi/records`
  const out = await sh(`${before}\n${example('jobs')}`, scratch.folder)
  expect(out).not.toContain('urn:naru:problem')
  for (const member of ['"receipt"', '"deliverAt"', '"Asia/Seoul"']) expect(out).toContain(member)
})

test('a transaction in one request, and one in several steps', async () => {
  const blocks = ['transaction', 'transaction-steps'].map(example)
  const out = await sh(`N=http://localhost:${broker.port}; T=$N/v1/topics\n${blocks.join('\n')}`, scratch.folder)
  expect(out).toContain('"state":"committed","visible":true')
  for (const [topic, values] of [
    ['payments', [2.5, '2.5']],
    ['parcels', ['tea', 'tea']],
  ] as const) {
    const read = await broker.call<{ records: { value: unknown }[] }>('GET', `/v1/topics/${topic}/records`)
    expect(read.records.map(({ value }) => value)).toEqual([...values])
  }
})

test('the consumer that is a loop of one line: what its work refuses comes again, and nothing is passed over', async () => {
  await broker.call('POST', '/v1/topics/orders/records', { records: [{ value: { item: 'rudder' } }] })
  const work = '#!/bin/sh\n[ -e tried ] || { touch tried; exit 1; }\njq -c .value >> billed\n'
  writeFileSync(join(scratch.folder, 'work'), work, { mode: 0o755 })
  const loop = new ShellRun(`N=http://localhost:${broker.port}\n${example('group')}`, scratch.folder)
  const billed = (): string =>
    existsSync(join(scratch.folder, 'billed')) ? readFileSync(join(scratch.folder, 'billed'), 'utf8') : ''
  await until(Date.now() + 10_000, async () => billed().includes('rudder'))
  await broker.call('POST', '/v1/topics/orders/records', { records: [{ value: { item: 'sail' } }] })
  await until(Date.now() + 10_000, async () => billed().includes('sail'))
  const { partitions } = await broker.call<{ partitions: { nextOffset: number | null }[] }>('GET', '/v1/groups/billing')
  expect(partitions.some(({ nextOffset }) => nextOffset !== null)).toBe(true)
  await loop.end()
  expect(
    billed()
      .trimEnd()
      .split('\n')
      .filter((line) => line.includes('rudder')).length,
  ).toBe(1)
}, 30_000)

test('a record of a queue is received and acknowledged, line by line', async () => {
  const out = await sh(`N=http://localhost:${broker.port}\n${example('queue')}`, scratch.folder)
  expect(out.trimEnd().endsWith('{"count":1}')).toBe(true)
})

test('records are copied to another topic, whatever their own has made of them', async () => {
  const path = '/v1/topics/orders'
  await broker.call('POST', `${path}/records?ttl=1ms`, { value: 'gone' })
  await broker.call('POST', `${path}/records`, { value: 'tagged', key: 'k', tags: ['t'], headers: { h: 'v' } })
  await sh(example('copy').replace('7070', String(broker.port)), scratch.folder)
  const sent = async (topic: string): Promise<unknown[]> => {
    const { records } = await broker.call<{ records: Record<string, unknown>[] }>('GET', `/v1/topics/${topic}/records`)
    return records.map(({ key, value, tags, headers, timestamp }) => ({ key, value, tags, headers, timestamp }))
  }
  const copied = await sent('orders2')
  expect(copied.length).toBeGreaterThan(0)
  expect(copied).toEqual(await sent('orders'))
})

test('three brokers, each started in a terminal of its own, all vote; then one comes and two go', async () => {
  const [started, changed] = ['cluster', 'cluster-changes'].map((name) => example(name).trimEnd().split('\n'))
  const ports = new Map(['7070', '7071', '7072', '7073'].map((port) => [port, String(freePort())]))
  const first = ports.get('7070')!
  const server = `--server http://localhost:${first}`
  const run = (pasted: string): string => {
    const line = pasted.replace(/ +#.*/, '').replaceAll(/\b707[0-3]\b/g, (port) => ports.get(port)!)
    if (line.startsWith('naru cluster')) return `${line} ${server}`
    if (!line.startsWith('naru serve')) return line
    const port = /--port (\d+)/.exec(line)?.[1] ?? first
    const id = /--node-id (\d)/.exec(line)?.[1] ?? '1'
    const whole = line.includes('--port') ? line : `${line} --port ${port}`
    return `${whole} & P${id}=$!; until curl -fs localhost:${port}/readyz >ready; do sleep 0.1; done`
  }
  const status = run(started.pop()!)
  const until = (isSo: string): string => `until ${status} >status && ${isSo}; do sleep 0.1; done; cat status`
  const changes = changed.map((line) => {
    if (line.startsWith('naru cluster remove-voter 2')) {
      return `${until(`grep -qE '^ *2 +live +(yes|no) +0 +0 ' status`)}; kill $P2; wait $P2\n${run(line)}`
    }
    return line.startsWith('naru cluster remove-voter 3') ? `kill -9 $P3\n${run(line)}` : run(line)
  })
  const folder = scratchFolder('readme-cluster')
  try {
    const script = [
      'ln -s "$NARU" naru; PATH=$PWD:$PATH',
      ...started.map(run),
      until(`[ "$(grep -c ' yes ' status)" = 3 ]`),
      `curl -fs -d kept localhost:${first}/v1/topics/t/records`,
      ...['set -e', ...changes, 'set +e'],
      until(`grep -q '^ok$' status`),
      `curl -fs localhost:${ports.get('7073')!}/v1/topics/t/records`,
      'kill $(jobs -p)\nwait',
    ]
    const { out, err } = await new ShellRun(script.join('\n'), folder.folder, { NARU: binaryPath() }).result
    expect(out.match(/^ *\d +live +yes /gm)?.length ?? err).toBeGreaterThanOrEqual(3)
    expect(out).toContain('removed broker 2 from the cluster')
    expect(out).toContain('removed broker 3 from the cluster')
    expect(out).toContain('"value":"kept"')
  } finally {
    folder.remove()
  }
}, 60_000)
