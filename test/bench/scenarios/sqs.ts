// Compares the SQS API with the native API on a broker that requires keys. Each worker sends a batch, receives a batch
// and deletes it, in a closed loop. Both variants use an SQS queue, so that only the API differs.

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { cryptoRandom } from '../../../src/edge/host/index.ts'
import { signHeaders } from '../../conformance/sqs/sqs-client.ts'
import { RAW_RECORD_BYTES } from '../payloads.ts'
import { withBroker } from '../servers.ts'
import { compareVariants, repeatFor, type TimedLoad } from '../runner/timed-load.ts'
import type { BrokerProcess } from '../../support/broker-process.ts'
import type { ComparisonRun } from '../runner/run.ts'

const WORKERS = 16
const BATCH = 10
const BODIES = Array.from({ length: BATCH }, () => 'x'.repeat(RAW_RECORD_BYTES))

/** Sends, receives and deletes one batch. Resolves to the number of deleted messages. */
type Cycle = () => Promise<number>

export function compareSqs(run: ComparisonRun): Promise<void> {
  const key = generateApiKey((bytes) => cryptoRandom.fill(bytes))
  const keyFile = join(run.options.dataFolder, 'sqs-admin.key')
  writeFileSync(keyFile, key, { mode: 0o600 })
  const measure = async (broker: BrokerProcess): Promise<void> =>
    compareVariants(run, broker, 'The SQS API', 'Send, receive and delete', {
      SQS: repeatCycle(await prepareSqsCycle(broker.url, key)),
      Native: repeatCycle(await prepareNativeCycle(broker.url, key)),
    })
  return withBroker(run, measure, ['--access', 'required', '--admin-key-file', keyFile])
}

function repeatCycle(cycle: Cycle): TimedLoad {
  return async (seconds) => {
    let count = 0
    await repeatFor(WORKERS, () => cycle().then((deleted) => (count += deleted)))(seconds)
    return count
  }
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
