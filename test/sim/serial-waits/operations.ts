// The data operations of the native and SQS APIs whose serial waits are counted.

import type { CountingCluster, Json } from './counting-cluster.ts'

/** Prepares an operation with `count` entries, and returns the request to measure. */
type Prepare = (count: number) => Measured | Promise<Measured>
type Measured = () => Promise<unknown>

const TOPIC = '/v1/topics/t'
const KEYS = '/v1/topics/state/keys'
const QUEUE = '/v1/topics/jobs/queues/q'
const MEMBER = '/v1/groups/g/members/m'

/** Creates the topics and queues, and returns the operations by name. One without a parameter has only one entry. */
export async function setUpOperations(cluster: CountingCluster): Promise<Record<string, Prepare>> {
  const call = cluster.call.bind(cluster)
  const request =
    (...args: Parameters<typeof call>): Measured =>
    () =>
      call(...args)
  let sequence = 0
  const unique = (): string => `u${sequence++}`
  const records = (count: number, fields = {}): object[] =>
    Array.from({ length: count }, (_, i) => ({ key: `k${i}`, value: i, ...fields }))
  const produce = (topic: string, count: number, query = '', headers = {}): Measured =>
    request('POST', `/v1/topics/${topic}/records${query}`, { records: records(count) }, headers)
  const idempotent = (): Record<string, string> => ({ 'idempotency-key': unique() })
  const twoTopics = (count: number): object[] => ['t', 'u'].flatMap((topic) => records(count, { topic }))
  const begin = async (): Promise<string> => (await call('POST', '/v1/transactions', { name: 'n' })).transaction
  const end =
    (how: string): Prepare =>
    async (count) => {
      const id = await begin()
      await produce('open', count, `?transaction=${id}`)()
      return request('POST', `/v1/transactions/${id}/${how}`)
    }
  const exactly = (count: number, entries: Json[] = []): Json[] => {
    if (entries.length !== count) throw new Error(`received ${entries.length} entries instead of ${count}`)
    return entries
  }
  const receive = async (count: number): Promise<string[]> =>
    exactly(count, (await call('POST', `${QUEUE}/receive?limit=${count}&wait=5s`)).records).map(
      ({ receipt }) => receipt,
    )
  const lease = (count: number): Promise<string[]> => produce('jobs', count)().then(() => receive(count))
  const settle =
    (how: string, fields = {}): Prepare =>
    async (count) =>
      request('POST', `${QUEUE}/${how}`, { receipts: await lease(count), ...fields })
  const poll = async (count: number): Promise<Json> => {
    await call('PUT', MEMBER, { topics: ['events'] })
    await produce('events', count)()
    return call('POST', `${MEMBER}/poll?limit=${count}&wait=5s`)
  }
  const offsets = async (count: number): Promise<object> => {
    const { generation, cursor } = await poll(count)
    return { member: 'm', generation, cursor }
  }

  for (const topic of ['t', 'u', 'open', 'jobs', 'events']) await call('PUT', `/v1/topics/${topic}`, {})
  await call('PUT', '/v1/topics/spread', { partitions: 3 })
  await call('PUT', '/v1/topics/state', { config: { cleanup: 'compact', keyIndex: 'on' } })
  await call('PUT', QUEUE, { leaseMs: 3_600_000 })
  const webhook = await call('PUT', `${TOPIC}/webhooks/w`, {})
  await produce('t', 10)()
  await produce('state', 10)()
  // The first use of a feature creates its internal topic.
  await produce('t', 1, '?delay=1h')()
  await begin()
  await poll(1)
  await call('POST', `${QUEUE}/nack`, { receipts: await lease(1), delayMs: 3_600_000 })

  const sqsOperations = async (label: string, QueueName: string, isFifo: boolean): Promise<Record<string, Prepare>> => {
    const headers = (action: string) => ({
      'content-type': 'application/x-amz-json-1.0',
      'x-amz-target': `AmazonSQS.${action}`,
    })
    const Attributes = { VisibilityTimeout: '3600', ...(isFifo && { FifoQueue: 'true' }) }
    const { QueueUrl } = await call('POST', '/', { QueueName, Attributes }, headers('CreateQueue'))
    const sqs = (action: string, fields: object): Promise<Json> =>
      call('POST', '/', { QueueUrl, ...fields }, headers(action))
    const each =
      (action: string, entries: object[]): Measured =>
      async () => {
        if (entries.length === 1) return sqs(action, entries[0])
        const Entries = entries.map((entry, i) => ({ Id: `${i}`, ...entry }))
        return exactly(entries.length, (await sqs(`${action}Batch`, { Entries })).Successful)
      }
    const send = (count: number, fields = {}): Measured =>
      each(
        'SendMessage',
        Array.from({ length: count }, () => ({
          MessageBody: 'm',
          ...(isFifo && { MessageGroupId: unique(), MessageDeduplicationId: unique() }),
          ...fields,
        })),
      )
    const take = async (count: number): Promise<Json[]> =>
      exactly(count, (await sqs('ReceiveMessage', { MaxNumberOfMessages: count, WaitTimeSeconds: 5 })).Messages)
    const change =
      (action: string, fields = {}): Prepare =>
      async (count) => {
        await send(count)()
        return each(
          action,
          (await take(count)).map(({ ReceiptHandle }) => ({ ReceiptHandle, ...fields })),
        )
      }
    return {
      [`${label}: send`]: (count) => send(count),
      ...(!isFifo && { [`${label}: send with a delay`]: (count: number) => send(count, { DelaySeconds: 900 }) }),
      [`${label}: receive`]: (count) => send(count)().then(() => () => take(count)),
      [`${label}: delete`]: change('DeleteMessage'),
      [`${label}: change visibility`]: change('ChangeMessageVisibility', { VisibilityTimeout: 7_200 }),
    }
  }

  return {
    Produce: (count) => produce('t', count),
    'Produce with an `Idempotency-Key`': (count) => produce('t', count, '', idempotent()),
    'Produce to three leaders': (count) => produce('spread', count),
    'Produce to three leaders with an `Idempotency-Key`': (count) => produce('spread', count, '', idempotent()),
    'Produce with a delay': (count) => produce('t', count, '?delay=1h'),
    'Cancel a delayed record': async () => {
      const id = unique()
      await produce('t', 1, `?delay=1h&scheduleId=${id}`)()
      return request('DELETE', `${TOPIC}/scheduled/${id}`)
    },
    'Receive a webhook': () => request('POST', new URL(webhook.url, 'http://localhost').pathname, { id: unique() }),
    Fetch: (count) => request('GET', `${TOPIC}/records?limit=${count}`),
    'Fetch stored batches': () => request('GET', `${TOPIC}/partitions/0/batches`),
    'Read a record by offset': () => request('GET', `${TOPIC}/partitions/0/records/0`),
    'Key: read': () => request('GET', `${KEYS}/k0`),
    'Key: list': (count) => request('GET', `${KEYS}?limit=${count}`),
    'Key: write': (count) => request('POST', `${KEYS}/k0/records`, { records: records(count, { key: 'k0' }) }),
    'Key: write with a condition': () => request('PUT', `${KEYS}/${unique()}`, 1, { 'if-none-match': '*' }),
    'Key: delete': () => call('PUT', `${KEYS}/gone`, 1).then(() => request('DELETE', `${KEYS}/gone`)),
    'Group: poll': (count) =>
      poll(count)
        .then(produce('events', count))
        .then(() => request('POST', `${MEMBER}/poll?limit=${count}`)),
    'Group: commit and poll': async (count) => request('POST', `${MEMBER}/poll?commit=${(await poll(count)).cursor}`),
    'Group: commit': async (count) => request('PUT', '/v1/groups/g/offsets', await offsets(count)),
    'Queue: receive': (count) => produce('jobs', count)().then(() => () => receive(count)),
    'Queue: acknowledge': settle('ack'),
    'Queue: acknowledge and receive': async (count) => {
      const measured = await settle(`receive?limit=${count}`)(count)
      await produce('jobs', count)()
      return measured
    },
    'Queue: fail': settle('nack', { delayMs: 3_600_000 }),
    'Queue: postpone': settle('postpone', { delayMs: 3_600_000 }),
    'Queue: extend': settle('extend', { leaseMs: 7_200_000 }),
    'Queue: release': settle('release'),
    'Transaction in one request': (count) => request('POST', '/v1/records', { records: twoTopics(count) }),
    'Transaction in one request, to three leaders': (count) =>
      request('POST', '/v1/records', { records: records(count, { topic: 'spread' }) }),
    'Transaction in one request, with offsets': async (count) =>
      request('POST', '/v1/records', { records: twoTopics(count), offsets: { group: 'g', ...(await offsets(count)) } }),
    'Transaction: begin': () => request('POST', '/v1/transactions', { timeoutMs: 600_000 }),
    'Transaction: first produce': async (count) => produce('open', count, `?transaction=${await begin()}`),
    'Transaction: add offsets': async (count) =>
      request('POST', `/v1/transactions/${await begin()}/offsets`, { group: 'g', ...(await offsets(count)) }),
    'Transaction: commit': end('commit'),
    'Transaction: abort': end('abort'),
    ...(await sqsOperations('SQS', 'standard', false)),
    ...(await sqsOperations('SQS FIFO', 'ordered.fifo', true)),
  }
}
