// Fetch benchmarks. JSON fetches are compared with a server that stringifies a prebuilt object, and batch fetches with
// a server that returns a constant response.

import { type BenchContext, createBenchTopic, type BenchResultRow, postToAllBrokers } from './bench-world.ts'
import { compareVariants } from './comparison.ts'
import { encodeHttpRequest } from './load.ts'
import { BATCH_CONTENT_TYPE, buildBatchOfSize, RECORDS_PER_JSON_BODY, JSON_CONTENT_TYPE, jsonBody } from './payloads.ts'

/** Number of start offsets that the requests cycle through. */
const START_OFFSET_COUNT = 8

export async function benchJsonFetch(world: BenchContext): Promise<BenchResultRow[]> {
  const topic = await createBenchTopic(world)
  const body = jsonBody()
  for (let i = 0; i < START_OFFSET_COUNT; i++)
    await postToAllBrokers(world, `/v1/topics/${topic}/records`, body, JSON_CONTENT_TYPE)
  const paths = Array.from(
    { length: START_OFFSET_COUNT },
    (_, i) =>
      `/v1/topics/${topic}/partitions/0/records?from=${i * RECORDS_PER_JSON_BODY}&limit=${RECORDS_PER_JSON_BODY}`,
  )
  const answer = await world.broker.call<{ records: unknown[] }>('GET', paths[0])
  if (answer.records.length !== RECORDS_PER_JSON_BODY)
    throw new Error(`a fetch of ${RECORDS_PER_JSON_BODY} records returned ${answer.records.length}`)
  const answerText = JSON.stringify(answer)
  await fetch(`http://127.0.0.1:${world.floors.port}/answer`, { method: 'PUT', body: answerText })
  const connections = 16
  const [bare, naru] = await compareVariants(world, [
    { name: 'stringify', server: world.floors, connections, requests: [encodeHttpRequest('GET', '/stringify')] },
    { name: 'naru', server: world.broker, connections, requests: paths.map((path) => encodeHttpRequest('GET', path)) },
  ])
  const common = { recordsPerRequest: RECORDS_PER_JSON_BODY, payloadBytes: Buffer.byteLength(answerText) }
  return [
    { path: 'JSON fetch, 1 000 records: stringify baseline', measured: bare, ...common },
    {
      path: 'JSON fetch, 1 000 records',
      measured: naru,
      ...common,
      against: 'stringify',
      ratio: naru.requestsPerSecond / bare.requestsPerSecond,
    },
  ]
}

export async function benchBatchFetch(world: BenchContext): Promise<BenchResultRow[]> {
  const rows: BenchResultRow[] = []
  const topic = await createBenchTopic(world)
  const batch = buildBatchOfSize(65_536)
  const recordsPerBatch = (batch[36] | (batch[37] << 8)) >>> 0
  const batchCount = 256
  for (let i = 0; i < batchCount; i++)
    await postToAllBrokers(world, `/v1/topics/${topic}/partitions/0/batches`, batch, BATCH_CONTENT_TYPE)
  const sizes = [
    { label: '64 KiB', bytes: 65_536, unit: '64KiB', connections: 16 },
    { label: '1 MiB', bytes: 1 << 20, unit: '1MiB', connections: 8 },
    { label: '8 MiB', bytes: 8 << 20, unit: '8MiB', connections: 4 },
  ]
  for (const { label, bytes, unit, connections } of sizes) {
    const batchesInReply = Math.floor(bytes / batch.length)
    const starts = Math.floor(batchCount / batchesInReply)
    const paths = Array.from({ length: Math.min(starts, START_OFFSET_COUNT) }, (_, i) => {
      const from = i * batchesInReply * recordsPerBatch
      return `/v1/topics/${topic}/partitions/0/batches?from=${from}&maxBytes=${unit}`
    })
    const replyBytes = (await (await fetch(world.broker.url + paths[0])).arrayBuffer()).byteLength
    if (replyBytes !== batchesInReply * batch.length)
      throw new Error(`a fetch of ${label} returned ${replyBytes} bytes`)
    const [constant, naru] = await compareVariants(world, [
      {
        name: 'constant',
        server: world.floors,
        connections,
        requests: [encodeHttpRequest('GET', `/constant/${replyBytes}`)],
      },
      {
        name: 'naru',
        server: world.broker,
        connections,
        requests: paths.map((path) => encodeHttpRequest('GET', path)),
      },
    ])
    const common = { recordsPerRequest: batchesInReply * recordsPerBatch, payloadBytes: replyBytes }
    rows.push({ path: `batch fetch ${label}, n=${connections}: constant baseline`, measured: constant, ...common })
    rows.push({
      path: `batch fetch ${label}, n=${connections}`,
      measured: naru,
      ...common,
      against: 'constant',
      ratio: naru.requestsPerSecond / constant.requestsPerSecond,
    })
  }
  return rows
}
