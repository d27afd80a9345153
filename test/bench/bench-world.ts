// The context shared by all benchmarks: the servers, the timing settings, and helpers that create and trim topics.

import type { BrokerProcess } from '../support/broker-process.ts'
import type { BenchMeasurement, BenchTiming } from './comparison.ts'
import type { BaselineServer } from './servers.ts'

export interface BenchBrokers {
  broker: BrokerProcess
  /**
   * A second executable, measured alternately with the first on topics with the same names. Null without `--beside`.
   */
  beside: BrokerProcess | null
}

export interface BenchContext extends BenchBrokers {
  floors: BaselineServer
  /** Directory for the benchmark's own files, on the disk being measured. */
  folder: string
  pace: BenchTiming
}

/** One row of the results table. */
export interface BenchResultRow {
  path: string
  measured: BenchMeasurement
  recordsPerRequest: number
  /** Payload bytes per request, in the direction that the benchmark measures. */
  payloadBytes: number
  /** Name of the baseline that `ratio` is relative to. */
  against?: string
  ratio?: number
  note?: string
}

/** Segment size of benchmark topics. Only a few segments are in memory at a time, as long as `trimTopic` keeps up. */
export const BENCH_SEGMENT_BYTES = 16 << 20

let createdTopicCount = 0

/** Returns all brokers being measured. They must all store the same data. */
export function measuredBrokers({ broker, beside }: BenchBrokers): readonly BrokerProcess[] {
  return beside === null ? [broker] : [broker, beside]
}

export async function createBenchTopic(
  world: BenchBrokers,
  partitions = 1,
  config: Readonly<Record<string, unknown>> = {},
): Promise<string> {
  const name = `bench-${++createdTopicCount}`
  for (const broker of measuredBrokers(world))
    await broker.call('PUT', `/v1/topics/${name}`, {
      partitions,
      config: { segmentBytes: BENCH_SEGMENT_BYTES, ...config },
    })
  return name
}

/** Deletes all sealed segments, so that a long run does not fill the disk. */
export async function trimTopic(world: BenchBrokers, topic: string): Promise<void> {
  for (const broker of measuredBrokers(world)) {
    const { highWatermark } = await broker.call<{ highWatermark: number }>('GET', `/v1/topics/${topic}/partitions/0`)
    await broker.call('POST', `/v1/topics/${topic}/trim`, { partition: 0, beforeOffset: highWatermark })
  }
}

/** Posts the same body to every broker being measured. */
export async function postToAllBrokers(
  world: BenchContext,
  path: string,
  body: string | Uint8Array,
  headers: Record<string, string>,
): Promise<void> {
  for (const { url } of measuredBrokers(world)) {
    const response = await fetch(url + path, { method: 'POST', body: Buffer.from(body), headers, proxy: '' })
    if (!response.ok) throw new Error(`POST ${path}: ${response.status} ${await response.text()}`)
    await response.arrayBuffer()
  }
}
