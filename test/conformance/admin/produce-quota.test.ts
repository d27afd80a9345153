// Tests the produce quota by its effects. A key sends every request that the OpenAPI document describes. A request that
// stores a record must use up the quota, and must then be rejected. The test does not know which routes write records,
// so it finds a new one.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { BatchBuilder, RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { QuotaRegistry } from '../../../src/edge/auth/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { sendRequest, type TestResponse } from '../client.ts'
import { ADMIN_API_KEY, AuthenticatedTarget } from '../keyed-target.ts'
import { SqsTestClient } from '../sqs/sqs-client.ts'
import { generateRequests, type Operation, OPERATIONS, type RequestVariant } from './request-variants.ts'

/** The operations that store records from a caller. */
const WRITERS = [
  'ackRecords',
  'addJobs',
  'deleteKeyValue',
  'produce',
  'produceBatches',
  'produceToKey',
  'produceToPartition',
  'produceTopics',
  'putKeyValue',
  'receive',
  'runSchedule',
]
const TOPICS = ['own', 'own-keys']
const QUEUE = '/v1/topics/own/queues/own'
const GRANTS = [{ actions: ['read', 'write', 'consume'], topics: ['own*'], groups: ['own*'] }]
/** Every write needs a new key, so only this many requests of an operation are sent with an unused quota. */
const ACCEPTED_REQUESTS_MAX = 30
const UNLIMITED = { requestsPerS: 0, produceBytesPerS: 0, fetchBytesPerS: 0, waiting: 0 }
/** The broker also stores a result for a job without a value, but the caller does not choose its size. */
const EMPTY_RESULT = /^\{"status":"(completed","value":null\}|failed")/

let keyed: AuthenticatedTarget
beforeAll(async () => {
  // Time stands still for the quotas, so they never recover.
  keyed = await AuthenticatedTarget.start(new QuotaRegistry(UNLIMITED, () => 0))
})
afterAll(() => keyed.target.stop())

async function admin(method: string, path: string, body?: unknown): Promise<TestResponse['json']> {
  const { status, json, text } = await keyed.as(ADMIN_API_KEY, method, path, body)
  if (status >= 300) throw new Error(`${method} ${path}: ${text}`)
  return json
}

/** Returns a key whose first write uses up its quota. */
async function createKey(grants: unknown = GRANTS): Promise<string> {
  return (await admin('POST', '/v1/keys', { name: 'test', grants, sqs: true, quota: { produceBytesPerS: 1 } }))[
    'key'
  ] as string
}

let resultsEnd = 0
let resultCount = 0

/** Counts the records in all topics, including uncommitted and delayed ones. */
async function countRecords(): Promise<number> {
  let count = 0
  for (const topic of TOPICS) {
    // Count delayed records first, so that one that is delivered in between is not missed.
    count += ((await admin('GET', `/v1/topics/${topic}/scheduled?limit=1000`))['scheduled'] as []).length
    count += (await admin('GET', `/v1/topics/${topic}/partitions/0`))['highWatermark'] as number
  }
  const { records } = await admin('GET', `/v1/topics/results/partitions/0/records?from=${resultsEnd}`)
  for (const { value } of records as { value: unknown }[]) {
    resultsEnd++
    if (!EMPTY_RESULT.test(JSON.stringify(value))) resultCount++
  }
  return count + resultCount
}

function buildBatch(): Uint8Array {
  const builder = new BatchBuilder(bunCodec)
  builder.add(Object.assign(new RecordFieldSpans(), { value: Uint8Array.of(1), valueEnd: 1 }), Date.now())
  return builder.finish()
}

const takesReceipt = ({ path, requestBody }: Operation): boolean =>
  JSON.stringify([path, requestBody?.content['application/json']?.example]).includes('receipt')

/** Returns the requests of an operation for `key`, after leasing a job to it if the operation takes a receipt. */
async function prepareRequests(operation: Operation, key: string): Promise<RequestVariant[]> {
  let receipt = ['none']
  if (takesReceipt(operation)) {
    await admin('POST', '/v1/topics/own/records', { value: 1 })
    const { records } = (await keyed.as(key, 'POST', `${QUEUE}/receive?limit=1&wait=30s`)).json
    receipt = [(records as { receipt: string }[])[0].receipt]
  }
  const names = { topic: TOPICS, topics: TOPICS, queue: ['own'], group: ['own'], schedule: ['own'] }
  const known = { ...names, receipt, receipts: receipt, delay: ['1d'], partition: ['0'] }
  // A rejected offset commit leaves aborted records, and their marker follows the response. It has its own test.
  return generateRequests(operation, known).filter(
    (request) => !/other|own-new|"offsets":\{/.test(JSON.stringify(request)),
  )
}

function send({ method, requestBody }: Operation, { url, body }: RequestVariant, key: string): Promise<TestResponse> {
  const [otherType] = Object.keys(requestBody?.content ?? {})
  const [type, sent] = body === undefined ? [otherType, buildBatch()] : ['application/json', JSON.stringify(body)]
  const headers = { authorization: `Bearer ${key}`, ...(type !== undefined && { 'content-type': type }) }
  return sendRequest(keyed.target, method, url, { headers, ...(type !== undefined && { body: sent }) })
}

test('every request that stores records uses up the produce quota, and stores nothing once it is used up', async () => {
  await admin('PUT', '/v1/topics/own', { partitions: 1 })
  for (const topic of ['own-keys', 'results'])
    await admin('PUT', `/v1/topics/${topic}`, { partitions: 1, config: { keyIndex: 'on' } })
  const writers = new Set<string>()
  const violations = new Set<string>()
  const probe = async (key: string): Promise<number> =>
    (await keyed.as(key, 'POST', '/v1/topics/own/records', { value: 1 })).status
  const exhausted = await createKey()
  expect([await probe(exhausted), await probe(exhausted)]).toEqual([200, 429])

  // Changing a queue or a schedule only makes the broker write later.
  const isSetting = ({ method, path }: Operation): boolean => method === 'PUT' && /\{(queue|schedule)\}$/.test(path)
  for (const operation of OPERATIONS.filter((one) => !['GET', 'HEAD'].includes(one.method) && !isSetting(one))) {
    const id = operation.operationId
    await admin('PUT', QUEUE, { results: 'results', deadLetter: null, leaseMs: 3_600_000 })
    await admin('PUT', '/v1/schedules/own', { cron: '0 0 29 2 *', topic: 'own', record: { value: 1 } })
    for (const isExhausted of [false, true]) {
      let key = isExhausted ? exhausted : await createKey()
      let requests = await prepareRequests(operation, key)
      let count = await countRecords()
      // Few of the requests that settle a job have a value, so a sample could miss them.
      const step = isExhausted || takesReceipt(operation) ? 1 : Math.ceil(requests.length / ACCEPTED_REQUESTS_MAX)
      for (let i = 0; i < requests.length; i += step) {
        const { status } = await send(operation, requests[i], key)
        // A schedule delivers its record after the response, and so does a write without an acknowledgement.
        if ((id === 'runSchedule' || requests[i].url.includes('acks=0')) && status < 300)
          await pollUntilTrue(Date.now() + 60_000, async () => (await countRecords()) > count)
        const hasWritten = status < 300 && (await countRecords()) > count
        if (hasWritten) {
          writers.add(id)
          if (isExhausted) violations.add(`${id} stores records although the quota is used up`)
          else if ((await probe(key)) !== 429) violations.add(`${id} is not charged`)
        }
        // An invalid request is charged too. The request that finds the quota used up is then sent again.
        const isRepeated = !isExhausted && status === 429
        if (!isExhausted && (hasWritten || isRepeated)) key = await createKey()
        if (isRepeated) i -= step
        if (takesReceipt(operation)) requests = await prepareRequests(operation, key)
        if (hasWritten || takesReceipt(operation)) count = await countRecords()
      }
      if ((await countRecords()) > count) violations.add(`a rejected request of ${id} stores records`)
    }
  }
  expect([...violations]).toEqual([])
  expect([...writers].sort()).toEqual(WRITERS)
})

test('records that are aborted because their offset commit is rejected use up the produce quota', async () => {
  await admin('PUT', '/v1/topics/own-aborted', { partitions: 1 })
  const key = await createKey()
  const offsets = [{ topic: 'own-aborted', partition: 0, nextOffset: 0 }]
  const body = {
    records: [{ topic: 'own-aborted', value: 1 }],
    offsets: { group: 'own-absent', member: 'absent', generation: 1, offsets },
  }
  expect((await keyed.as(key, 'POST', '/v1/records', body)).json).toMatchObject({ code: 'unknown-group' })
  expect((await keyed.as(key, 'POST', '/v1/records', body)).status).toBe(429)
  expect((await admin('GET', '/v1/topics/own-aborted/partitions/0')).logEndOffset).toBeGreaterThan(0)
  expect((await admin('GET', '/v1/topics/own-aborted/records?from=earliest')).records).toEqual([])
})

test.each([
  ['SendMessage', { MessageBody: 'message' }],
  ['SendMessage', { MessageBody: 'message', DelaySeconds: 900 }],
  ['SendMessageBatch', { Entries: [{ Id: 'a', MessageBody: 'message' }] }],
])('the SQS action %s uses up the produce quota with %j', async (action, parameters) => {
  const grants = [{ actions: ['create', 'alter', 'read', 'write', 'consume'], topics: ['*'], groups: ['*'] }]
  const sqs = new SqsTestClient(() => keyed.target, await createKey(grants))
  const queue = await sqs.createQueue()
  const sendOnce = () => queue.errorOf(action, parameters)
  expect([await sendOnce(), await sendOnce()]).toEqual([null, 'RequestThrottled'])
})

test.each([
  ['its body', '', 40],
  ['its body if it has a short key', '?key=sensor-17', 40],
  ['its body if it is delayed', '?delay=1d', 40],
  ['its stored size if a long key expands it', `?key=${'k'.repeat(1_000)}`, 1],
])('a tiny record is charged for %s', async (_, query, expected) => {
  await admin('PUT', '/v1/topics/own-tiny', { partitions: 1 })
  const { key } = await admin('POST', '/v1/keys', { name: 'test', grants: GRANTS, quota: { produceBytesPerS: 200 } })
  const request = { headers: { authorization: `Bearer ${key as string}`, 'content-type': 'text/plain' }, body: '21.5' }
  let accepted = 0
  for (let i = 0; i < 40; i++)
    if ((await sendRequest(keyed.target, 'POST', `/v1/topics/own-tiny/records${query}`, request)).status < 300)
      accepted++
  expect(accepted).toBe(expected)
})
