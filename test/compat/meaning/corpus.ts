// Generates the requests and CLI calls that are replayed against two executables. The corpus is the same in every run.
// In paths and arguments, `TOPIC` stands for a topic that only one case uses.

import { brotliCompressSync, deflateSync, gzipSync, zstdCompressSync } from 'node:zlib'
import { sampleRepetitions } from '../../support/repetitions.ts'

export type Bytes = string | Uint8Array

export interface HttpStep {
  readonly method: string
  readonly path: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Bytes
}

export interface CliStep {
  readonly args: readonly string[]
  readonly input?: Bytes
}

export type Step = HttpStep | CliStep

export interface Case {
  readonly name: string
  readonly steps: readonly Step[]
}

const TOPIC = '/v1/topics/TOPIC'
const RECORDS = `${TOPIC}/records`
const JSON_TYPE = { 'content-type': 'application/json' }

const MEDIA_TYPES = [
  '',
  'application/json',
  'Application/JSON; charset=UTF-8',
  'application/x-ndjson',
  'application/vnd.api+json',
  'application/cloudevents+json',
  'application/x-www-form-urlencoded',
  'application/octet-stream',
  'text/json',
  'text/plain',
  'text/plain; charset=utf-16',
  'text/csv',
  'image/png',
]

const BODIES: Readonly<Record<string, Bytes>> = {
  empty: '',
  text: ' héllo \n',
  bytes: Uint8Array.of(0xff, 0, 0x0a, 0x80),
  lines: 'a\r\n\nb\rc\n',
  'CR lines': '\ufeffa\rb\r',
  'UTF-16': Buffer.from('\ufeff{"value":"é"}', 'utf16le'),
  record: '{"key":"k", "value":{"id":12345678901234567890,\n"n":1.0},"headers":{"h":"v"},"tags":["t"]}',
  records: '{"records":[{"value":null},{"key":"k","tombstone":true},{"valueBase64":"/w==","timestamp":5}]}',
  array: '[{"value":1,"id":"a"},{"value":2,"id":7}]',
  ndjson: '{"value":1,"id":"a"}\n{"value":[2]}\n',
  event: '{"specversion":"1.0","id":"1","source":"/a%20b","type":"t","subject":"s","data":{"items":[1,2]}}',
  truncated: '{"value":1}\n{"value":',
}

const QUERIES = [
  'format=raw',
  'format=value',
  'format=record',
  'format=csv',
  'split=lines',
  'split=array',
  'format=value&split=array&keyPointer=/id&tagPointer=/id',
  'format=value&splitPointer=/data/items',
  'key=a%20b&tags=x,y&timestamp=7',
  'key=k&tombstone=true',
  'ttl=1h&acks=1',
  'unknown=1',
]

const CLOUD_EVENT = { 'ce-specversion': '1.0', 'ce-id': '1', 'ce-source': '/shop', 'ce-type': 't' }
const HEADERS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  'record headers': { 'naru-header-a': 'b%20c', 'naru-header-content-type': 'x/y' },
  'idempotency key': { 'idempotency-key': 'once' },
  'trace context': { traceparent: `00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`, tracestate: 'a=b' },
  CloudEvent: CLOUD_EVENT,
  'CloudEvent with escapes': { ...CLOUD_EVENT, 'ce-source': 'https://shop.example/a%20b', 'ce-subject': 'caf%C3%A9' },
  'partial CloudEvent': { 'ce-id': '1' },
  'unknown coding': { 'content-encoding': 'lzma' },
}

const COMPRESSORS = { gzip: gzipSync, deflate: deflateSync, br: brotliCompressSync, zstd: zstdCompressSync }

const RECORD_FIELDS = 'key keyBase64 value valueBase64 headers tags timestamp tombstone partition ttlMs other'.split(
  ' ',
)
const FIELD_VALUES = [null, '', 'YQ==', 0, 3_600_000, true, false, [], ['a'], {}, { a: 'b' }, { a: null }]

const TITLES = { none: '', plain: 'Staff\n', spaced: 'Staff\n\n', comment: '# exported\n', two: 'Staff\nMarch\n' }
const TABLES = {
  numbers: 'id,name\n1,Ann\n2,Bob\n',
  text: 'name,city,team\nAnn,Rome,red\nBob,Oslo,blue\n',
  'two text columns': 'name,city\nAnn,Rome\nBob,Oslo\n',
  quoted: 'id,note,\n1,"a\nb ""c""",\n\n2,"x,y",z\n',
  years: 'name,2024,2025\nAnn,1,2\n',
}
const WIDE_COLUMNS = Array.from({ length: 40_000 }, (_, i) => `c${i}`)
const CSV_FILES = {
  'one column': 'name\nAnn\n"Smith, J"\n',
  'one column with pipes': 'genres\nAction|Comedy\nDrama|War\n',
  'one column with decimal commas': 'Preis\n1,5\n2,5\n',
  'one column under a comment': '# exported\nname\nAnn\n',
  'stray quotes': 'id\tnote\n1\t"a\n2\tb"\n',
  'number sign': '#,name\n1,Ann\n',
  'commented header': '#id,name\n1,Ann\n',
  'spaced commented header': '# name,city\nAnn,Rome\n',
  'unnamed columns': ',a,,column9\n1,2,,3\n',
  'sparse first row': 'name,age,\nAnn,,x\nBob,3,\n',
  wide: `${WIDE_COLUMNS.join()}\n${WIDE_COLUMNS.map(() => 1).join()}\n`,
}

const READ_QUERIES = [
  ...[
    'from=latest',
    'from=-2',
    'from=last:2',
    'from=@0',
    'from=1&partition=0',
    'from=9&partition=0',
    'from=x',
    'until=latest',
    'from=last:1&until=latest',
  ],
  ...['limit=1', 'limit=0', 'maxBytes=1', 'tags=a', 'tag=a&tag=b', 'key=k', 'preview=2', 'isolation=uncommitted'],
  ...['format=record', 'format=value', 'partition=1', 'wait=0', 'cursor=x', 'key=k&from=last:5'],
]
const SEED = json('POST', RECORDS, {
  records: [
    { key: 'k', value: { n: 1 }, tags: ['a'], timestamp: 1 },
    { value: 'text', headers: { 'content-type': 'text/html' }, tags: ['b'], timestamp: 2 },
    { valueBase64: '/w==', timestamp: 3 },
  ],
})

const QUEUE = `${TOPIC}/queues/q`
const MEMBER = '/v1/groups/TOPIC/members/m'
/** Requests with a JSON body. Each is sent with each of its fields set to each of `SETTING_VALUES`. */
const CONTROL_REQUESTS = [
  { method: 'PATCH', path: TOPIC, base: {}, fields: 'retentionMs retentionBytes recordBytesMax other' },
  {
    method: 'PUT',
    path: QUEUE,
    base: {},
    fields:
      'leaseMs attemptsMax backoffMs tags deadLetter ratePerS from keepDead redeliverAlone fair ratePerKeyPerS merge weights stallsMax mergeKeepsLast',
  },
  { method: 'PUT', path: MEMBER, base: { topics: ['TOPIC'] }, fields: 'from pollMs tags static takeOver' },
]
const SETTING_VALUES = [null, 0, 60_000, 'latest', true, [], [1_000]]

/** Each entry is a script. Its commands are separated by semicolons, and `< name` gives a command its input. */
const CLI_SCRIPTS = [
  'produce TOPIC --json < lines',
  'produce TOPIC --format ndjson --key-pointer /id --tag-pointer /none --json < ndjson',
  'produce TOPIC --format record --transaction -q < ndjson',
  'produce TOPIC --format json --split array --json < array',
  'produce TOPIC --format ndjson -q < truncated',
  'produce TOPIC --format csv --json < csv',
  'consume TOPIC --from -2; consume TOPIC --json --tags a',
  'consume TOPIC --group TOPIC --limit 2; consume TOPIC --group TOPIC',
  'queue create TOPIC q --attempts-max 3 --json',
  'produce TOPIC --attempts-max 1 --json < lines',
  'job add TOPIC-mail hello --id a --json; job add TOPIC-mail hello --id a --json',
  'topic create TOPIC --partitions 2 --json; topic describe missing',
]

function json(method: string, path: string, body: unknown): HttpStep {
  return { method, path, headers: JSON_TYPE, body: JSON.stringify(body) }
}

function produce(type: string, query: string, body: Bytes, headers = {}): HttpStep {
  const contentType = type === '' ? {} : { 'content-type': type }
  return { method: 'POST', path: `${RECORDS}?${query}`, headers: { ...contentType, ...headers }, body }
}

function* produceCases(): Iterable<Case> {
  for (const [t, type] of MEDIA_TYPES.entries()) {
    for (const [b, [name, body]] of Object.entries(BODIES).entries()) {
      // Rotating the queries covers every pair of a media type, a body and a query, without trying every triple.
      for (const query of ['', QUERIES[(t + b) % QUERIES.length]])
        yield { name: `produce ${name} as [${type}] with [${query}]`, steps: [produce(type, query, body)] }
    }
  }
  for (const [name, headers] of Object.entries(HEADERS)) {
    for (const type of ['application/json', 'application/x-ndjson', 'text/plain']) {
      const step = produce(type, '', type === 'application/json' ? BODIES['record'] : BODIES['ndjson'], headers)
      yield { name: `headers of ${name} as [${type}]`, steps: [step, step] }
    }
  }
  for (const [coding, compress] of Object.entries(COMPRESSORS)) {
    for (const query of ['', 'split=lines', 'format=csv']) {
      const step = produce('text/plain', query, compress(TABLES.numbers), { 'content-encoding': coding })
      yield { name: `coding ${coding} with [${query}]`, steps: [step] }
    }
  }
  const keyed = (...keys: string[]) =>
    json(
      'POST',
      RECORDS,
      keys.map((key) => ({ value: key, idempotencyKey: key })),
    )
  yield { name: 'records with idempotency keys', steps: [keyed('a', 'b'), keyed('b', 'c', 'c'), keyed('')] }
  const identified = json('POST', `${RECORDS}?sendId=${'0'.repeat(32)}`, [{ value: 1 }, { value: 2 }])
  yield { name: 'records with a send id', steps: [identified, identified] }
  for (const field of RECORD_FIELDS) {
    const steps = FIELD_VALUES.map((value) => json('POST', RECORDS, { value: 1, [field]: value }))
    for (const step of steps) yield { name: `record ${step.body as string}`, steps: [step] }
  }
}

function* csvCases(): Iterable<Case> {
  for (const [titleName, title] of Object.entries(TITLES)) {
    for (const [tableName, table] of Object.entries(TABLES)) {
      for (const [name, delimiter] of Object.entries({ comma: ',', semicolon: ';', tab: '\t', pipe: '|' })) {
        const step = produce('text/csv', 'format=csv', title + table.replaceAll(',', delimiter))
        yield { name: `csv ${tableName}, title ${titleName}, ${name}`, steps: [step] }
      }
    }
  }
  for (const [name, file] of Object.entries(CSV_FILES)) {
    for (const query of ['', '&headerLine=1', '&delimiter=comma'])
      yield { name: `csv ${name} with [${query.slice(1)}]`, steps: [produce('text/csv', `format=csv${query}`, file)] }
  }
}

function* readCases(): Iterable<Case> {
  for (const accept of ['application/json', 'application/x-ndjson']) {
    const steps = READ_QUERIES.map((query) => ({ method: 'GET', path: `${RECORDS}?${query}`, headers: { accept } }))
    yield { name: `read as [${accept}]`, steps: [SEED, ...steps] }
  }
  const steps = [0, 1, 2, 3].map((offset) => ({ method: 'GET', path: `${TOPIC}/partitions/0/records/${offset}` }))
  yield { name: 'read single values', steps: [SEED, ...steps] }
}

function* controlCases(): Iterable<Case> {
  for (const { method, path, base, fields } of CONTROL_REQUESTS) {
    for (const field of fields.split(' ')) {
      for (const value of SETTING_VALUES) {
        const step = json(method, path, { ...base, [field]: value })
        yield { name: `${method} ${path} ${step.body as string}`, steps: [step] }
      }
    }
  }
  const receive = { method: 'POST', path: `${QUEUE}/receive?limit=2` }
  yield { name: 'queue', steps: [SEED, json('PUT', QUEUE, {}), receive, receive, receive] }
  const cancel = json('POST', `${QUEUE}/cancel`, { partition: 0, offset: 0 })
  const order = json('POST', `${QUEUE}/order`, { order: 'key' })
  yield { name: 'cancel and reorder', steps: [SEED, json('PUT', QUEUE, {}), cancel, cancel, order] }
  const job = { value: 1, headers: { 'job-id': 'a' } }
  const cancelAll = json('POST', `${QUEUE}/cancel`, { id: 'a', all: true })
  yield { name: 'cancel by id', steps: [json('POST', RECORDS, [job, job]), json('PUT', QUEUE, {}), cancelAll, receive] }
  const purge = { method: 'POST', path: `${QUEUE}/purge` }
  const lookups = [0, 1, 9].map((offset) => ({ method: 'GET', path: `${QUEUE}/job?record=0:${offset}` }))
  yield { name: 'endings of jobs', steps: [SEED, json('PUT', QUEUE, {}), cancel, purge, ...lookups] }
  for (const path of [TOPIC, QUEUE]) {
    const dryRun = { method: 'DELETE', path: `${path}?dryRun=true` }
    yield { name: `plan the deletion of ${path}`, steps: [SEED, json('PUT', QUEUE, {}), dryRun, receive] }
  }
  const protect = json('PATCH', TOPIC, { config: { protected: 'on' } })
  yield { name: 'delete a protected topic', steps: [SEED, protect, { method: 'DELETE', path: TOPIC }] }
  const protectData = json('PATCH', TOPIC, { config: { protected: 'data' } })
  yield { name: 'purge protected data', steps: [SEED, json('PUT', QUEUE, {}), protectData, purge] }
  yield { name: 'plan an erasure', steps: [SEED, json('POST', `${TOPIC}/erasures?dryRun=true`, { keys: ['k'] })] }
  const levels = json('PATCH', TOPIC, { config: { priorities: 3 } })
  for (const options of [{ priority: 1 }, { priority: 4 }, { attemptsMax: 1 }, { backoffMs: [5] }]) {
    const jobs = json('POST', RECORDS, [{ value: 1 }, { value: 2, ...options }])
    yield { name: `a job with ${JSON.stringify(options)}`, steps: [levels, json('PUT', QUEUE, {}), jobs] }
  }
  const jobQueue = '/v1/queues/TOPIC-mail'
  const add = json('POST', `${jobQueue}/jobs?id=a`, { to: 'ann' })
  const reads = ['job?id=a', 'result?id=a'].map((path) => ({ method: 'GET', path: `${jobQueue}/${path}` }))
  const cancelJob = json('POST', `${jobQueue}/cancel`, { id: 'a' })
  yield { name: 'a queue with one name', steps: [add, add, ...reads, cancelJob, add] }
  const filter = json('PATCH', TOPIC, { config: { tickets: 'filtered' } })
  yield { name: 'filter and revoke tickets', steps: [filter, json('POST', '/v1/tickets/revoke', { subject: 'TOPIC' })] }
  const large = json('POST', RECORDS, { value: 'x'.repeat(2 ** 20) })
  const raise = json('PATCH', TOPIC, { config: { recordBytesMax: 2 ** 21 } })
  yield { name: 'raise the size limit of records', steps: [large, raise, large] }
  for (const config of [{ keep: 'both' }, { keep: 'unfinished' }, { compactionLagMs: 1_000 }, { kafkaProducers: 'on' }])
    yield { name: `configure ${JSON.stringify(config)}`, steps: [json('PATCH', TOPIC, { config })] }
  yield { name: 'set a partitioner', steps: [json('PATCH', TOPIC, { partitioner: 'murmur2' }), SEED] }
  const poll = { method: 'POST', path: `${MEMBER}/poll?limit=2` }
  const offsets = [{ topic: 'TOPIC', partition: 0, nextOffset: 2 }]
  const commit = (body: object): HttpStep => json('PUT', '/v1/groups/TOPIC/offsets', { ...body, offsets })
  const join = json('PUT', MEMBER, { topics: ['TOPIC'] })
  const leave = { method: 'DELETE', path: MEMBER }
  yield { name: 'group', steps: [SEED, join, poll, commit({}), commit({ member: 'm' }), poll, leave, poll] }
}

function* keyCases(): Iterable<Case> {
  const index = json('PATCH', TOPIC, { config: { keyIndex: 'on' } })
  const path = `${TOPIC}/keys/k`
  const get = { method: 'GET', path }
  for (const condition of [{}, { 'if-none-match': '*' }, { 'if-match': '*' }, { 'if-match': '"stale"' }]) {
    const put = { method: 'PUT', path, headers: { ...JSON_TYPE, ...condition }, body: '{"n":1}' }
    const steps = [index, get, put, put, get, { method: 'DELETE', path }, get]
    yield { name: `key with ${JSON.stringify(condition)}`, steps }
  }
}

function* cliCases(): Iterable<Case> {
  const inputs: Record<string, Bytes> = { ...BODIES, csv: TITLES.spaced + TABLES.numbers }
  for (const script of CLI_SCRIPTS) {
    const steps = script.split('; ').map((command): CliStep => {
      const [line, input] = command.split(' < ')
      return { args: line.split(' '), input: inputs[input] }
    })
    yield { name: `naru ${script}`, steps: [SEED, ...steps] }
  }
}

export const CORPUS: readonly Case[] = [
  ...[produceCases, csvCases, controlCases].flatMap((cases) => sampleRepetitions([...cases()], 5)),
  ...[readCases, keyCases, cliCases].flatMap((cases) => [...cases()]),
]
