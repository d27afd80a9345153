// Measures how archive reads affect consumers at the log end: the latency from produce to a waiting consumer, with and
// without a client that reads the archive from its first record at full speed. Also measures archive read throughput
// and the cost of uploads.

import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { type BrokerProcess, createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'
import { LoadGenerator, median, percentile, encodeHttpRequest } from './load.ts'
import { BATCH_CONTENT_TYPE, buildBatchOfSize, encodeRawProduceRequest } from './payloads.ts'
import { MetricsSnapshot, SERVER_CORE, startBroker } from './servers.ts'

const HISTORY_TOPIC_PATH = '/v1/topics/history'
/** A topic that starts with archiving disabled. */
const UNARCHIVED_TOPIC_PATH = '/v1/topics/waiting'
const LIVE_TOPIC_PATH = '/v1/topics/live'
/** Segment size of the test topics. The active segment is never archived. */
const SEGMENT_BYTES = 8 << 20
const ARCHIVED_MS_MAX = 300_000
/** Pause between produce requests. */
const PRODUCE_INTERVAL_MS = 2
const WARM_SECONDS = 3
const SLICE_SECONDS = 0.25

interface Partition {
  readonly localStartOffset: number
  readonly highWatermark: number
}

export async function benchTailLatencyDuringArchiveReads(short: boolean): Promise<string[]> {
  const scratch = createScratchFolder('bench')
  const archive = join(scratch.folder, 'archive')
  mkdirSync(archive)
  const broker = await startBroker(join(scratch.folder, 'data'), ['--archive', `file://${archive}`])
  try {
    const megabytes = await createArchivedTopic(broker, short ? 64 : 512)
    await broker.call('PUT', LIVE_TOPIC_PATH, { partitions: 1 })
    await measureTailLatencies(broker, WARM_SECONDS)
    const [rounds, seconds] = short ? [3, 1] : [10, 4]
    const alone: number[] = []
    const beside: number[] = []
    const rates: number[] = []
    for (let round = 0; round < rounds; round++) {
      alone.push(...(await measureTailLatencies(broker, seconds)))
      const before = await archiveReadBytes(broker)
      const reader = new HistoryReader(broker)
      beside.push(...(await measureTailLatencies(broker, seconds)))
      reader.stop()
      rates.push(((await archiveReadBytes(broker)) - before) / seconds / 1e6)
    }
    // Compute the p99 over all rounds together, because one round has only about a dozen samples above its p99.
    const [without, during] = [alone, beside].map((all) => percentile(Float64Array.from(all).sort(), 0.99))
    return [
      `end-to-end latency p99: ${without.toFixed(2)} ms; while reading a ${megabytes} MB archive at ` +
        `${median(rates).toFixed(0)} MB/s: ${during.toFixed(2)} ms, ratio ${(during / without).toFixed(2)}`,
    ]
  } catch (error) {
    console.error(broker.output)
    throw error
  } finally {
    await broker.kill()
    scratch.remove()
  }
}

/**
 * Compares cold reads of the same batches from the archive directory and from the broker's local disk, with the page
 * cache dropped. Then compares produce throughput with and without concurrent uploads.
 */
export async function benchArchiveThroughput(short: boolean): Promise<string[]> {
  const scratch = createScratchFolder('bench')
  const archive = join(scratch.folder, 'archive')
  mkdirSync(archive)
  const broker = await startBroker(join(scratch.folder, 'data'), ['--archive', `file://${archive}`])
  try {
    const megabytes = await createArchivedTopic(broker, short ? 256 : 512)
    await broker.call('PUT', UNARCHIVED_TOPIC_PATH, { partitions: 1, config: { segmentBytes: SEGMENT_BYTES } })
    await fill(broker, UNARCHIVED_TOPIC_PATH, megabytes)
    const seconds = short ? 16 : 40
    const archived: number[] = []
    const local: number[] = []
    for (let round = 0; round < 3; round++) {
      archived.push(await measureColdReadRate(broker, HISTORY_TOPIC_PATH, scratch.folder, 0.8 * megabytes))
      local.push(await measureColdReadRate(broker, UNARCHIVED_TOPIC_PATH, scratch.folder, 0.8 * megabytes))
    }
    await broker.call('PUT', LIVE_TOPIC_PATH, { partitions: 1 })
    const posts = await LoadGenerator.open({
      port: broker.port,
      connections: 32,
      requests: [encodeRawProduceRequest(`${LIVE_TOPIC_PATH}/records`)],
    })
    await posts.measure(WARM_SECONDS)
    const without = await measureMeanToMedianRate(posts, seconds)
    const before = await uploadedBytes(broker)
    await broker.call('PATCH', UNARCHIVED_TOPIC_PATH, { config: { archive: 'copy' } })
    const during = await measureMeanToMedianRate(posts, seconds)
    const uploaded = ((await uploadedBytes(broker)) - before) / 1e6
    posts.close()
    if (uploaded > 0.9 * megabytes) throw new Error('the uploads ended before the measurement did')
    return [
      `cold batch reads: ${median(archived).toFixed(0)} MB/s from the archive, ${median(local).toFixed(0)} MB/s from local disk, ratio ` +
        `${(median(archived) / median(local)).toFixed(2)}`,
      `single-record produce rate, n=32, while uploading ${(uploaded / seconds).toFixed(1)} MB/s, relative to no uploads: ` +
        `${(during / without).toFixed(2)}`,
    ]
  } finally {
    await broker.kill()
    scratch.remove()
  }
}

/**
 * Returns the mean request rate divided by the median rate. A busy broker uploads an object every few seconds and takes
 * less than a second to do so, so the median slice contains no upload. It serves as a baseline from the same period,
 * which is needed because the host's speed drifts by more than the effect being measured.
 */
async function measureMeanToMedianRate(posts: LoadGenerator, seconds: number): Promise<number> {
  const rates: number[] = []
  while (rates.length < seconds / SLICE_SECONDS) {
    const slice = await posts.measure(SLICE_SECONDS)
    rates.push(slice.requests / slice.seconds)
  }
  return rates.reduce((sum, rate) => sum + rate) / rates.length / median(rates)
}

async function uploadedBytes(broker: BrokerProcess): Promise<number> {
  return (await MetricsSnapshot.scrape(broker)).value('naru_archive_uploaded_bytes_total')
}

/** Drops the data files from the page cache and returns the throughput of one consumer in MB/s. */
async function measureColdReadRate(
  { url }: BrokerProcess,
  topic: string,
  folder: string,
  megabytes: number,
): Promise<number> {
  await Bun.$`sync; find ${folder} -type f -size +1M -exec dd if={} iflag=nocache count=0 status=none ${';'}`
  const startedAt = performance.now()
  let bytes = 0
  for (let from = '0'; bytes < megabytes * 1e6;) {
    const answer = await fetch(`${url}${topic}/partitions/0/batches?from=${from}&maxBytes=1MiB`, { proxy: '' })
    if (!answer.ok) throw new Error(`${topic} from ${from}: ${await answer.text()}`)
    bytes += (await answer.arrayBuffer()).byteLength
    from = answer.headers.get('naru-next-offset')!
  }
  return bytes / (performance.now() - startedAt) / 1_000
}

/** Returns the total record bytes that the broker has served from the archive. */
async function archiveReadBytes(broker: BrokerProcess): Promise<number> {
  return (await MetricsSnapshot.scrape(broker)).value('naru_archive_read_bytes_total')
}

/** Creates and fills the history topic. Resolves once most of its records exist only in the archive. */
async function createArchivedTopic(broker: BrokerProcess, megabytes: number): Promise<number> {
  const config = { archive: 'copy', segmentBytes: SEGMENT_BYTES, retentionBytes: 0 }
  await broker.call('PUT', HISTORY_TOPIC_PATH, { partitions: 1, config })
  await fill(broker, HISTORY_TOPIC_PATH, megabytes)
  await pollUntilTrue(Date.now() + ARCHIVED_MS_MAX, async () => {
    const { partitions } = await broker.call<{ partitions: Partition[] }>('GET', HISTORY_TOPIC_PATH)
    return partitions[0].localStartOffset > 0.8 * partitions[0].highWatermark
  })
  return megabytes
}

async function fill(broker: BrokerProcess, topic: string, megabytes: number): Promise<void> {
  const batch = buildBatchOfSize(1_000_000)
  const requests = [encodeHttpRequest('POST', `${topic}/partitions/0/batches`, batch, BATCH_CONTENT_TYPE)]
  const run = await LoadGenerator.open({ port: broker.port, connections: 1, requests })
  for (let sent = 0; sent < megabytes * 1e6;) sent += (await run.measure(0.1)).requests * batch.length
  run.close()
}

/** Measures the latencies from produce to a waiting consumer and returns them sorted, in milliseconds. */
async function measureTailLatencies(broker: BrokerProcess, seconds: number): Promise<Float64Array> {
  const found: number[] = []
  const endMs = performance.now() + seconds * 1_000
  let { highWatermark: next } = (await broker.call<{ partitions: Partition[] }>('GET', LIVE_TOPIC_PATH)).partitions[0]
  while (performance.now() < endMs) {
    const waiting = fetch(`${broker.url}${LIVE_TOPIC_PATH}/partitions/0/records?from=${next++}&wait=10s`, { proxy: '' })
    await Bun.sleep(PRODUCE_INTERVAL_MS)
    const sentAt = performance.now()
    const produced = fetch(`${broker.url}${LIVE_TOPIC_PATH}/records`, {
      method: 'POST',
      body: 'x'.repeat(100),
      proxy: '',
    })
    await (await waiting).arrayBuffer()
    found.push(performance.now() - sentAt)
    await (await produced).arrayBuffer()
  }
  return Float64Array.from(found).sort()
}

/** Reads the history topic from start to end in a loop. Runs at low priority on the load generator's core. */
class HistoryReader {
  readonly #process: Bun.Subprocess

  constructor({ url }: BrokerProcess) {
    const read = `curl -sSN -H 'accept: application/x-ndjson' '${url}${HISTORY_TOPIC_PATH}/records?follow=true&until=latest' -o /dev/null`
    const core = `${1 - SERVER_CORE}`
    this.#process = Bun.spawn(['taskset', '-c', core, 'nice', '-n', '19', 'sh', '-c', `while ${read}; do :; done`], {
      stdout: 'ignore',
      detached: true,
    })
  }

  /** Kills the process group that contains the shell and its curl. */
  stop(): void {
    process.kill(-this.#process.pid, 'SIGKILL')
  }
}
