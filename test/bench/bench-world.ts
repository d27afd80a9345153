// What every path is given: the two servers, the pace, and the ways to make a topic and keep it small.

import type { BrokerProcess } from '../support/broker-process.ts'
import type { Measured, Pace } from './comparison.ts'
import type { Floors } from './servers.ts'

export interface BenchBrokers {
  broker: BrokerProcess
  /** Another executable, measured in turn with the first on topics of the same names; null without `--beside`. */
  beside: BrokerProcess | null
}

export interface BenchWorld extends BenchBrokers {
  floors: Floors
  /** On the disk that is measured; for files of the bench's own. */
  folder: string
  pace: Pace
}

/** One line of the table. */
export interface Row {
  path: string
  measured: Measured
  recordsPerRequest: number
  /** Payload bytes a request moves, in whichever direction the path is about. */
  payloadBytes: number
  /** What the ratio is of: the floor's name. */
  against?: string
  ratio?: number
  target?: number
  limits?: readonly Limit[]
  note?: string
}

/** What a path may cost at most, beside the rate that it should reach: a share of a core, or so many times what the floor costs. */
export interface Limit {
  name: string
  measured: number
  atMost: number
}

export function isReached(row: Row): boolean | null {
  if (row.target === undefined && row.limits === undefined) return null
  const isFastEnough = row.target === undefined || (row.ratio ?? Number.NaN) >= row.target
  return isFastEnough && (row.limits ?? []).every(({ measured, atMost }) => measured <= atMost)
}

/** A few are in memory at a time while `trimTopic` keeps up. */
export const SEGMENT_BYTES = 16 << 20

let topicsMade = 0

/** Every broker that is measured: what one of them holds, the other holds too. */
export function brokersOf({ broker, beside }: BenchBrokers): readonly BrokerProcess[] {
  return beside === null ? [broker] : [broker, beside]
}

export async function makeTopic(
  world: BenchBrokers,
  partitions = 1,
  config: Readonly<Record<string, unknown>> = {},
): Promise<string> {
  const name = `bench-${++topicsMade}`
  for (const broker of brokersOf(world))
    await broker.call('PUT', `/v1/topics/${name}`, { partitions, config: { segmentBytes: SEGMENT_BYTES, ...config } })
  return name
}

/** Lets go of all sealed segments, so that a long run does not fill the disk. */
export async function trimTopic(world: BenchBrokers, topic: string): Promise<void> {
  for (const broker of brokersOf(world)) {
    const { highWatermark } = await broker.call<{ highWatermark: number }>('GET', `/v1/topics/${topic}/partitions/0`)
    await broker.call('POST', `/v1/topics/${topic}/trim`, { partition: 0, beforeOffset: highWatermark })
  }
}

/** Stores a body on every broker that is measured. */
export async function store(
  world: BenchWorld,
  path: string,
  body: string | Uint8Array,
  headers: Record<string, string>,
): Promise<void> {
  for (const { url } of brokersOf(world)) {
    const response = await fetch(url + path, { method: 'POST', body: Buffer.from(body), headers, proxy: '' })
    if (!response.ok) throw new Error(`POST ${path}: ${response.status} ${await response.text()}`)
    await response.arrayBuffer()
  }
}
