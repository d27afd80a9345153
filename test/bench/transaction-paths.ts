// Transaction benchmarks: a single-request transaction over four partitions compared with four plain requests, and
// fetches that skip aborted records.

import {
  type BenchContext,
  measuredBrokers,
  createBenchTopic,
  type BenchResultRow,
  postToAllBrokers,
} from './bench-world.ts'
import { compareVariants, type BenchVariant } from './comparison.ts'
import { encodeHttpRequest } from './load.ts'
import { JSON_CONTENT_TYPE, jsonBody } from './payloads.ts'

const PARTITIONS = 4
const RECORDS = 10
const BATCH_RECORDS = 10
const READ_RECORDS = 1_000
/** Number of start offsets that the fetches cycle through. */
const START_OFFSET_COUNT = 8

export async function benchTransactions(world: BenchContext): Promise<BenchResultRow[]> {
  return [...(await benchSingleRequestTransactions(world)), ...(await benchFetchWithAbortedRecords(world))]
}

async function benchSingleRequestTransactions(world: BenchContext): Promise<BenchResultRow[]> {
  const topic = await createBenchTopic(world, PARTITIONS)
  const records = Array.from({ length: RECORDS }, (_, i) => ({ topic, partition: i % PARTITIONS, value: { n: i } }))
  const apart = Array.from({ length: PARTITIONS }, (_, p) => {
    const own = records.filter(({ partition }) => partition === p).map(({ value }) => ({ value }))
    return encodeHttpRequest(
      'POST',
      `/v1/topics/${topic}/partitions/${p}/records`,
      JSON.stringify({ records: own }),
      JSON_CONTENT_TYPE,
    )
  })
  const together = [encodeHttpRequest('POST', '/v1/records', JSON.stringify({ records }), JSON_CONTENT_TYPE)]
  const [plain, oneShot] = await compareVariants(world, [
    { name: 'plain', server: world.broker, connections: 32, requests: apart },
    { name: 'one-shot', server: world.broker, connections: 32, requests: together },
  ])
  const path = `${RECORDS} records to ${PARTITIONS} partitions, n=32`
  return [
    { path: `${path}: separate requests`, measured: plain, recordsPerRequest: RECORDS / PARTITIONS, payloadBytes: 0 },
    {
      path: `${path}: one transaction`,
      measured: oneShot,
      recordsPerRequest: RECORDS,
      payloadBytes: 0,
      against: 'four requests',
      ratio: (PARTITIONS * oneShot.requestsPerSecond) / plain.requestsPerSecond,
    },
  ]
}

/**
 * Compares fetches from two topics with the same visible batches. One also has an aborted single-batch transaction for
 * every hundred batches.
 */
async function benchFetchWithAbortedRecords(world: BenchContext): Promise<BenchResultRow[]> {
  const [clean, mixed] = [await createBenchTopic(world), await createBenchTopic(world)]
  const body = jsonBody(BATCH_RECORDS)
  for (let batch = 0; batch < ((START_OFFSET_COUNT + 1) * READ_RECORDS) / BATCH_RECORDS; batch++) {
    for (const topic of [clean, mixed])
      await postToAllBrokers(world, `/v1/topics/${topic}/records`, body, JSON_CONTENT_TYPE)
    if (batch % 100 !== 50) continue
    for (const broker of measuredBrokers(world)) {
      const { transaction } = await broker.call<{ transaction: string }>('POST', '/v1/transactions', {})
      await broker.call('POST', `/v1/topics/${mixed}/records?transaction=${transaction}`, JSON.parse(body))
      await broker.call('POST', `/v1/transactions/${transaction}/abort`)
    }
  }
  const reading = (topic: string): BenchVariant => ({
    name: topic,
    server: world.broker,
    connections: 16,
    requests: Array.from({ length: START_OFFSET_COUNT }, (_, i) =>
      encodeHttpRequest(
        'GET',
        `/v1/topics/${topic}/partitions/0/records?from=${i * READ_RECORDS}&limit=${READ_RECORDS}`,
      ),
    ),
  })
  const [without, over] = await compareVariants(world, [reading(clean), reading(mixed)])
  const common = { recordsPerRequest: READ_RECORDS, payloadBytes: without.replyBytes }
  const ratio = over.requestsPerSecond / without.requestsPerSecond
  const path = `JSON fetch, batches of ${BATCH_RECORDS}`
  return [
    { path: `${path}: no transactions`, measured: without, ...common },
    { path: `${path}: 1 % aborted`, measured: over, ...common, against: 'none aborted', ratio },
  ]
}
