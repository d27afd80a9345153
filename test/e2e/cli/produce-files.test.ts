// Tests `naru produce` with file arguments and the JSON and CSV formats.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { binaryPath, BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { type ShellResult, ShellRun } from '../../support/shell.ts'

const { folder, remove } = createScratchFolder('produce-files')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: join(folder, 'data') })
  const files = {
    'a.csv.gz': gzipSync('\ufeffOrders\r\nid;note\r\n1;"a\r\nb"\r\n'),
    'b.csv': Buffer.from('\ufeffid\tnote\n2\tä', 'utf16le'),
    'bad.csv': 'id,note\n1,x\n2,y,z\n',
    'cut.txt.gz': gzipSync('complete\nincomplete').subarray(0, -4),
    'items.json': '\ufeff{"items": [\n{"id": 12345678901234567890},\n{"id": 2}]}',
  }
  for (const [name, content] of Object.entries(files)) writeFileSync(join(folder, name), content)
})

afterAll(async () => {
  await broker.kill()
  remove()
})

function run(script: string): Promise<ShellResult> {
  return new ShellRun(`naru() { "${binaryPath()}" "$@" --server ${broker.url}; }; ${script}`, folder).result
}

async function readRecords(topic: string): Promise<object[]> {
  const response = await fetch(`${broker.url}/v1/topics/${topic}/records?wait=30s`)
  return ((await response.json()) as { records: object[] }).records
}

const ROWS = [
  { key: '1', value: { id: '1', note: 'a\nb' } },
  { key: '2', value: { id: '2', note: 'ä' } },
]

test.each([
  ['batched', ''],
  ['transactional', '--transaction'],
])('a %s produce reads several CSV files, each with its own encoding and header', async (topic, flag) => {
  expect(await run(`naru produce ${topic} --format csv --key-pointer /id ${flag} a.csv.gz b.csv`)).toMatchObject({
    code: 0,
  })
  expect(await readRecords(topic)).toMatchObject(ROWS)
})

test.each([
  ['batched', ''],
  ['transactional', '--transaction'],
  ['delayed', '--delay 1h'],
  ['idempotent', '--idempotency-key k'],
])('a %s produce reports the CSV layout and the records without a key', async (name, flag) => {
  const { code, out, err } = await broker.cli(
    ...`produce report-${name} --format csv --key-pointer /Id --json ${flag}`.trim().split(' '),
    join(folder, 'a.csv.gz'),
  )
  expect([code, JSON.parse(out).inputs]).toMatchObject([
    0,
    [
      {
        csv: { delimiter: 'semicolon', headerLine: 2, skippedLines: [1] },
        warnings: [{ code: 'key-missing', count: 1 }],
      },
    ],
  ])
  expect(err).toContain('a.csv.gz: delimiter semicolon, header row on line 2, skipped line 1')
  expect(err).toContain('a.csv.gz: 1 record has no key')
})

test('warns about a CSV file that has only a header row', async () => {
  const response = await fetch(`${broker.url}/v1/topics/header-only/records?format=csv`, {
    method: 'POST',
    body: 'id,note1,x2,y',
  })
  expect(await response.json()).toMatchObject({ count: 0, warnings: [{ code: 'rows-missing' }] })
  const { code, err } = await run(`echo id,note | naru produce header-only --format csv`)
  expect([code, err]).toEqual([0, expect.stringContaining('a header row and no other rows')])
})

test('names no delimiter for a CSV file with one column', async () => {
  const { err } = await run(`printf 'People\\nname\\nDoe, J\\n' | naru produce people --format csv --header-line 2`)
  expect(err).toContain('one column, header row on line 2, skipped line 1')
  expect(err).not.toContain('no other rows')
})

test('copies a record of the maximum size with a media type to another topic', async () => {
  const body = Buffer.alloc(1024 * 1024, 0xff)
  await fetch(`${broker.url}/v1/topics/image/records`, {
    method: 'POST',
    body,
    headers: { 'content-type': 'image/png' },
  })
  writeFileSync(join(folder, 'image.ndjson'), JSON.stringify((await readRecords('image'))[0]))
  expect(await run('naru produce image-copy --format record image.ndjson')).toMatchObject({ code: 0 })
  expect(await readRecords('image-copy')).toMatchObject([{ headers: { 'content-type': 'image/png' } }])
})

test.each([
  ['delayed', '--delay 1ms'],
  ['idempotent', '--idempotency-key k'],
])('a %s produce reads a compressed CSV file', async (topic, flag) => {
  expect(await run(`naru produce ${topic} --format csv --key-pointer /id ${flag} a.csv.gz`)).toMatchObject({ code: 0 })
  expect(await readRecords(topic)).toMatchObject([ROWS[0]])
})

test('--format json stores each element of a nested array as a record and preserves the digits of numbers', async () => {
  await run('naru produce items --format json --split-pointer /items --key-pointer /id < items.json')
  expect(await readRecords('items')).toMatchObject([{ key: '12345678901234567890' }, { value: { id: 2 } }])
})

test('the output of consume --format record can be produced to another topic', async () => {
  const record = { key: 'k', value: { a: 1 }, headers: { h: 'v' }, tags: ['t'], timestamp: 1_700_000_000_000 }
  await run(`echo '${JSON.stringify(record)}' | naru produce original --format record`)
  expect(await run('naru consume original --format record | naru produce copy --format record')).toMatchObject({
    code: 0,
  })
  expect(await readRecords('copy')).toMatchObject([record])
})

test.each([
  ['--format csv bad.csv', /bad\.csv: line 3: the field count is 3.*--delimiter.*\(1 record stored\)/],
  ['--format csv --transaction bad.csv', /bad\.csv: line 3: .*no records were committed/],
  ['cut.txt.gz', /cut\.txt\.gz: .*not valid gzip data/],
  ['b.csv missing.txt', /cannot read missing\.txt/],
])('produce %s fails with the file name and the cause', async (args, message) => {
  expect(await run(`naru produce failures ${args}`)).toMatchObject({ code: 1, err: expect.stringMatching(message) })
})
