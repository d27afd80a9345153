// Compares the SQS API with the native API on a broker that requires keys. Each worker sends a batch, receives a batch
// and deletes it, in a closed loop. Both variants use an SQS queue, so that only the API differs.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { cryptoRandom } from '../../../src/edge/host/index.ts'
import { signHeaders } from '../../conformance/sqs/sqs-client.ts'
import type { BenchContext, BenchResultRow } from '../bench-world.ts'
import { type BenchMeasurement, inRoundOrder, medianMeasurement, toDeliveryMeasurement } from '../comparison.ts'
import { RAW_RECORD_BYTES } from '../payloads.ts'
import { cpuSeconds, startBroker } from '../servers.ts'

const WORKERS = 16
const BATCH = 10
const BODIES = Array.from({ length: BATCH }, () => 'x'.repeat(RAW_RECORD_BYTES))

/** Sends, receives and deletes one batch. Resolves to the number of deleted messages. */
type Cycle = () => Promise<number>

export async function benchSqs({ folder, pace }: BenchContext): Promise<BenchResultRow[]> {
  const key = generateApiKey((bytes) => cryptoRandom.fill(bytes))
  const keyFile = join(folder, 'sqs-admin.key')
  writeFileSync(keyFile, key, { mode: 0o600 })
  const broker = await startBroker(join(folder, 'sqs'), ['--access', 'required', '--admin-key-file', keyFile])
  try {
    const cycles = [await prepareNativeCycle(broker.url, key), await prepareSqsCycle(broker.url, key)]
    const slices: BenchMeasurement[][] = [[], []]
    for (let round = -1; round < pace.rounds; round++) {
      for (const [i, cycle] of inRoundOrder(cycles, round)) {
        const slice = await measureSlice(cycle, broker.pid, round < 0 ? pace.warmSeconds : pace.seconds)
        if (round >= 0) slices[i].push(slice)
      }
    }
    const [native, sqs] = slices.map(medianMeasurement)
    const common = { recordsPerRequest: 1, payloadBytes: RAW_RECORD_BYTES }
    const ratio = sqs.requestsPerSecond / native.requestsPerSecond
    return [
      { path: `native: produce, receive and ack, ${WORKERS} workers × ${BATCH}`, measured: native, ...common },
      {
        path: `SQS: send, receive and delete, ${WORKERS} workers × ${BATCH}`,
        measured: sqs,
        ...common,
        against: 'native',
        ratio,
      },
    ]
  } finally {
    await broker.kill()
  }
}

async function measureSlice(cycle: Cycle, pid: number, seconds: number): Promise<BenchMeasurement> {
  const cpu = cpuSeconds(pid)
  const startMs = performance.now()
  let count = 0
  const work = async (): Promise<void> => {
    while (performance.now() - startMs < seconds * 1_000) {
      const deleted = await cycle()
      count += deleted
    }
  }
  await Promise.all(Array.from({ length: WORKERS }, work))
  return toDeliveryMeasurement(count, (performance.now() - startMs) / 1_000, cpuSeconds(pid) - cpu)
}

async function prepareSqsCycle(url: string, key: string): Promise<Cycle> {
  const { QueueUrl } = await callSqs<{ QueueUrl: string }>(url, key, 'CreateQueue', { QueueName: 'sqs' })
  const callBatch = async (action: string, entries: object[]): Promise<number> => {
    const Entries = entries.map((entry, i) => ({ Id: String(i), ...entry }))
    const reply = await callSqs<{ Successful: unknown[] }>(url, key, action, { QueueUrl, Entries })
    if (reply.Successful.length !== entries.length) throw new Error(`${action}: ${JSON.stringify(reply)}`)
    return entries.length
  }
  const receive = { QueueUrl, MaxNumberOfMessages: BATCH, WaitTimeSeconds: 10 }
  return async () => {
    await callBatch(
      'SendMessageBatch',
      BODIES.map((MessageBody) => ({ MessageBody })),
    )
    const { Messages } = await callSqs<{ Messages: { ReceiptHandle: string }[] }>(url, key, 'ReceiveMessage', receive)
    return callBatch(
      'DeleteMessageBatch',
      Messages.map(({ ReceiptHandle }) => ({ ReceiptHandle })),
    )
  }
}

async function prepareNativeCycle(url: string, key: string): Promise<Cycle> {
  await callSqs(url, key, 'CreateQueue', { QueueName: 'native' })
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
  const topic = `${url}/v1/topics/native`
  return async () => {
    await post(`${topic}/records`, headers, JSON.stringify({ records: BODIES.map((value) => ({ value })) }))
    const { records } = await post<{ records: { receipt: string }[] }>(
      `${topic}/queues/native/receive?wait=10s&limit=${BATCH}`,
      headers,
      '',
    )
    await post(
      `${topic}/queues/native/ack`,
      headers,
      JSON.stringify({ receipts: records.map(({ receipt }) => receipt) }),
    )
    return records.length
  }
}

function callSqs<Reply>(url: string, key: string, action: string, parameters: object): Promise<Reply> {
  const body = JSON.stringify(parameters)
  const headers = { 'content-type': 'application/x-amz-json-1.0', 'x-amz-target': `AmazonSQS.${action}` }
  return post(url, signHeaders(key, headers, body), body)
}

async function post<Reply>(url: string, headers: Record<string, string>, body: string): Promise<Reply> {
  const response = await fetch(url, { method: 'POST', headers, body, proxy: '' })
  if (!response.ok) throw new Error(`POST ${url}: ${response.status} ${await response.text()}`)
  return (await response.json()) as Reply
}
