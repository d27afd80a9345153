// Performs the same operations through each front end of a running broker. Each resolves to whether it has succeeded.

import { SQS } from '@aws-sdk/client-sqs'
import { type BrokerProcess, waitUntil } from './broker-process.ts'
import { encodeBatch } from './kafka/batches.ts'
import { kafkaPortOf, WireClient } from './kafka/wire-client.ts'

/** The topic is that of an SQS queue, so that every front end can use it. */
export interface Use {
  readonly broker: BrokerProcess
  readonly key: string
  readonly topic: string
}

/** For a broker with open access. */
export const NO_KEY = 'naru_no_key'

export interface FrontEnd {
  readonly transport: string
  write?(use: Use, value: string): Promise<boolean>
  /** Takes one record. */
  read?(use: Use): Promise<boolean>
  setRetention?(use: Use, ms: number): Promise<boolean>
  deleteTopic?(use: Use): Promise<boolean>
}

export function request(
  { broker, key }: Omit<Use, 'topic'>,
  method: string,
  path: string,
  body?: unknown,
): Promise<Response> {
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
  return fetch(broker.url + path, { method, headers, body: JSON.stringify(body) })
}

export function sqsOf({ broker, key }: Omit<Use, 'topic'>): SQS {
  const credentials = { accessKeyId: key.split('_')[1], secretAccessKey: key }
  return new SQS({ endpoint: broker.url, region: 'eu-west-1', credentials, maxAttempts: 1, defaultsMode: 'standard' })
}

export async function kafkaOf({ broker, key }: Omit<Use, 'topic'>): Promise<WireClient> {
  const client = WireClient.connect(kafkaPortOf(broker))
  if (key !== NO_KEY) await client.authenticate(key)
  return client
}

/** Sends the operations over one WebSocket, and resolves to as many results or errors. */
export function exchange({ broker, key }: Omit<Use, 'topic'>, ops: object[]): Promise<{ op: string }[]> {
  const socket = new WebSocket(`${broker.url.replace('http', 'ws')}/v1/ws`, {
    headers: { authorization: `Bearer ${key}` },
  })
  const results: { op: string }[] = []
  socket.onopen = () => ops.forEach((op, id) => socket.send(JSON.stringify({ ...op, id: `${id}` })))
  socket.onmessage = ({ data }) => {
    const message = JSON.parse(data) as { op: string }
    if (message.op !== 'welcome' && message.op !== 'ok' && results.push(message) === ops.length) socket.close()
  }
  return new Promise((resolve) => (socket.onclose = () => resolve(results)))
}

const viaHttp = async (use: Use, method: string, path: string, body?: unknown) =>
  (await request(use, method, `/v1/topics/${use.topic}${path}`, body)).ok
const viaSocket = async (use: Use, op: object) =>
  (await exchange(use, [{ ...op, topic: use.topic }])).some((result) => result.op !== 'error')
const viaSqs = (use: Use, run: (sqs: SQS, QueueUrl: string) => Promise<unknown>) =>
  run(sqsOf(use), `${use.broker.url}/000000000000/${use.topic}`).then(
    () => true,
    () => false,
  )

async function viaKafka(use: Use, run: (client: WireClient) => Promise<object>): Promise<boolean> {
  using client = await kafkaOf(use)
  return !/"errorCode":[^0]/.test(JSON.stringify(await run(client)))
}

export const FRONT_ENDS: readonly FrontEnd[] = [
  {
    transport: 'http',
    write: (use, value) => viaHttp(use, 'POST', '/records', [{ value }]),
    read: (use) => viaHttp(use, 'POST', `/queues/${use.topic}/receive`),
    setRetention: (use, retentionMs) => viaHttp(use, 'PATCH', '', { config: { retentionMs } }),
    deleteTopic: (use) => viaHttp(use, 'DELETE', ''),
  },
  {
    transport: 'websocket',
    write: (use, value) => viaSocket(use, { op: 'produce', records: [{ value }] }),
    read: (use) => viaSocket(use, { op: 'receive', queue: use.topic, credit: 1 }),
  },
  {
    transport: 'sqs',
    write: (use, MessageBody) => viaSqs(use, (sqs, QueueUrl) => sqs.sendMessage({ QueueUrl, MessageBody })),
    read: (use) => viaSqs(use, (sqs, QueueUrl) => sqs.receiveMessage({ QueueUrl })),
    setRetention: (use, ms) =>
      viaSqs(use, (sqs, QueueUrl) =>
        sqs.setQueueAttributes({ QueueUrl, Attributes: { MessageRetentionPeriod: `${ms / 1_000}` } }),
      ),
    deleteTopic: (use) => viaSqs(use, (sqs, QueueUrl) => sqs.deleteQueue({ QueueUrl })),
  },
  {
    transport: 'kafka',
    write: (use, value) =>
      viaKafka(use, (client) => client.produce(use.topic, encodeBatch([value], { codec: 'gzip' }))),
    read: (use) => viaKafka(use, (client) => client.fetch(use.topic, 0)),
    setRetention: (use, ms) =>
      viaKafka(use, (client) =>
        client.send('IncrementalAlterConfigs', {
          resources: [
            { resourceType: 2, resourceName: use.topic, configs: [{ name: 'retention.ms', value: `${ms}` }] },
          ],
        }),
      ),
    deleteTopic: (use) => viaKafka(use, (client) => client.send('DeleteTopics', { topicNames: [use.topic] }, 5)),
  },
]

/** Returns the value of each series. It waits until the broker has replaced its cached response. */
export async function scrape(use: Omit<Use, 'topic'>): Promise<Map<string, number>> {
  const read = async () => (await request(use, 'GET', '/metrics')).text()
  const cached = await read()
  await waitUntil(async () => (await read()) !== cached)
  return new Map((await read()).matchAll(/^(naru_.*) (\S+)$/gm).map(([, series, value]) => [series, Number(value)]))
}
