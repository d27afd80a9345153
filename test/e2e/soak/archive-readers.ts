// Readers that each consume a full topic through a different API. Records are numbered from 0 and carry a text derived
// from their number, so a missing, duplicated, reordered or altered record fails the run.

import { join } from 'node:path'
import { Consumer, type ConsumerOptions } from '../../../src/client/index.ts'
import {
  baseOffsetOf,
  batchBytesOf,
  isBatchBodyIntact,
  isLeaderHeaderIntact,
  lastOffsetOf,
} from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'

const TEXT_CHARS_MIN = 5_000
/** Record texts are slices of this string, so that verifying one needs only a comparison. */
const TEXT = Array.from({ length: 8_192 }, (_, i) =>
  Math.imul(i + 1, 2_654_435_761)
    .toString(36)
    .slice(-7),
).join('')

export interface NumberedRecordValue {
  readonly n: number
  readonly text: string
}

export function buildNumberedValue(n: number): NumberedRecordValue {
  const from = Math.imul(n, 7_919) >>> 17
  return { n, text: TEXT.slice(from, from + TEXT_CHARS_MIN + (n % 1_000)) }
}

/** The topic to read and the number of records to expect. */
export interface TopicReadTarget {
  readonly url: string
  readonly topic: string
  readonly count: number
  /** A folder for the reader's temporary files. */
  readonly folder: string
}

class SequenceChecker {
  next = 0

  take(value: unknown): void {
    const { n, text } = value as NumberedRecordValue
    if (n !== this.next) throw new Error(`received record ${n}, expected ${this.next}`)
    if (text !== buildNumberedValue(n).text) throw new Error(`record ${n} differs from the produced record`)
    this.next++
  }
}

export const FULL_TOPIC_READERS: Readonly<Record<string, (whole: TopicReadTarget) => Promise<void>>> = {
  'curl, lines': curlLines,
  'curl, stored batches': curlBatches,
  'curl, event stream': curlEvents,
  'client, WebSocket': (whole) => consume(whole, { transports: ['websocket'] }),
  'client, polls': (whole) => consume(whole, { transports: ['poll'] }),
  'client, in a group': (whole) => consume(whole, { group: 'all' }),
}

async function consume({ url, topic, count }: TopicReadTarget, options: Partial<ConsumerOptions>): Promise<void> {
  const sequence = new SequenceChecker()
  for await (const { value } of new Consumer({ brokers: url, topics: topic, from: 'earliest', ...options })) {
    sequence.take(value)
    if (sequence.next === count) return
  }
}

async function curlLines({ url, topic, count }: TopicReadTarget): Promise<void> {
  const sequence = new SequenceChecker()
  const records = `${url}/v1/topics/${topic}/records?from=earliest&follow=true`
  for await (const line of streamCurlLines(['-H', 'accept: application/x-ndjson', records])) {
    if (line !== '') sequence.take(JSON.parse(line))
    if (sequence.next === count) return
  }
  throw new Error(`the response ended after ${sequence.next} of ${count} records`)
}

async function curlEvents({ url, topic, count }: TopicReadTarget): Promise<void> {
  const sequence = new SequenceChecker()
  for await (const line of streamCurlLines([`${url}/v1/topics/${topic}/records/stream?from=earliest`])) {
    if (!line.startsWith('data: {"type":"records"')) continue
    const { records } = JSON.parse(line.slice('data: '.length)) as { records: { value: unknown }[] }
    for (const { value } of records) if (sequence.next < count) sequence.take(value)
    if (sequence.next === count) return
  }
  throw new Error(`the stream ended after ${sequence.next} of ${count} records`)
}

/**
 * Reads stored batches with curl, and verifies both checksums of each batch and that no offsets are missing between
 * batches.
 */
async function curlBatches({ url, topic, count, folder }: TopicReadTarget): Promise<void> {
  const head = join(folder, 'head')
  for (let next = 0; next < count;) {
    const batches = `${url}/v1/topics/${topic}/partitions/0/batches?from=${next}&maxBytes=8MiB`
    const curl = Bun.spawn(['curl', '-sSf', '-D', head, batches], { stdout: 'pipe', stderr: 'inherit' })
    const bytes = await new Response(curl.stdout).bytes()
    const before = next
    for (let at = 0; at < bytes.length; at += batchBytesOf(bytes, at)) {
      const isGood = isLeaderHeaderIntact(bytes, at) && isBatchBodyIntact(bytes, at, bunCodec)
      if (!isGood || baseOffsetOf(bytes, at) > next)
        throw new Error(`the batch at offset ${next} is corrupt or missing`)
      next = lastOffsetOf(bytes, at) + 1
    }
    const told = /^naru-next-offset: (\d+)/im.exec(await Bun.file(head).text())?.[1]
    if (next === before || told !== String(next))
      throw new Error(`the batches end at offset ${next}, but Naru-Next-Offset is ${told}`)
  }
}

/** Runs curl and yields its output lines. Kills curl when the caller stops iterating. */
async function* streamCurlLines(curl: readonly string[]): AsyncIterable<string> {
  const child = Bun.spawn(['curl', '-sSfN', ...curl], { stdout: 'pipe', stderr: 'inherit' })
  const decoder = new TextDecoder()
  let rest = ''
  try {
    for await (const chunk of child.stdout) {
      const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n')
      rest = lines.pop()!
      yield* lines
    }
  } finally {
    child.kill()
  }
}
