// Tests that each way to write or read a record admits one of the largest size, which exceeds most byte budgets.

import { expect, test } from 'bun:test'
import { limits } from '../../../src/core/foundation/base/index.ts'
import { BatchBuilder, RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import {
  NDJSON_CONTENT_TYPE,
  sendGet,
  sendJson,
  sendPost,
  sendRequest,
  type TestResponse,
  uniqueTopicName,
} from '../client.ts'
import { forEachTarget } from '../target.ts'

const recordBytesMax = limits.LARGE_RECORD_BYTES_MAX
const key = 'k'
/** With its quotes and the key, it has exactly the largest size. */
const VALUE = 'x'.repeat(recordBytesMax - 3)

function batchOf(value: string): Uint8Array {
  const [builder, record] = [new BatchBuilder(bunCodec), new RecordFieldSpans()]
  record.value = Buffer.from(value)
  record.valueEnd = record.value.length
  builder.add(record, Date.now())
  return builder.finish({})
}

forEachTarget(
  (target) => {
    const post = (path: string, body: unknown): Promise<TestResponse> => sendJson(target(), 'POST', path, body)
    const records = (topic: string): string => `/v1/topics/${topic}/records`
    const writes: Record<string, (topic: string, value: string) => Promise<TestResponse>> = {
      'an idempotency key': (topic, value) => post(records(topic), { key, value, idempotencyKey: 'once' }),
      'a delay': (topic, value) => post(`${records(topic)}?delay=1ms`, { key, value }),
      'a transaction': (topic, value) => post('/v1/records', { records: [{ topic, key, value }] }),
      'a stream of lines': (topic, value) => sendPost(target(), records(topic), `"${value}x"\n`, NDJSON_CONTENT_TYPE),
      'a compressed body': (topic, value) =>
        sendPost(target(), records(topic), Bun.zstdCompressSync(`${value}xxx`), { 'content-encoding': 'zstd' }),
      'a binary batch': (topic, value) =>
        sendPost(target(), `/v1/topics/${topic}/partitions/0/batches`, batchOf(`${value}xxx`), {
          'content-type': 'application/vnd.naru.batch',
        }),
    }

    async function createTopic(config: object = {}): Promise<string> {
      const topic = uniqueTopicName()
      await sendJson(target(), 'PUT', `/v1/topics/${topic}`, { partitions: 1, config: { recordBytesMax, ...config } })
      return topic
    }

    test.each(Object.keys(writes))(
      'a write with %s stores the largest record, and refuses one more byte',
      async (way) => {
        const topic = await createTopic()
        const refused = await writes[way](topic, `${VALUE}x`)
        expect(refused.json).toMatchObject({ outcome: 'none', detail: expect.stringContaining(`${recordBytesMax}`) })
        const stored = await writes[way](topic, VALUE)
        expect(stored.status, stored.text).toBeLessThan(300)
        expect((await sendGet(target(), `${records(topic)}?wait=30s&maxBytes=1KiB`)).text.length).toBeGreaterThan(
          VALUE.length,
        )
      },
    )

    test('each kind of read returns the largest record', async () => {
      const path = `/v1/topics/${await createTopic({ keyIndex: 'on' })}`
      expect((await sendJson(target(), 'PUT', `${path}/keys/${key}`, VALUE)).status).toBeLessThan(300)
      await sendJson(target(), 'PUT', `${path}/queues/q`, {})
      for (const [method, read] of [
        ['GET', `keys/${key}`],
        ['GET', 'records?from=state'],
        ['GET', `records?from=-1&key=${key}`],
        ['GET', 'partitions/0/batches'],
        ['POST', 'queues/q/receive?wait=30s'],
      ]) {
        const { text } = await sendRequest(target(), method, `${path}/${read}`)
        expect(text.length, `${read}: ${text.slice(0, 300)}`).toBeGreaterThan(VALUE.length)
      }
    })

    test.each(['scheduleId=s', 'debounce=d'])('the largest delayed record replaces another one with %s', async (id) => {
      const topic = await createTopic()
      for (const value of ['replaced', VALUE]) {
        const stored = await sendPost(target(), `${records(topic)}?delay=1h&${id}`, value)
        expect(stored.status, stored.text).toBe(202)
      }
      const { json } = await sendGet(target(), `/v1/topics/${topic}/scheduled`)
      expect((json['scheduled'] as { value: string }[]).map(({ value }) => value.length)).toEqual([VALUE.length])
    })

    test('a list of delayed records omits none around a large one', async () => {
      const topic = await createTopic()
      for (const [i, value] of ['a', VALUE, 'abc'].entries())
        await post(`${records(topic)}?delay=${i + 1}h`, { key, value })
      const lengths: number[] = []
      for (let query = ''; lengths.length < 3;) {
        const { json } = await sendGet(target(), `/v1/topics/${topic}/scheduled${query}`)
        lengths.push(...(json['scheduled'] as { value: string }[]).map(({ value }) => value.length))
        query = `?after=${json['after'] as string}`
      }
      expect(lengths).toEqual([1, VALUE.length, 3])
    })
  },
  { needsPort: true },
)
