// Signatures and permissions of the SQS API.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { QuotaRegistry } from '../../../src/edge/auth/index.ts'
import { sendRequest } from '../client.ts'
import { ADMIN_API_KEY, AuthenticatedTarget } from '../keyed-target.ts'
import { signHeaders, SqsTestClient } from './sqs-client.ts'

const ACTIONS = ['describe', 'read', 'write', 'create', 'alter', 'delete', 'consume']

let keyed: AuthenticatedTarget
// The clock of the quotas stands still, so an exhausted quota stays exhausted.
const quotas = new QuotaRegistry({ requestsPerS: 0, produceBytesPerS: 0, fetchBytesPerS: 0, waiting: 0 }, () => 0)
beforeAll(async () => void (keyed = await AuthenticatedTarget.start(quotas)))
afterAll(() => keyed.target.stop())

const admin = (method: string, path: string, body?: object) => keyed.as(ADMIN_API_KEY, method, path, body)
const clientOf = (key: string | null) => new SqsTestClient(() => keyed.target, key)

async function createKey(actions = ACTIONS, names = ['*'], sqs = true, quota?: object) {
  const { json, text } = await admin('POST', '/v1/keys', {
    name: 'k',
    grants: [{ actions, topics: names, groups: names }],
    sqs,
    quota,
  })
  expect(text).not.toMatch(/[0-9a-f]{64}/)
  return { key: json['key'] as string, path: `/v1/keys/${json['id'] as string}`, sqs: clientOf(json['key'] as string) }
}

test('only a current secret that was issued for SQS can sign', async () => {
  const listError = (key: string | null) => clientOf(key).errorOf('ListQueues', {})
  const rotate = async (path: string, body: object) =>
    (await admin('POST', `${path}/rotate`, body)).json['key'] as string
  const { key, path } = await createKey(ACTIONS, ['*'], false)
  expect([await listError(null), await listError(key)]).toEqual(['MissingAuthenticationToken', 'InvalidClientTokenId'])
  const second = await rotate(path, { sqs: true })
  const third = await rotate(path, { overlapMs: 600_000 })
  expect([await listError(key), await listError(second), await listError(third)]).toEqual([
    'SignatureDoesNotMatch',
    null,
    null,
  ])
  await admin('PATCH', path, { expiresAt: 1 })
  expect(await listError(third)).toBe('InvalidClientTokenId')
  await admin('DELETE', path)
  expect(await listError(third)).toBe('InvalidClientTokenId')
})

test('a signature covers the body, the action, the host and the time', async () => {
  const { key } = await createKey()
  const target = { 'x-amz-target': 'AmazonSQS.ListQueues' }
  const statusOf = async (headers: Record<string, string>, body = '{}') =>
    (await sendRequest(keyed.target, 'POST', '/', { headers, body })).status
  const signed = signHeaders(key, target, '{}')
  expect(await statusOf(signed)).toBe(200)
  expect([
    await statusOf(signed, '{ }'),
    await statusOf({ ...signed, 'x-amz-target': 'AmazonSQS.GetQueueUrl' }),
    await statusOf({ ...signed, host: 'naru.example' }),
    await statusOf({ ...signHeaders(key, {}, '{}'), ...target }),
    await statusOf(signHeaders(key, target, '{}', Date.now() - 20 * 60_000)),
  ]).toEqual([403, 403, 403, 403, 403])
})

test('each action needs its permissions, whether or not the queue exists', async () => {
  const needs: Record<string, readonly string[]> = {
    CreateQueue: ['create'],
    SendMessage: ['write'],
    SendMessageBatch: ['write'],
    ListMessageMoveTasks: ['read'],
    ...Object.fromEntries(
      ['SetQueueAttributes', 'TagQueue', 'UntagQueue', 'PurgeQueue'].map((action) => [action, ['alter']]),
    ),
    ...Object.fromEntries(
      [
        'ReceiveMessage',
        'DeleteMessage',
        'DeleteMessageBatch',
        'ChangeMessageVisibility',
        'ChangeMessageVisibilityBatch',
        'StartMessageMoveTask',
        'CancelMessageMoveTask',
      ].map((action) => [action, ['read', 'consume']]),
    ),
    ...Object.fromEntries(
      ['GetQueueUrl', 'GetQueueAttributes', 'ListQueueTags', 'ListDeadLetterSourceQueues'].map((action) => [
        action,
        [],
      ]),
    ),
    DeleteQueue: ['delete'],
  }
  const owner = (await createKey()).sqs
  const stranger = (await createKey(ACTIONS, ['other'])).sqs
  const parametersOf = (name: string) => ({
    QueueName: name,
    QueueUrl: name,
    SourceArn: `arn:aws:sqs:r:0:${name}`,
    TaskHandle: btoa(`${name}/x`),
  })
  for (const missing of ACTIONS.slice(1)) {
    const { name } = await owner.createQueue()
    const { sqs } = await createKey(ACTIONS.filter((action) => action !== missing))
    for (const [action, needed] of Object.entries(needs)) {
      const isDenied = (await sqs.errorOf(action, parametersOf(name))) === 'AccessDenied'
      expect([action, missing, isDenied]).toEqual([action, missing, needed.includes(missing)])
    }
  }
  const { name } = await owner.createQueue()
  for (const action of Object.keys(needs))
    for (const queue of [name, 'missing'])
      expect([action, await stranger.errorOf(action, parametersOf(queue))]).toEqual([action, 'AccessDenied'])
  expect(await stranger.call('ListQueues', {})).toEqual({})
  const RedrivePolicy = JSON.stringify({ deadLetterTargetArn: parametersOf(name).SourceArn, maxReceiveCount: 1 })
  expect(await stranger.errorOf('CreateQueue', { QueueName: 'other', Attributes: { RedrivePolicy } })).toBe(
    'AccessDenied',
  )
})

test('keys deduplicate against each other, but cannot use the receipts of each other', async () => {
  const [one, other] = [(await createKey()).sqs, (await createKey()).sqs]
  const queue = await one.createQueue({ FifoQueue: 'true' })
  const message = { QueueUrl: queue.url, MessageBody: 'm', MessageGroupId: 'g', MessageDeduplicationId: 'd' }
  expect(await one.call('SendMessage', message)).toEqual(await other.call('SendMessage', message))
  const [{ ReceiptHandle }] = await queue.receive({ WaitTimeSeconds: 20 })
  expect(await other.errorOf('DeleteMessage', { QueueUrl: queue.url, ReceiptHandle })).toBe('ReceiptHandleIsInvalid')
})

test('a batch deletes the messages of valid receipts, and rejects a forged receipt of the same lease', async () => {
  const queue = await (await createKey()).sqs.createQueue()
  await queue.call('SendMessageBatch', { Entries: ['a', 'b', 'c'].map((Id) => ({ Id, MessageBody: Id })) })
  const handles = (await queue.receive({ WaitTimeSeconds: 20 })).map((message) => message['ReceiptHandle'] as string)
  handles[1] = handles[1].slice(0, handles[1].lastIndexOf('.'))
  const Entries = handles.map((ReceiptHandle, i) => ({ Id: String(i), ReceiptHandle }))
  expect(await queue.call('DeleteMessageBatch', { Entries })).toMatchObject({
    Successful: [{ Id: '0' }, { Id: '2' }],
    Failed: [{ Id: '1', Code: 'ReceiptHandleIsInvalid' }],
  })
  expect(await queue.attributes()).toMatchObject({ ApproximateNumberOfMessagesNotVisible: '1' })
})

test('revoking a key ends its long poll', async () => {
  const { sqs, path } = await createKey()
  const polling = (await sqs.createQueue()).errorOf('ReceiveMessage', { WaitTimeSeconds: 20 })
  await admin('DELETE', path)
  expect(await polling).toBe('InvalidClientTokenId')
})

test.each([{ requestsPerS: 1 }, { fetchBytesPerS: 1 }])('a receive is empty beyond the quota %j', async (quota) => {
  const queue = await (await createKey()).sqs.createQueue()
  await queue.call('SendMessageBatch', { Entries: ['a', 'b', 'c'].map((Id) => ({ Id, MessageBody: Id })) })
  const { sqs } = await createKey(ACTIONS, ['*'], true, quota)
  const receive = () => sqs.call('ReceiveMessage', { QueueUrl: queue.url, WaitTimeSeconds: 20 })
  expect(await receive()).toHaveProperty('Messages')
  await receive()
  expect(await receive()).toEqual({})
})

test('a long poll is empty beyond the quota of waiting requests', async () => {
  const queue = await (await createKey(ACTIONS, ['*'], true, { waiting: 1 })).sqs.createQueue()
  const polls = [queue.receive({ WaitTimeSeconds: 20 }), queue.receive({ WaitTimeSeconds: 20 })]
  expect(await Promise.race(polls)).toEqual([])
  await queue.call('SendMessage', { MessageBody: 'm' })
  expect((await Promise.all(polls)).flat()).toHaveLength(1)
})

test.each([
  ['/', '/', { 'x-forwarded-proto': 'https, http' }, 'https://localhost'],
  ['/', '/', { forwarded: 'for=192.0.2.1;proto=https' }, 'https://localhost'],
  ['/naru', '/naru', {}, 'http://localhost/naru'],
  ['/naru/', '/', { 'x-forwarded-prefix': '/naru' }, 'http://localhost/naru'],
  ['/naru', '/', { 'x-forwarded-prefix': '/naru/' }, 'http://localhost/naru'],
  ['/naru/1/paths', '/1/paths', { 'x-forwarded-prefix': '/naru' }, 'http://localhost/naru'],
  ['/queue/paths', '/queue/paths', {}, 'http://localhost'],
  ['/123456789012/paths', '/123456789012/paths', {}, 'http://localhost'],
  ['/account/paths', '/account/paths', {}, 'http://localhost/account/paths'],
])(
  'a request for %s that arrives at %s with %j gets a queue URL under %s',
  async (signedPath, path, added, endpoint) => {
    const { key } = await createKey()
    for (const [plain, body] of [
      [{ 'x-amz-target': 'AmazonSQS.CreateQueue' }, '{"QueueName":"paths"}'],
      [{ 'content-type': 'application/x-www-form-urlencoded' }, 'Action=CreateQueue&QueueName=paths'],
    ] as const) {
      const headers = { ...signHeaders(key, plain, body, Date.now(), signedPath), ...added }
      expect((await sendRequest(keyed.target, 'POST', path, { headers, body })).text).toContain(
        `${endpoint}/000000000000/paths`,
      )
    }
  },
)

test('a request for another AWS service is told that only SQS is served', async () => {
  const body = 'Action=ListTopics'
  const headers = signHeaders((await createKey()).key, { 'content-type': 'application/x-www-form-urlencoded' }, body)
  headers.authorization = headers.authorization.replace('/sqs/', '/sns/')
  expect((await sendRequest(keyed.target, 'POST', '/', { headers, body })).text).toMatch(/InvalidAction.*only SQS/)
})
