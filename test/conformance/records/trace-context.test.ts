// Tests that the broker copies a produce request's trace context into its records, so that consumers can continue the
// trace.

import { expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { sendRequest, uniqueTopicName, sendGet, sendPost, fetchRecords, sendJson } from '../client.ts'
import { forEachTarget } from '../target.ts'

const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
const recordTraceparent = '00-11111111111111111111111111111111-2222222222222222-00'
const tracestate = 'vendor=1,other=2'
const DEADLINE_MS = 20_000

forEachTarget((target) => {
  test('records inherit the trace context of their produce request unless they set their own', async () => {
    const topic = uniqueTopicName()
    const path = `/v1/topics/${topic}`
    const traced = { traceparent, tracestate }
    const records = [
      { value: 'a' },
      { value: 'b', headers: { h: '1' } },
      { value: 'c', headers: { traceparent: recordTraceparent } },
    ]
    const json = { 'content-type': 'application/json', ...traced }
    await sendPost(target(), `${path}/records`, JSON.stringify({ records }), json)
    await sendPost(target(), `${path}/records`, 'd', traced)
    await sendPost(target(), '/v1/records', JSON.stringify({ records: [{ topic, value: 'e' }] }), json)
    await sendPost(target(), `${path}/records`, 'f', { traceparent: `${traceparent}x`, tracestate })
    await sendPost(target(), `${path}/records`, 'g', { traceparent, tracestate: 'x'.repeat(513) })
    const expected = [
      ['a', { traceparent, tracestate }],
      ['b', { h: '1', traceparent, tracestate }],
      ['c', { traceparent: recordTraceparent }],
      ['d', { traceparent, tracestate }],
      ['e', { traceparent, tracestate }],
      ['f', undefined],
      ['g', { traceparent }],
    ]
    const told = (some: readonly { value?: unknown; headers?: unknown }[]) =>
      some.map((one) => [one.value, one.headers])
    expect(told(await fetchRecords(target(), `${path}/records`))).toEqual(expected)
    await sendJson(target(), 'PUT', `/v1/groups/${topic}/members/m`, { topics: [topic] })
    const polled = await sendRequest(target(), 'POST', `/v1/groups/${topic}/members/m/poll?wait=10s`)
    expect(told(polled.json['records'] as { value: unknown }[])).toEqual(expected)
  })

  test('delayed and dead-lettered records keep their trace context', async () => {
    const topic = uniqueTopicName()
    const path = `/v1/topics/${topic}`
    const dead = uniqueTopicName()
    await sendJson(target(), 'PUT', path, { partitions: 1 })
    await sendJson(target(), 'PUT', `/v1/topics/${dead}`, { partitions: 1 })
    await sendJson(target(), 'PUT', `${path}/queues/q`, { attemptsMax: 1, deadLetter: dead })
    expect((await sendPost(target(), `${path}/records?delay=1ms`, 'x', { traceparent })).status).toBe(202)
    const received = await sendRequest(target(), 'POST', `${path}/queues/q/receive?wait=10s`)
    const [record] = received.json['records'] as { receipt: string }[]
    expect(record).toMatchObject({ value: 'x', headers: { traceparent } })
    await sendJson(target(), 'POST', `${path}/queues/q/nack`, { receipts: [record.receipt] })
    const deadRecords = (): ReturnType<typeof fetchRecords> => fetchRecords(target(), `/v1/topics/${dead}/records`)
    await pollUntilTrue(Date.now() + DEADLINE_MS, async () => (await deadRecords()).length === 1)
    expect(await deadRecords()).toMatchObject([{ value: 'x', headers: { traceparent } }])
    expect((await sendGet(target(), `${path}/partitions/0/records/0`)).text).toBe('x')
  })
})
