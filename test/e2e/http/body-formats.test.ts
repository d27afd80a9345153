// Sends the bodies of ordinary HTTP senders to the executable: plain JSON, text, CSV, CloudEvents and compressed data.

import { brotliCompressSync, deflateSync, gzipSync, zstdCompressSync } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import {
  createChunkedBody,
  expectProblem,
  type FetchedRecord,
  fetchRecords,
  JSON_CONTENT_TYPE,
  NDJSON_CONTENT_TYPE,
  sendGet,
  sendPost,
  sendRequest,
  type TestResponse,
  uniqueTopicName,
} from '../../conformance/client.ts'
import type { ConformanceTarget } from '../../conformance/target.ts'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'

type Body = Parameters<typeof sendPost>[2]
type HeaderMap = Record<string, string>

const MIB = 1024 * 1024
const scratch = createScratchFolder('body-formats')
let broker: BrokerProcess
const target: ConformanceTarget = { name: 'executable', port: 0, fetch: (path, init) => fetch(broker.url + path, init) }

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: scratch.folder })
})

afterAll(async () => {
  await broker.stop()
  scratch.remove()
})

/** Posts a body to a new topic. */
async function produce(query: string, body: Body, headers: HeaderMap): Promise<TestResponse & { topic: string }> {
  const topic = `/v1/topics/${uniqueTopicName()}`
  return { ...(await sendPost(target, `${topic}/records?${query}`, body, headers)), topic }
}

/** Posts a body to a new topic and returns the stored records. */
async function store(query: string, body: Body, headers: HeaderMap = JSON_CONTENT_TYPE): Promise<FetchedRecord[]> {
  const { status, text, topic } = await produce(query, body, headers)
  expect([status, text]).toEqual([200, text])
  return fetchRecords(target, `${topic}/records`)
}

async function storeValues(query: string, body: Body, headers?: HeaderMap): Promise<unknown[]> {
  return (await store(query, body, headers)).map(({ value }) => value)
}

/** Asserts that the body is rejected without creating the topic, and returns the error's detail. */
async function reject(status: number, code: string, query: string, body: Body, headers: HeaderMap): Promise<unknown> {
  const response = await produce(query, body, headers)
  expectProblem(response, status, code)
  expect((await sendGet(target, response.topic)).status).toBe(404)
  return response.json['detail']
}

const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le')

describe('plain JSON', () => {
  test.each(['{"a":1}', '[1,2]', '[{"a":1}]', '5', '{}'])(
    'the JSON body %s is rejected with a 422 that suggests format=value, and is stored with format=value',
    async (body) => {
      expect(await reject(422, 'invalid', '', body, JSON_CONTENT_TYPE)).toContain('?format=value')
      expect(await storeValues('format=value', body)).toEqual([JSON.parse(body)])
    },
  )

  test('format=value does not unwrap a body that looks like a record, under any Content-Type', async () => {
    for (const type of ['application/json', 'text/plain', 'application/x-www-form-urlencoded']) {
      const records = await store('format=value&key=k&tags=a,b', '{"value":1}', { 'content-type': type })
      expect(records).toMatchObject([{ key: 'k', tags: ['a', 'b'], value: { value: 1 } }])
    }
  })

  test('split=array and splitPointer store one record per element, with its key and tag', async () => {
    expect(await storeValues('format=value&split=array', ' [ 1 ,\n[2], {"a":"]"} ] ')).toEqual([1, [2], { a: ']' }])
    expect(await storeValues('split=array', '[ ]')).toEqual([])
    const body = '{"alerts":[{"id":7,"status":"firing"},{"id":"b"}],"more":[0]}'
    expect(await store('format=value&splitPointer=/alerts&keyPointer=/id&tagPointer=/status', body)).toMatchObject([
      { key: '7', tags: ['firing'], value: { id: 7, status: 'firing' } },
      { key: 'b', value: { id: 'b' } },
    ])
  })

  test('stores nothing if the array is missing, the JSON is invalid or one key is invalid', async () => {
    const detail = (status: number, query: string, body: string): Promise<unknown> =>
      reject(status, status === 400 ? 'malformed' : 'invalid', query, body, JSON_CONTENT_TYPE)
    expect(await detail(422, 'splitPointer=/a', '{"b":[]}')).toBe('/a: splitPointer must select an array')
    expect(await detail(422, 'split=array', '{"b":[]}')).toContain('set splitPointer')
    expect(await detail(422, 'split=array&keyPointer=/k', '[{"k":1},{"k":[]}]')).toStartWith('/1/k: ')
    expect(await detail(400, 'split=array', '[1,2')).toContain('unexpected end')
    expect(await detail(400, 'format=value', '1\n2')).toContain('split=lines')
    expect(await detail(400, 'format=raw&split=array', '[]')).toContain('cannot be used together')
  })

  test('an Idempotency-Key cannot be reused with another splitPointer', async () => {
    const headers = { ...JSON_CONTENT_TYPE, 'idempotency-key': 'k' }
    const body = '{"a":[1],"b":[1]}'
    const { topic } = await produce('splitPointer=/a', body, headers)
    const retry = await sendPost(target, `${topic}/records?splitPointer=/a`, body, headers)
    expect(retry.headers.get('idempotency-replayed')).toBe('true')
    expectProblem(await sendPost(target, `${topic}/records?splitPointer=/b`, body, headers), 422, 'key-conflict')
  })

  test('a JSON value is stored unchanged except that line breaks are removed, and format=raw keeps the exact bytes', async () => {
    const body = '{"n": [1.0,\r\n 12345678901234567890]}\n'
    for (const [format, expected] of [
      ['value', '{"n": [1.0, 12345678901234567890]}'],
      ['raw', body],
    ]) {
      const { topic } = await produce(`format=${format}`, body, JSON_CONTENT_TYPE)
      const { text, headers } = await sendGet(target, `${topic}/partitions/0/records/0`)
      expect([text, headers.get('content-type')]).toEqual([expected, 'application/json'])
    }
  })

  test('fetched records can be produced again without changes', async () => {
    const record = { key: 'k', value: { a: 1 }, tags: ['t'], headers: { h: 'v' }, timestamp: 1_700_000_000_000 }
    const fetched = await store('', JSON.stringify([record, { value: 2 }]))
    expect(await store('', JSON.stringify(fetched))).toMatchObject([record, { value: 2 }])
  })
})

describe('media types', () => {
  test('a body with a +json media type is stored as a JSON value if it is valid JSON, and as bytes otherwise', async () => {
    const headers = { 'content-type': 'application/vnd.api+json' }
    expect(await store('', '{"data":[]}', headers)).toMatchObject([{ value: { data: [] }, headers }])
    expect(await storeValues('', '{"data":', headers)).toEqual(['{"data":'])
  })

  test.each(['image/png', 'text/html; charset=utf-8'])(
    'fetching a single record value of type %s returns it with a Content-Security-Policy sandbox header',
    async (type) => {
      const { topic } = await produce('', new Uint8Array(MIB), { 'content-type': type })
      const { headers, text } = await sendGet(target, `${topic}/partitions/0/records/0`)
      expect([headers.get('content-type'), text.length]).toEqual([type, MIB])
      expect(headers.get('content-security-policy')).toStartWith('sandbox;')
    },
  )

  test("fetching a single record value ignores the record's content-type header if it is not a valid media type", async () => {
    const body = JSON.stringify({ value: 1, headers: { 'content-type': 'a/b;\r\nSet-Cookie: x' } })
    const { topic } = await produce('', body, JSON_CONTENT_TYPE)
    const { headers } = await sendGet(target, `${topic}/partitions/0/records/0`)
    expect(headers.get('content-type')).toBe('application/json')
  })
})

describe('text encodings and line ends', () => {
  test.each(['latin-1', 'utf-32'])('split=lines refuses the unknown charset %s', async (charset) => {
    const init = { method: 'POST', body: 'a\nb', headers: { 'content-type': `text/plain; charset=${charset}` } }
    const response = await fetch(`${broker.url}/v1/topics/unknown-charset/records?split=lines`, init)
    expect([response.status, (await response.json()).detail]).toEqual([415, expect.stringContaining(charset)])
  })

  test.each<[string, string, Buffer]>([
    ['UTF-16LE with a byte order mark', 'text/plain', utf16('\ufeffeins ä\r\nzwei\r\n')],
    ['UTF-16BE with a byte order mark', 'text/plain; charset=utf-16', utf16('\ufeffeins ä\nzwei').swap16()],
    ['UTF-16 that only the charset declares', 'text/plain; charset=utf-16', utf16('eins ä\nzwei\n')],
    ['UTF-8 with a byte order mark', 'text/plain', Buffer.from('\ufeffeins ä\nzwei\n')],
    ['Windows-1252', 'text/plain; charset=windows-1252', Buffer.from('eins ä\r\nzwei\r\n', 'latin1')],
    ['UTF-8 whose mark overrides the charset', 'text/plain; charset=windows-1252', Buffer.from('\ufeffeins ä\nzwei')],
    ['UTF-8 under a charset that names no encoding', 'text/plain; charset=binary', Buffer.from('eins ä\nzwei')],
    ['CR line ends', 'text/plain', Buffer.from('eins ä\rzwei\r')],
  ])('split=lines reads %s, in one piece or byte by byte', async (_, type, bytes) => {
    for (const body of [bytes, createChunkedBody(Array.from(bytes, (byte) => Uint8Array.of(byte)))])
      expect(await storeValues('split=lines', body, { 'content-type': type })).toEqual(['eins ä', 'zwei'])
  })

  test('CR separates lines if the body contains no LF, even if the body is larger than the line size limit', async () => {
    const { json } = await produce('split=lines', `${'x'.repeat(99)}\r`.repeat(30_000), {})
    expect(json['count']).toBe(30_000)
    expect(await storeValues('split=lines', '10%\r100%\ndone', {})).toEqual(['10%\r100%', 'done'])
    expect(await storeValues('', '[1,\r2]', NDJSON_CONTENT_TYPE)).toEqual([[1, 2]])
    expect(await storeValues('', '1\r2\r', NDJSON_CONTENT_TYPE)).toEqual([1, 2])
  })

  test('every JSON body may start with a byte order mark', async () => {
    for (const encode of [(text: string): Buffer => Buffer.from(text), utf16]) {
      expect(await storeValues('', encode('\ufeff{"value":1}'))).toEqual([1])
      expect(await storeValues('format=value', encode('\ufeff{"a":1}'))).toEqual([{ a: 1 }])
      expect(await storeValues('', encode('\ufeff1\n2\n'), NDJSON_CONTENT_TYPE)).toEqual([1, 2])
      const topic = uniqueTopicName()
      const init = { body: encode('\ufeff{"partitions":2}'), headers: JSON_CONTENT_TYPE }
      expect((await sendRequest(target, 'PUT', `/v1/topics/${topic}`, init)).status).toBe(201)
      const records = encode(`\ufeff{"records":[{"topic":"${topic}","value":1}]}`)
      expect((await sendPost(target, '/v1/records', records, JSON_CONTENT_TYPE)).status).toBe(200)
    }
  })
})

describe('CSV', () => {
  const CSV = { 'content-type': 'text/csv' }

  test('format=csv stores each row as a JSON object with string values, and extracts the record key', async () => {
    expect(await store('format=csv&keyPointer=/id', 'id,note\n1,"a\nb"\n007,\n', CSV)).toMatchObject([
      { key: '1', value: { id: '1', note: 'a\nb' } },
      { key: '007', value: { id: '007', note: '' } },
    ])
  })

  test('a CSV body with an invalid row stores no records, and the error reports the line number', async () => {
    const detail = await reject(400, 'malformed', 'format=csv', 'a,b\n1,"x\ny"\n\n2,3,4\n', CSV)
    expect(detail).toStartWith('line 5: the field count is 3 in this row but 2 in the header row (line 1)')
  })

  test('an explicit charset, delimiter and headerLine override automatic detection of the CSV format', async () => {
    const body = Buffer.from('Sales;2024\nname;size,cm\nJosé;1,5\n', 'latin1')
    const headers = { 'content-type': 'text/csv; charset=windows-1252' }
    expect(await storeValues('format=csv&delimiter=semicolon&headerLine=2', body, headers)).toEqual([
      { name: 'José', 'size,cm': '1,5' },
    ])
  })

  test('streams a compressed file that is too large to buffer', async () => {
    const rows = Array.from({ length: 40_000 }, (_, i) => `${i};"${'x'.repeat(40)}\n${i}"\n`)
    const headers = { ...CSV, 'content-encoding': 'gzip' }
    const { json, topic } = await produce('format=csv', gzipSync(`id;text\n${rows.join('')}`), headers)
    expect(json['count']).toBe(40_000)
    expect(await fetchRecords(target, `${topic}/records?from=-1`)).toMatchObject([{ value: { id: '39999' } }])
  })
})

describe('compressed requests', () => {
  const CODINGS: [string, (data: string | Uint8Array) => Buffer][] = [
    ['gzip', gzipSync],
    ['deflate', deflateSync],
    ['zstd', zstdCompressSync],
    ['br', brotliCompressSync],
  ]

  test.each(CODINGS)('decompresses %s on every route that takes JSON', async (coding, compress) => {
    const headers = { ...JSON_CONTENT_TYPE, 'content-encoding': coding }
    expect(await storeValues('', compress('{"value":1}'), headers)).toEqual([1])
    const concatenated = createChunkedBody([compress('1\n2'), compress('3\n')])
    expect(await storeValues('', concatenated, { ...headers, ...NDJSON_CONTENT_TYPE })).toEqual([1, 23])
    const topic = uniqueTopicName()
    expect((await sendRequest(target, 'PUT', `/v1/topics/${topic}`, { body: compress('{}'), headers })).status).toBe(
      201,
    )
    const records = compress(`{"records":[{"topic":"${topic}","value":1}]}`)
    expect((await sendPost(target, '/v1/records', records, headers)).status).toBe(200)
  })

  test('stores a small gzip body that has several members or expands to more than one batch', async () => {
    const headers = { 'content-encoding': 'gzip' }
    expect(await storeValues('', Buffer.concat([gzipSync('ab'), gzipSync('cd')]), headers)).toEqual(['abcd'])
    const { json } = await produce('split=lines', gzipSync(`${'x'.repeat(10_000)}\n`.repeat(600)), headers)
    expect(json).toMatchObject({ count: 600 })
  })

  test.each(CODINGS)('rejects truncated %s data and trailing bytes', async (coding, compress) => {
    const bytes = compress('one\ntwo\n')
    for (const body of [bytes.subarray(0, -2), Buffer.concat([bytes, Buffer.from('trailing')])]) {
      const detail = await reject(400, 'malformed', 'split=lines', body, { 'content-encoding': coding })
      expect(detail).toStartWith(`The body is not valid ${coding} data`)
    }
  })

  test('accepts Content-Encoding: Identity, and rejects an unsupported encoding with a list of the supported ones', async () => {
    expect(await storeValues('', 'x', { 'content-encoding': 'Identity' })).toEqual(['x'])
    const response = await produce('', 'x', { 'content-encoding': 'gzip, gzip' })
    expectProblem(response, 415, 'unsupported-media-type')
    expect(response.headers.get('accept-encoding')).toBe('gzip, deflate, zstd, br')
  })

  test.each(CODINGS.slice(0, 3))('stops decompressing a %s bomb at the size limit', async (coding, compress) => {
    const headers = { 'content-encoding': coding }
    // Each body decompresses to 4 GiB.
    const createBomb = (fill: string): Buffer => Buffer.concat(Array(256).fill(compress(Buffer.alloc(16 * MIB, fill))))
    const bomb = createBomb('x')
    await reject(413, 'body-too-large', '', bomb, headers)
    expectProblem(
      await sendPost(target, '/v1/records', bomb, { ...headers, ...JSON_CONTENT_TYPE }),
      413,
      'body-too-large',
    )
    expectProblem(await produce('split=lines', bomb, headers), 413, 'record-too-large')
    // Blank lines reach no size limit of their own. Parsing them is slow, so one coding is enough.
    if (coding === 'gzip') expectProblem(await produce('split=lines', createBomb('\n'), headers), 413, 'body-too-large')
    if (process.platform !== 'linux') return
    const status = await Bun.file(`/proc/${broker.pid}/status`).text()
    expect(Number(/VmHWM:\s*(\d+)/.exec(status)![1]) * 1024).toBeLessThan(768 * MIB)
  })
})

describe('CloudEvents', () => {
  const REQUIRED = { specversion: '1.0', id: '1', source: '/shop', type: 'order.paid' }
  const BINARY = { 'ce-specversion': '1.0', 'ce-id': '1', 'ce-source': '/shop', 'ce-type': 'order.paid' }
  const STRUCTURED = { 'content-type': 'application/cloudevents+json; charset=utf-8' }
  const BATCH = { 'content-type': 'application/cloudevents-batch+json' }

  test('a CloudEvent in binary mode is stored with its attributes as ce_ headers and its body as the value', async () => {
    const headers = { ...BINARY, ...JSON_CONTENT_TYPE, 'ce-subject': 'Euro%20%E2%82%AC', 'ce-partitionkey': 'ann' }
    const [record] = await store('', '{"value":1}', headers)
    expect(record).toMatchObject({ key: 'ann', value: { value: 1 } })
    expect(record.headers).toEqual({
      ce_specversion: '1.0',
      ce_id: '1',
      ce_source: '/shop',
      ce_type: 'order.paid',
      ce_subject: 'Euro €',
      ce_partitionkey: 'ann',
      'content-type': 'application/json',
    })
    expect(await store('', new Uint8Array(0), BINARY)).toMatchObject([{ value: '', headers: { ce_id: '1' } }])
  })

  test('a CloudEvent in structured mode is stored with its data as the value and its extension attributes as strings', async () => {
    const event = { ...REQUIRED, count: 3, urgent: true, subject: null, data: { a: 1 } }
    const [{ value, headers }] = await store('', JSON.stringify(event, null, 2), STRUCTURED)
    expect([value, headers?.['ce_count'], headers?.['ce_urgent'], headers?.['ce_subject']]).toEqual([
      { a: 1 },
      '3',
      'true',
      undefined,
    ])
  })

  test('fetching a produced batch of CloudEvents returns the same events', async () => {
    const events = [
      { ...REQUIRED, time: '2026-01-02T03:04:05+01:00', data: { a: [1] } },
      { ...REQUIRED, id: '2', datacontenttype: 'application/xml', data: '<a>\n</a>' },
      { ...REQUIRED, id: '3', datacontenttype: 'image/png', data_base64: '/wA=' },
      { ...REQUIRED, id: '4', tenant: 'acme' },
    ]
    const { topic } = await produce('', JSON.stringify(events), BATCH)
    const accept = { accept: BATCH['content-type'] }
    const { text, headers } = await sendGet(target, `${topic}/records`, accept)
    expect([JSON.parse(text), headers.get('content-type')]).toEqual([events, BATCH['content-type']])
    expect((await sendGet(target, `${topic}/records?cursor=${headers.get('naru-cursor')}`, accept)).text).toBe('[]')
  })

  test('an ordinary record can be fetched as a CloudEvent whose attributes are derived from the record', async () => {
    const { topic } = await produce('key=k&timestamp=1700000000000', 'hello', {})
    const { text } = await sendGet(target, `${topic}/records`, { accept: BATCH['content-type'] })
    expect(JSON.parse(text)).toEqual([
      {
        specversion: '1.0',
        id: expect.stringMatching(/^0-0-\d+$/),
        source: topic,
        type: 'naru.record',
        time: '2023-11-14T22:13:20.000Z',
        datacontenttype: 'text/plain; charset=utf-8',
        partitionkey: 'k',
        data: 'hello',
      },
    ])
  })

  test('rejects a CloudEvent that lacks a required attribute, in every content mode', async () => {
    for (const name of Object.keys(REQUIRED)) {
      const headers = Object.fromEntries(Object.entries(BINARY).filter(([header]) => header !== `ce-${name}`))
      const event = { ...REQUIRED, [name]: undefined }
      expect(await reject(422, 'invalid', '', 'x', headers)).toStartWith(`Header ce-${name}: `)
      expect(await reject(422, 'invalid', '', JSON.stringify(event), STRUCTURED)).toStartWith(`/${name}: `)
      expect(await reject(422, 'invalid', '', JSON.stringify([REQUIRED, event]), BATCH)).toStartWith(`/1/${name}: `)
    }
  })

  test.each([{ id: 1 }, { Name: 'x' }, { nested: {} }, { data: 1, data_base64: 'AA==' }, { data_base64: '*' }])(
    'rejects a CloudEvent with the invalid fields %j',
    async (members) => {
      await reject(422, 'invalid', '', JSON.stringify({ ...REQUIRED, ...members }), STRUCTURED)
    },
  )
})
