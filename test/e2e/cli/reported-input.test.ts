// Tests that input either takes effect or is reported.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { type BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const { folder, remove } = createScratchFolder('reported-input')
let cluster: ClusterProcesses
let broker: BrokerProcess

beforeAll(async () => {
  cluster = new ClusterProcesses()
  broker = await cluster.startBroker(1)
  await cluster.settled(1)
})

afterAll(async () => {
  await cluster.end()
  remove()
})

async function call(path: string, init?: RequestInit) {
  return (await fetch(new URL(path, `${broker.url}/v1/topics/`), init)).json()
}

test.each([
  ['key=k', 'v', { 'if-none-match': '*' }, ['condition-ignored']],
  ['format=csv', '1,Ann\n2,Bob\n', {}, ['header-suspect']],
  ['format=csv', 'Ann,paid\nBob,paid\n', {}, ['header-suspect']],
  ['format=csv', 'id,2025\n1,3\n', {}, []],
  ['format=csv&headerLine=1', 'city,2025\nBern,3\n', {}, []],
])('a produce request with %s, %j and %j warns of %j', async (query, body, headers, codes) => {
  const { topic, code, warnings = [] } = await call(`t/records?${query}`, { method: 'POST', body, headers })
  expect([topic, code, warnings.map((warning: { code: string }) => warning.code)]).toEqual(['t', undefined, codes])
})

test('a CSV file without a header row keeps its first row if its columns are named', async () => {
  const [file, body] = [`${folder}/orders.csv`, '1;Ann\n2;Bob\n']
  await Bun.write(file, body)
  expect((await broker.cli('produce', 't', file)).err).toContain('Pass --format csv')
  await broker.cli('produce', 'cli', file, '--format', 'csv', '--columns', 'id,name')
  await call('http/records?format=csv&columns=id,name', { method: 'POST', body })
  for (const topic of ['cli', 'http'])
    expect((await call(`${topic}/records`)).records).toMatchObject([
      { value: { id: '1', name: 'Ann' } },
      { value: { id: '2', name: 'Bob' } },
    ])
  expect((await call('t/records?format=csv&columns=a,b,c', { method: 'POST', body })).detail).toContain(
    'names 3 columns',
  )
})

test('a repeated option warns unless its values are collected', async () => {
  const config = ['--config', 'cleanup=compact', '--config', 'keyIndex=on']
  const { err } = await broker.cli('topic', 'create', 'twice', '--partitions', '1', '--partitions', '2', ...config)
  expect(err.match(/--\w+(?= is given more than once)/g)).toEqual(['--partitions'])
})

test('a webhook decodes its kept headers and its tag header as UTF-8', async () => {
  await call('cities', { method: 'PUT' })
  const body = JSON.stringify({ keepHeaders: ['x-city'], tagHeader: 'x-city' })
  const { url } = await call('cities/webhooks/in', {
    method: 'PUT',
    body,
    headers: { 'content-type': 'application/json' },
  })
  await Bun.$`curl -fsS -H ${'X-City: Zürich'} -d v ${broker.url + new URL(url, broker.url).pathname}`.quiet()
  expect((await call('cities/records')).records).toMatchObject([{ headers: { 'x-city': 'Zürich' }, tags: ['Zürich'] }])
})

test('a debounce id can contain a colon, also in the path that cancels it', async () => {
  await call('t/records?debounce=user:17&delay=1h', { method: 'POST', body: 'v' })
  expect((await fetch(`${broker.url}/v1/topics/t/scheduled/~debounce-user:17`)).status).toBe(200)
  expect((await fetch(`${broker.url}/v1/topics/t/scheduled/~debounce-user%3A17`, { method: 'DELETE' })).status).toBe(
    200,
  )
})
