// On a topic that allows large records, each path either carries one, or refuses it and says what to use instead.

import { beforeAll, expect, test } from 'bun:test'
import { BatchBuilder, RecordAttribute, RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { ValidatingSocketClient } from '../socket-client.ts'
import { forEachTarget } from '../target.ts'

const config = { recordBytesMax: 10 << 20 }
const TOPIC = '/v1/topics/large'
const text = (mebibytes: number): string => 'x'.repeat(mebibytes * (1 << 20))
const LARGE = { text: text(2.1), id: 7 }

forEachTarget(
  (target) => {
    async function send(method: string, path: string, given?: unknown, headers: object = {}) {
      const body = (
        typeof given === 'string' || given instanceof Uint8Array ? given : JSON.stringify(given)
      ) as BodyInit
      const response = await target().fetch(path, {
        method,
        body,
        headers: { 'content-type': 'application/json', ...headers },
      })
      return { ...JSON.parse(await response.text()), status: response.status }
    }
    const sqs = (action: string, body: object) =>
      send(
        'POST',
        '/',
        { QueueUrl: 'large', ...body },
        { 'content-type': 'application/x-amz-json-1.0', 'x-amz-target': `AmazonSQS.${action}` },
      )
    let webhook: string
    let effects: { kind: string; subject: { kind: string }; message: string }[]

    beforeAll(async () => {
      await sqs('CreateQueue', { QueueName: 'large' })
      await send('PUT', `${TOPIC}/queues/q`, {})
      webhook = new URL((await send('PUT', `${TOPIC}/webhooks/w`, {})).url, 'http://localhost').pathname
      effects = (await send('PATCH', `${TOPIC}?dryRun=true`, { config })).effects
      await send('PATCH', TOPIC, { config })
      await send('POST', `${TOPIC}/partitions/0/records`, [{ value: LARGE }])
    })

    test('the plan for raising the limit names the uses, in notes that --strict accepts', async () => {
      expect(new Set(effects.map(({ kind }) => kind))).toEqual(new Set(['note']))
      expect(effects.map(({ subject }) => subject.kind)).toContainValues(['sqs', 'webhook'])
      expect(effects[0].message).toContain('WebSocket frames and CSV rows stay limited')
      await send('PUT', '/v1/topics/tiny', { config: { recordBytesMax: 100 } })
      expect(
        (await send('PATCH', '/v1/topics/tiny?dryRun=true', { config: { recordBytesMax: null } })).effects,
      ).toEqual([])
    })

    const result = { receipts: ['r'], values: [LARGE] }
    const schedule = (value: string) =>
      send('PUT', '/v1/schedules/s', { topic: 'large', cron: '0 0 29 2 *', record: { value } })
    test.each([
      ['an SQS message', 'POST /v1/topics/{topic}/records', () => sqs('SendMessage', { MessageBody: text(1.1) })],
      [
        'an SQS message with its id',
        'POST /v1/topics/{topic}/records',
        () => sqs('SendMessage', { MessageBody: text(1) }),
      ],
      ['an SQS request', 'POST /v1/topics/{topic}/records', () => sqs('SendMessage', { MessageBody: text(4) })],
      ['a webhook body', 'POST /v1/topics/{topic}/records', () => send('POST', webhook, [text(3)])],
      ['a CSV row', 'as NDJSON', () => send('POST', `${TOPIC}/records?format=csv`, `a,b\n1,${text(3)}\n`)],
      ['a result in an acknowledgement', 'a reference', () => send('POST', `${TOPIC}/queues/q/ack`, result)],
      ['a result in a receive', 'a reference', () => send('POST', `${TOPIC}/queues/q/receive`, result)],
      ['the record of a schedule', 'a reference', () => schedule(text(0.1))],
      ['the request for a schedule', 'a reference', () => schedule(text(1))],
      ['a line for another topic', 'recordBytesMax', () => send('POST', '/v1/topics/other/records?split=lines', LARGE)],
    ])('%s that is too large is refused with the advice "%s"', async (_, advice, request) => {
      // The broker closes the connection if a busy client pauses in the middle of a refused body.
      const { status, detail, message } = await request().catch((error) => {
        if (!['ECONNRESET', 'EPIPE'].includes(error.code)) throw error
        return request()
      })
      expect(status).toBeWithin(400, 500)
      expect(detail ?? message).toContain(advice)
      expect((await send('GET', `${TOPIC}/records?preview=10B`)).records).toHaveLength(1)
    })

    test.each([
      ['text', '"Zürich"\n', 'value', 'data'],
      ['zeros', '\0'.repeat(10), 'valueBase64', 'data_base64'],
    ])('a large value of %s arrives in order in every JSON format', async (name, unit, field, eventField) => {
      const [topic, value] = [`/v1/topics/${name}-values`, unit.repeat(220_000)]
      const expected = Bun.hash(name === 'text' ? value : btoa(value))
      await send('PUT', topic, { partitions: 1, config })
      await send('PUT', `${topic}/queues/q`, {})
      for (const body of [value, 'last']) await send('POST', `${topic}/records`, body, { 'content-type': 'text/plain' })
      const { records } = await send('GET', `${topic}/records?maxBytes=4MiB`)
      expect([Bun.hash(records[0][field]), records[1].value]).toEqual([expected, 'last'])
      const events = await send('GET', `${topic}/records`, undefined, { accept: 'application/cloudevents-batch+json' })
      expect(Bun.hash(events[0][eventField])).toBe(expected)
      expect(Bun.hash((await send('POST', `${topic}/queues/q/receive?wait=20s`)).records[0][field])).toBe(expected)
    })

    test('ReceiveMessage returns a large record whole', async () => {
      const { Messages } = await sqs('ReceiveMessage', { WaitTimeSeconds: 20 })
      expect(Bun.hash(Messages[0].Body)).toBe(Bun.hash(JSON.stringify(LARGE)))
    })

    test('a subscription pauses at a large record, a queue frame carries it, and job lists can truncate it', async () => {
      const socket = await ValidatingSocketClient.open(target())
      socket.send({ op: 'subscribe', id: 's', topics: ['large'] })
      expect((await socket.next('error')).problem).toMatchObject({
        code: 'record-too-large',
        offset: 0,
        detail: expect.stringContaining('over HTTP'),
      })
      socket.send({ op: 'receive', id: 'r', topic: 'large', queue: 'q', credit: 1, leaseMs: 600_000 })
      const { records } = await socket.next('delivery', (message) => (message.records as unknown[]).length > 0)
      expect(Bun.deepEquals((records as { value: unknown }[])[0].value, LARGE)).toBe(true)
      for (const list of ['jobs?state=in-flight', 'records?state=leased']) {
        const page = await send('GET', `${TOPIC}/queues/q/${list}&preview=10B`)
        expect((page.jobs ?? page.records)[0].valuePreview).toBe('{"text":"x')
      }
      socket.end()
    })

    test('the list of delayed records truncates a large value only on request, as a fetch does', async () => {
      await send('POST', `${TOPIC}/records?delay=1h`, [{ value: LARGE }])
      const [{ valuePreview, valueBytes }] = (await send('GET', `${TOPIC}/records?preview=10B`)).records
      const [truncated] = (await send('GET', `${TOPIC}/scheduled?preview=10B`)).scheduled
      const [{ value, ...rest }] = (await send('GET', `${TOPIC}/scheduled`)).scheduled
      expect(Bun.deepEquals(value, LARGE)).toBe(true)
      expect(truncated).toEqual({ ...rest, valuePreview, valueBytes })
    })

    test.each([
      [7, 1],
      [8, 0],
    ])('a search by pointer for %d finds %d large records', async (id, count) => {
      const lines = await (await target().fetch(`${TOPIC}/search?pointer=/id&equals=${id}&preview=10B`)).text()
      expect(JSON.parse(lines.trim().split('\n').at(-1)!).done).toMatchObject({ matches: count, isComplete: true })
    })

    test.each(['["$"]', '["$"', '["$"]]', '["$",\n1]', '["$",\r1]', '["$\xff"]'])(
      'a batch with the large JSON value %j gets the same answer as with a small one',
      async (template) => {
        await send('PUT', '/v1/topics/batches', { config })
        const append = async (filler: string): Promise<unknown> => {
          const value = Buffer.from(template.replace('$', filler), 'latin1')
          const builder = new BatchBuilder(bunCodec)
          builder.add(
            Object.assign(new RecordFieldSpans(), { value, valueEnd: value.length, attributes: RecordAttribute.json }),
            Date.now(),
          )
          const { status, detail } = await send('POST', '/v1/topics/batches/partitions/0/batches', builder.finish(), {
            'content-type': 'application/vnd.naru.batch',
          })
          expect(status === 200).toBe(template === '["$"]')
          return detail
        }
        expect(await append(text(1.1))).toBe(await append('x'))
      },
    )
  },
  { needsPort: true },
)
