// The ways in which a client can move records, in either direction. Each record route of the HTTP API has a row, which
// is built from its method and path, so a new route needs no entry here.

import { dataEndpoints } from '../../../src/edge/server/data-endpoints.ts'
import { encodeBatch } from '../kafka/batches.ts'
import { encodeRequest, fetchRequest, produceRequest } from '../kafka/wire-client.ts'

/** The topic that the crowd reads, the topic that it writes, and the SQS queue from which it receives. */
export const [READ_TOPIC, WRITE_TOPIC, SQS_QUEUE] = ['crowd', 'uploads', 'crowd-sqs']

/** What one client of a crowd asks for. */
export interface Seat {
  /** The name of the client's own group. */
  readonly name: string
  readonly queue: string
  /** The offset of the record at which the client starts. The key of that record is `k` and its offset. */
  readonly offset: number
  readonly value: Buffer
  readonly hookPath: string
}

export interface Row {
  readonly name: string
  readonly direction: 'in' | 'out'
  readonly port: 'http' | 'kafka'
  /** True if a response without records means that the client must ask again. */
  readonly mayBeEmpty?: boolean
  /** What must exist before the client connects. */
  readonly needs?: 'queue' | 'member' | 'sqs' | undefined
  /** The largest record that the transport carries, if it cannot carry every one. */
  readonly recordBytesMax?: number | undefined
  /** What the client writes. It waits for the broker's first bytes before it writes `afterHandshake`. */
  request(seat: Seat): Buffer[]
  afterHandshake?(seat: Seat): Buffer[]
}

const FRAME_RECORD_BYTES_MAX = 1_000_000
/** The query parameters that make a route return records, and further forms of it. */
const QUERIES: Record<string, readonly string[]> = {
  fetch: ['cursor=0.OFFSET', 'cursor=0.OFFSET&follow=true', 'from=state'],
  fetchPartition: ['cursor=0.OFFSET&maxBytes=8MiB'],
  fetchTopics: [`topics=${READ_TOPIC}&cursor=0.OFFSET`],
  stream: ['cursor=0.OFFSET', 'from=state'],
  streamTopics: [`topics=${READ_TOPIC}&cursor=0.OFFSET`],
  search: ['cursor=0.OFFSET&contains=x'],
  fetchBatches: ['cursor=0.OFFSET'],
  getKeyValue: ['', 'wait=59s'],
  poll: ['wait=60s'],
  receive: ['wait=60s&lease=1h', 'wait=60s&ack=now'],
  getQueueRecords: ['state=leased&offset=0&partition=0'],
}
const READS_BY_POST: Record<string, Row['needs']> = { poll: 'member', receive: 'queue' }
const BODY_TYPES: Record<string, readonly string[]> = {
  produce: ['application/octet-stream', 'application/x-ndjson'],
  produceBatches: ['application/vnd.naru.batch'],
  produceTopics: ['application/json'],
}

export function httpRequest(
  method: string,
  target: string,
  headers: Record<string, string> = {},
  body?: Buffer,
): Buffer[] {
  const all = { host: 'localhost', ...headers, ...(method !== 'GET' && { 'content-length': body?.length ?? 0 }) }
  const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`)
  return [Buffer.from(`${method} ${target} HTTP/1.1\r\n${lines.join('')}\r\n`), ...(body ? [body] : [])]
}

function fillPath(path: string, topic: string, { name, queue, offset, hookPath }: Seat): string {
  const values = { topic, partition: 0, offset, recordKey: `k${offset}`, group: name, member: 'm', queue }
  return path.includes('{secret}') ? hookPath : path.replace(/\{(\w+)\}/g, (_, one) => String(values[one]))
}

function routeRows({ id, method, path }: (typeof dataEndpoints)[number]): Row[] {
  if (method === 'GET' || id in READS_BY_POST)
    return (QUERIES[id] ?? ['']).map((query, i) => ({
      name: i === 0 ? id : `${id}?${query.replace('cursor=0.OFFSET&', '').replace('wait=60s&', '')}`,
      direction: 'out',
      port: 'http',
      needs: READS_BY_POST[id] ?? (path.includes('{queue}') ? 'queue' : undefined),
      request: (seat) =>
        httpRequest(
          method,
          `${fillPath(path, READ_TOPIC, seat)}?${query.replace('OFFSET', `${seat.offset}`)}`,
          query.includes('follow') ? { accept: 'application/x-ndjson' } : {},
        ),
    }))
  return (BODY_TYPES[id] ?? ['application/octet-stream']).map((type, i) => ({
    name: i === 0 ? id : `${id} (${type})`,
    direction: 'in',
    port: 'http',
    request: (seat) => httpRequest(method, fillPath(path, WRITE_TOPIC, seat), { 'content-type': type }, seat.value),
  }))
}

/** Encodes the header of a text frame. Its mask is zero, so the payload follows unchanged. */
function frameHeader(bytes: number): Buffer {
  const header = Buffer.alloc(bytes < 126 ? 6 : bytes < 65_536 ? 8 : 14)
  header[0] = 0x81
  header[1] = 0x80 | (bytes < 126 ? bytes : bytes < 65_536 ? 126 : 127)
  if (header.length === 8) header.writeUInt16BE(bytes, 2)
  if (header.length === 14) header.writeUInt32BE(bytes, 6)
  return header
}

function socketRow(name: string, more: Partial<Row>, payload: (seat: Seat) => Buffer[]): Row {
  const upgrade = { connection: 'upgrade', upgrade: 'websocket', 'sec-websocket-version': '13' }
  return {
    name,
    direction: 'out',
    port: 'http',
    request: () => httpRequest('GET', '/v1/ws', { ...upgrade, 'sec-websocket-key': 'AAAAAAAAAAAAAAAAAAAAAA==' }),
    afterHandshake(seat) {
      const parts = payload(seat)
      return [frameHeader(parts.reduce((sum, { length }) => sum + length, 0)), ...parts]
    },
    ...more,
  }
}

function operation(op: object): Buffer[] {
  return [Buffer.from(JSON.stringify({ id: 's', ...op }))]
}

function sqsRequest(action: string, body: Buffer): Buffer[] {
  const headers = { 'content-type': 'application/x-amz-json-1.0', 'x-amz-target': `AmazonSQS.${action}` }
  return httpRequest('POST', '/', headers, body)
}

const kafkaWrites = new WeakMap<Buffer, Buffer>()

export const ROWS: readonly Row[] = [
  ...dataEndpoints.flatMap(routeRows),
  socketRow('WebSocket subscribe', { recordBytesMax: FRAME_RECORD_BYTES_MAX }, ({ offset }) =>
    operation({ op: 'subscribe', topics: [READ_TOPIC], cursor: `0.${offset}` }),
  ),
  socketRow('WebSocket group', { recordBytesMax: FRAME_RECORD_BYTES_MAX }, ({ name }) =>
    operation({ op: 'subscribe', topics: [READ_TOPIC], group: name, member: 'm', from: 'earliest' }),
  ),
  socketRow('WebSocket receive', { needs: 'queue' }, ({ queue }) =>
    operation({ op: 'receive', topic: READ_TOPIC, queue, credit: 1, leaseMs: 3_600_000 }),
  ),
  socketRow('WebSocket produce', { direction: 'in', recordBytesMax: 2_000_000 }, ({ value }) => [
    Buffer.from(`{"op":"produce","id":"p","topic":"${WRITE_TOPIC}","records":[{"value":`),
    value,
    Buffer.from('}]}'),
  ]),
  {
    name: 'SQS receive',
    direction: 'out',
    port: 'http',
    needs: 'sqs',
    mayBeEmpty: true,
    request() {
      const body = { QueueUrl: `http://localhost/000000000000/${SQS_QUEUE}`, WaitTimeSeconds: 20 }
      return sqsRequest('ReceiveMessage', Buffer.from(JSON.stringify({ ...body, VisibilityTimeout: 3_600 })))
    },
  },
  {
    name: 'SQS send',
    direction: 'in',
    port: 'http',
    recordBytesMax: FRAME_RECORD_BYTES_MAX,
    request: ({ value }) => sqsRequest('SendMessage', value),
  },
  {
    name: 'Kafka fetch',
    mayBeEmpty: true,
    direction: 'out',
    port: 'kafka',
    request: ({ offset }) => [
      encodeRequest('Fetch', fetchRequest(READ_TOPIC, offset, { maxWaitMs: 60_000, partitionMaxBytes: 1 << 20 }), {
        version: 12,
      }),
    ],
  },
  {
    name: 'Kafka produce',
    direction: 'in',
    port: 'kafka',
    request: ({ value }) => [
      kafkaWrites.getOrInsertComputed(value, () =>
        encodeRequest('Produce', produceRequest(WRITE_TOPIC, encodeBatch([value.toString()]))),
      ),
    ],
  },
]
