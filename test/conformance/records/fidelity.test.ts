// Tests that an event reads back the same whichever route stored it, and that responses report what the broker guessed.

import { gzipSync } from 'node:zlib'
import { expect, test } from 'bun:test'
import { limits } from '../../../src/core/foundation/base/index.ts'
import { fc } from '../../fast-check.ts'
import {
  createChunkedBody,
  createTopic,
  expectProblem,
  fetchRecords,
  JSON_CONTENT_TYPE,
  NDJSON_CONTENT_TYPE,
  sendGet,
  sendJson,
  sendPost,
  type TestResponse,
  uniqueTopicName,
} from '../client.ts'
import { ValidatingSocketClient } from '../socket-client.ts'
import { forEachTarget } from '../target.ts'

const NULL_FIELDS = { key: null, keyBase64: null, headers: null, tags: null, timestamp: null, ttlMs: null }

forEachTarget(
  (target) => {
    const readOne = async (topic: string) => {
      const [{ key, tags, value }] = await fetchRecords(target(), `/v1/topics/${topic}/records?wait=30s`)
      return { key, tags, value }
    }

    test('an event reads back equal through every route', async () => {
      const socket = await ValidatingSocketClient.open(target())
      const text = fc.string({ unit: 'grapheme', minLength: 1, maxLength: 8 })
      const events = fc.record({ id: text, type: text, data: fc.jsonValue({ stringUnit: 'binary', maxDepth: 2 }) })
      const property = fc.property(events, async (event) => {
        const json = JSON.stringify(event)
        const record = { key: event.id, tags: [event.type], value: JSON.parse(json) }
        const padded = { ...NULL_FIELDS, ...record }
        const pointers = 'keyPointer=/id&tagPointer=/type'
        const post =
          (query: string, body: Parameters<typeof sendPost>[2], headers: Record<string, string> = JSON_CONTENT_TYPE) =>
          (topic: string) =>
            sendPost(target(), `/v1/topics/${topic}/records?${query}`, body, headers)
        const overSocket = (sent: object) => async (topic: string) => {
          socket.send({ op: 'produce', id: 'p', topic, records: [sent] })
          await socket.next('produced')
        }
        const routes: Record<string, (topic: string) => Promise<TestResponse | void>> = {
          record: post('', JSON.stringify(record)),
          'record with nulls': post('', JSON.stringify({ records: [padded] }, null, 0)),
          'record line': post('format=record', JSON.stringify(padded), NDJSON_CONTENT_TYPE),
          value: post(`format=value&key=${encodeURIComponent(event.id)}&tag=${encodeURIComponent(event.type)}`, json),
          'UTF-16': post(`format=value&${pointers}`, Buffer.from(`\ufeff${json}`, 'utf16le')),
          array: post(`split=array&${pointers}`, `[${JSON.stringify(event, null, 1).replace(/\n */g, '\n')}]`),
          stream: post(
            pointers,
            createChunkedBody([...Buffer.from(json)].map((byte) => Uint8Array.of(byte))),
            NDJSON_CONTENT_TYPE,
          ),
          gzip: post(pointers, gzipSync(json), { ...NDJSON_CONTENT_TYPE, 'content-encoding': 'gzip' }),
          delayed: post('', JSON.stringify({ ...padded, delayMs: 0, deliverAt: null, scheduleId: null })),
          atomic: (topic) =>
            sendJson(target(), 'POST', '/v1/records', {
              records: [{ ...padded, topic, partition: null }],
              offsets: null,
            }),
          socket: overSocket(padded),
          'delayed socket': overSocket({ ...padded, delayMs: 0 }),
          webhook: async (topic) => {
            const settings = { keyPointer: '/id', tagPointer: '/type' }
            const { json: webhook } = await sendJson(target(), 'PUT', `/v1/topics/${topic}/webhooks/sender`, settings)
            return sendPost(target(), /\/hooks\/[^"]+/.exec(JSON.stringify(webhook))![0], json, JSON_CONTENT_TYPE)
          },
        }
        await Promise.all(
          Object.entries(routes)
            .filter(([name]) => !name.includes('socket'))
            .map(([name, send]) => check(name, send)),
        )
        for (const name of ['socket', 'delayed socket']) await check(name, routes[name])

        async function check(name: string, send: (typeof routes)[string]): Promise<void> {
          const topic = uniqueTopicName()
          await createTopic(target(), topic, 1)
          const response = await send(topic)
          expect([name, response === undefined || response.status < 300 ? '' : response.text]).toEqual([name, ''])
          expect([name, await readOne(topic)]).toEqual([name, record])
        }
      })
      await fc.assert(property, { numRuns: 4, endOnFailure: true })
      socket.end()
    })

    test('a CloudEvent reads back equal through every route and content mode', async () => {
      const text = fc.string({ unit: 'grapheme', minLength: 1, maxLength: 6 })
      const attributes = fc.record({ id: text, type: text, subject: text, partitionkey: text })
      const contents = [
        ['application/json', { data: { value: [1] } }, '{"value":[1]}'],
        ['text/plain', { data: 'two\nlines' }, 'two\nlines'],
        ['application/x-ndjson', { data_base64: btoa('1\n2\n') }, '1\n2\n'],
        ['image/png', { data_base64: 'AAE=' }, '\x00\x01'],
      ] as const
      const sources = ['https://shop.example/a%20b', '/a%2Fb', 'urn:shop:%C3%A9', '/shop?off=5%25']
      const batchType = 'application/cloudevents-batch+json'
      const property = fc.property(attributes, async (random) => {
        for (const [i, [datacontenttype, data, body]] of contents.entries()) {
          const named = { specversion: '1.0', source: sources[i], ...random }
          const event = { ...named, datacontenttype, ...data }
          const binary = (source: string) => ({
            ...Object.fromEntries(
              Object.entries(named).map(([name, text]) => [`ce-${name}`, encodeURIComponent(text)]),
            ),
            'ce-source': source,
            'content-type': datacontenttype,
          })
          const requests = [
            // The JavaScript SDK does not encode the source. Others encode its percent signs, or all its delimiters.
            [body, binary(named.source)],
            [body, binary(named.source.replaceAll('%', '%25'))],
            [body, binary(encodeURIComponent(named.source))],
            [JSON.stringify(event), { 'content-type': 'application/cloudevents+json' }],
            [JSON.stringify([event]), { 'content-type': batchType }],
          ] as const
          const topic = uniqueTopicName()
          await createTopic(target(), topic, 1)
          const records = `/v1/topics/${topic}/records`
          const createUrl = async (name: string, settings: object) =>
            (await sendJson(target(), 'PUT', `/v1/topics/${topic}/webhooks/${name}`, settings)).json['url'] as string
          const [plain, unpacking] = [
            await createUrl('a', {}),
            await createUrl('b', { cloudEvents: { origins: ['*'] } }),
          ]
          const sent = requests.flatMap(([body, headers]) =>
            [records, unpacking, ...('ce-source' in headers ? [plain] : [])].map((url) =>
              sendPost(target(), url, body, headers),
            ),
          )
          await Promise.all(sent)
          expect(JSON.parse((await sendGet(target(), records, { accept: batchType })).text)).toEqual(
            sent.map(() => event),
          )
          expect((await fetchRecords(target(), records)).map(({ key }) => key)).toEqual(
            sent.map(() => random.partitionkey),
          )
        }
      })
      await fc.assert(property, { numRuns: 2, endOnFailure: true })
    })

    test('a null value is absent only if the record has another value field', async () => {
      const path = `/v1/topics/${uniqueTopicName()}/records`
      const unset = { value: null, valueBase64: null, tombstone: null }
      const records = [
        { key: null, value: 1 },
        { ...unset, valueBase64: '/w==' },
        { ...unset, key: 'k', tombstone: true },
        { ...unset, tombstone: false, headers: { a: null, b: 'x' } },
      ]
      await sendJson(target(), 'POST', path, records)
      const read = await fetchRecords(target(), path)
      expect(read).toMatchObject([{ value: 1 }, { valueBase64: '/w==' }, { tombstone: true }, { value: null }])
      expect([read[0].key, read[3].headers]).toEqual([undefined, { b: 'x' }])
    })

    test('a record of the maximum size with a media type can be fetched and produced again', async () => {
      const [from, to] = [uniqueTopicName(), uniqueTopicName()].map((topic) => `/v1/topics/${topic}/records`)
      await sendPost(target(), from, Buffer.alloc(limits.RECORD_BYTES_MAX, 0xff), { 'content-type': 'image/png' })
      const [record] = (await sendGet(target(), from)).json['records'] as { headers: object }[]
      expect(record.headers).toEqual({ 'content-type': 'image/png' })
      expect((await sendJson(target(), 'POST', to, record)).status).toBe(200)
      expectProblem(
        await sendJson(target(), 'POST', to, { ...record, headers: { other: 'x' } }),
        413,
        'record-too-large',
      )
    })

    test.each([
      ['buffered', '', (body: string) => body],
      ['unacknowledged', '&acks=0', (body: string) => body],
      ['delayed', '&delay=1h', (body: string) => body],
      ['streamed', '', (body: string) => body + '3;x;\n'.repeat(100_000)],
    ])('the response to a %s CSV body reports its layout and the records without a key', async (_, query, extend) => {
      const body = extend('Orders\n\nid;customer;note\n1;Ann;\n2;Bob;\n')
      const path = `/v1/topics/${uniqueTopicName()}/records?format=csv&keyPointer=/Customer&tagPointer=/id${query}`
      const { json } = await sendPost(target(), path, body)
      expect(json).toMatchObject({
        csv: { delimiter: 'semicolon', headerLine: 3, skippedLines: [1] },
        warnings: [{ code: 'key-missing', count: json['count'] }],
      })
    })
  },
  { needsPort: true },
)
