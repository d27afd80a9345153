// Tests bit flips in stored data. The broker reports a corrupt batch together with the next readable offset, and never
// truncates or serves it. Intact batches remain readable. A bit flip in a derived file, such as an index, loses no
// data.

import { afterEach, beforeEach, describe, expect, test } from 'bun:test'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { baseOffsetOf, batchBytesOf, lastOffsetOf } from '../../../src/core/storage/record/index.ts'
import { binaryPath, BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { repetitions } from '../../support/repetitions.ts'

const RECORDS = 600
const PADDING = 'f'.repeat(900)
const RECORDS_PER_REQUEST = 10

let scratch: ReturnType<typeof createScratchFolder>
let broker: BrokerProcess

beforeEach(async () => {
  scratch = createScratchFolder('damage')
  broker = await BrokerProcess.start({ data: scratch.folder })
  await broker.call('PUT', '/v1/topics/d', { partitions: 1, config: { segmentBytes: 64 << 10 } })
  for (let i = 0; i < RECORDS; i += RECORDS_PER_REQUEST) {
    const records = Array.from({ length: RECORDS_PER_REQUEST }, (_, j) => ({ value: { i: i + j, FILLING: PADDING } }))
    await broker.call('POST', '/v1/topics/d/records', { records })
  }
})

afterEach(async () => {
  await broker?.kill()
  scratch.remove()
})

/** Stops the broker, calls `change` with the topic's files, and restarts the broker. */
async function whileStopped(change: (files: string[]) => void): Promise<void> {
  const { topicId } = await broker.call<{ topicId: string }>('GET', '/v1/topics/d')
  expect(await broker.stop()).toBe(0)
  const files = (readdirSync(scratch.folder, { recursive: true }) as string[])
    .filter((path) => path.includes(topicId))
    .sort()
  change(files.map((path) => join(scratch.folder, path)))
  broker = await BrokerProcess.start({ data: scratch.folder })
}

function segmentsOf(files: readonly string[]): string[] {
  return files.filter((path) => /\d{20}\.log$/.test(path))
}

function flipBit(path: string, at: number): void {
  const bytes = readFileSync(path)
  bytes[at] ^= 0x10
  writeFileSync(path, bytes)
}

interface CorruptRange {
  base: number
  next: number
}

/** Flips a bit at byte `into` of the segment's second batch, and returns the offset range of that batch. */
function corruptSecondBatch(segment: string, into: number): CorruptRange {
  const bytes = readFileSync(segment)
  const at = batchBytesOf(bytes, 0)
  const damaged = { base: baseOffsetOf(bytes, at), next: lastOffsetOf(bytes, at) + 1 }
  flipBit(segment, at + into)
  return damaged
}

/** Reads from offset `from` until the end of the log or an error, and checks each value against its offset. */
async function readFrom(
  from: number,
): Promise<{ next: number; status: number; problem: Record<string, unknown> | null }> {
  let next = from
  for (;;) {
    const response = await fetch(`${broker.url}/v1/topics/d/partitions/0/records?from=${next}&limit=100`)
    const body = (await response.json()) as Record<string, unknown>
    if (response.status !== 200) return { next, status: response.status, problem: body }
    const records = body['records'] as { offset: number; value: unknown }[]
    for (const { offset, value } of records) {
      expect(offset).toBe(next)
      expect(value).toEqual({ i: offset, FILLING: PADDING })
      next++
    }
    if (body['caughtUp'] === true) return { next, status: 200, problem: null }
  }
}

const CORRUPTION_SITES = [
  { name: 'a body', into: 200 },
  { name: 'a stamp', into: 3 },
  { name: 'a length', into: 28 },
]

describe('corruption in a sealed segment', () => {
  for (const { name, into } of repetitions(CORRUPTION_SITES)) {
    test(`a broker reports a flipped bit in ${name} and serves the records before and after the corruption`, async () => {
      let damaged!: CorruptRange
      await whileStopped((files) => {
        const segments = segmentsOf(files)
        expect(segments.length).toBeGreaterThan(4)
        damaged = corruptSecondBatch(segments[2], into)
      })
      const before = await readFrom(0)
      expect(before.next).toBe(damaged.base)
      expect(before.status).toBe(500)
      expect(before.problem).toMatchObject({ code: 'damaged', outcome: 'none' })
      const resumeAt = before.problem!['nextReadableOffset'] as number
      expect(resumeAt).toBeGreaterThanOrEqual(damaged.next)
      const after = await readFrom(resumeAt)
      expect(after).toEqual({ next: RECORDS, status: 200, problem: null })
    })
  }
})

describe('corruption in the synced part of the active segment', () => {
  for (const { name, into } of repetitions(CORRUPTION_SITES)) {
    test(`a broker reports a flipped bit in ${name} instead of truncating the log, and rejects further appends`, async () => {
      let damaged!: CorruptRange
      await whileStopped((files) => {
        damaged = corruptSecondBatch(segmentsOf(files).at(-1)!, into)
      })
      const before = await readFrom(0)
      expect(before.next).toBe(damaged.base)
      expect(before.problem).toMatchObject({ code: 'damaged' })
      const { highWatermark } = await broker.call<{ highWatermark: number }>('GET', '/v1/topics/d/partitions/0')
      expect(highWatermark).toBe(RECORDS)
      const produced = await fetch(`${broker.url}/v1/topics/d/records`, { method: 'POST', body: 'more' })
      expect(produced.status).toBe(500)
      expect(await produced.json()).toMatchObject({ code: 'damaged', outcome: 'none' })
    })
  }
})

test('health reports the corrupt offsets, and its suggested commands restore reads and writes', async () => {
  let damaged!: CorruptRange
  await whileStopped((files) => {
    damaged = corruptSecondBatch(segmentsOf(files).at(-1)!, 200)
  })
  // The broker detects the corruption only when it reads the batch.
  await readFrom(0)
  const health = (): Promise<{ findings: { code: string; what: string; doNext: string }[] }> =>
    broker.call('GET', '/v1/health')
  const [{ code, what, doNext }] = (await health()).findings
  const places = `The corruption starts at offset ${damaged.base}, and the next readable offset is ${damaged.next}`
  const closed = 'The partition has no other replica with these records and rejects writes'
  expect([code, what]).toEqual([
    'damaged',
    `Broker 1 has corrupt records in partition 0 of topic d. ${places}. ${closed}`,
  ])
  const run = (line: string, ...more: readonly string[]): string =>
    Bun.spawnSync([binaryPath(), ...line.split(' '), ...more, '--server', broker.url]).stdout.toString()
  const [consume, , trim] = [...doNext.matchAll(/`naru ([^`]+)`/g)].map(([, line]) => line)
  const read = run(consume, '--json').trim().split('\n')
  expect(read).toHaveLength(RECORDS - damaged.next)
  expect(run(trim, '--yes')).toBe(`d partition 0 now starts at offset ${damaged.next}\n`)
  expect((await fetch(`${broker.url}/v1/topics/d/records`, { method: 'POST', body: 'more' })).status).toBe(200)
  expect((await health()).findings).toEqual([])
})

test('a broker loses no records if bits are flipped in the offset and time indexes', async () => {
  await whileStopped((files) => {
    const derived = files.filter((path) => /\.(index|timeindex)$/.test(path))
    expect(derived.length).toBeGreaterThan(0)
    for (const path of derived) if (readFileSync(path).length > 0) flipBit(path, 2)
  })
  expect(await readFrom(0)).toEqual({ next: RECORDS, status: 200, problem: null })
  for (let from = 0; from < RECORDS; from += 37) expect((await readFrom(from)).next).toBe(RECORDS)
})
