// Reads random keys that were written in batches of several sizes.

import { BatchBuilder, type BatchCompression, RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { encodeHttpRequest } from '../load.ts'
import { BATCH_CONTENT_TYPE, JSON_CONTENT_TYPE } from '../payloads.ts'
import { rateAndCpuMetrics } from '../runner/results.ts'
import type { ComparisonRun } from '../runner/run.ts'
import { measureLoad, replayRequests } from '../runner/timed-load.ts'

const CONNECTIONS = 24
const REQUESTS = 40_000
/** A prime, so that consecutive requests read distant keys. */
const KEY_STRIDE = 18_541

interface KeyLoad {
  readonly keys: number
  readonly perBatch: number
  readonly compression: BatchCompression
}

const LOADS: Readonly<Record<string, KeyLoad>> = {
  'Keys written in batches of 5': { keys: 30_000, perBatch: 5, compression: 'none' },
  'Keys written in batches of 1,000': { keys: 200_000, perBatch: 1_000, compression: 'none' },
  'Keys written in batches of 8,000': { keys: 200_000, perBatch: 8_000, compression: 'none' },
  'Keys written in batches of 1,000, zstd': { keys: 200_000, perBatch: 1_000, compression: 'zstd' },
}

const builder = new BatchBuilder(bunCodec)

/** Builds a batch of records of about 200 bytes. */
function buildBatch(first: number, { perBatch, compression }: KeyLoad): Uint8Array {
  const note = 'Leave the parcel with the neighbour if nobody is at home. '.repeat(2)
  for (let id = first; id < first + perBatch; id++) {
    const key = Buffer.from(`k${id}`)
    const value = Buffer.from(JSON.stringify({ id, customer: Bun.hash(`${id}`).toString(36), cents: id % 9_973, note }))
    const fields = { key, keyStart: 0, keyEnd: key.length, value, valueEnd: value.length }
    builder.add(Object.assign(new RecordFieldSpans(), fields), Date.now())
  }
  return builder.finish({ compression })
}

async function send(url: string, init: RequestInit): Promise<void> {
  const response = await fetch(url, init)
  const text = await response.text()
  if (!response.ok) throw new Error(`${init.method} ${url}: ${text}`)
}

async function writeKeys(topicUrl: string, load: KeyLoad): Promise<void> {
  const body = JSON.stringify({ partitions: 1, config: { keyIndex: 'on', flush: 'os' } })
  await send(topicUrl, { method: 'PUT', headers: JSON_CONTENT_TYPE, body })
  for (let first = 0; first < load.keys; first += load.perBatch) {
    const init = { method: 'POST', headers: BATCH_CONTENT_TYPE, body: buildBatch(first, load) }
    await send(`${topicUrl}/partitions/0/batches`, init)
  }
}

export async function compareBulkKeys(run: ComparisonRun): Promise<void> {
  const contenders = await Promise.all(
    run.select('beside').map(async (one) => ({ name: one.name, deployment: await run.deploy(one, 1, 'unsynced') })),
  )
  for (const [label, load] of Object.entries(LOADS)) {
    const path = `/v1/topics/keys-${load.perBatch}-${load.compression}`
    await Promise.all(contenders.map(({ deployment }) => writeKeys(deployment.url + path, load)))
    const requests = Array.from({ length: REQUESTS }, (_, i) =>
      encodeHttpRequest('GET', `${path}/keys/k${(i * KEY_STRIDE) % load.keys}`),
    )
    await run.interleaveRates(rateAndCpuMetrics('Key reads', label, 'record'), contenders, ({ deployment }, timing) =>
      measureLoad(deployment, replayRequests(deployment.nodes, requests, CONNECTIONS), timing.seconds),
    )
  }
}
