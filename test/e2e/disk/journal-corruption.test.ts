// Flips a bit in the write-ahead journal after a simulated power loss. A record whose only copy was in the corrupt
// entry must be reported as corrupt. Later records must survive, and no offset may be reused.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { copyFileSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'

const RECORDS = 31

let scratch: ReturnType<typeof createScratchFolder>
let broker: BrokerProcess

beforeEach(async () => {
  scratch = createScratchFolder('journal')
  broker = await BrokerProcess.start({ data: scratch.folder })
  for (const topic of ['t', 'quiet']) await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  await broker.tryProduce('t', 'first')
  await broker.tryProduce('quiet', 'first')
  await broker.stop()
  broker = await BrokerProcess.start({ data: scratch.folder })
  // The first sync of a file that an earlier process created bypasses the journal, so trigger it here.
  for (const topic of ['t', 'quiet']) await broker.tryProduce(topic, 'second')
})

afterEach(async () => {
  await broker?.kill()
  scratch.remove()
})

interface PartitionReadResult {
  values: (string | null)[]
  refusal: Record<string, unknown> | null
}

/** Returns every readable record by offset, and the last error. Skips corrupt ranges by using `nextReadableOffset`. */
async function readAll(topic: string): Promise<PartitionReadResult> {
  const values: (string | null)[] = []
  let refusal: PartitionReadResult['refusal'] = null
  for (let from = 0; ;) {
    const response = await fetch(`${broker.url}/v1/topics/${topic}/partitions/0/records?from=${from}&limit=1`)
    const body = (await response.json()) as Record<string, unknown>
    if (response.status === 500 && typeof body['nextReadableOffset'] === 'number') {
      refusal = body
      if (body['nextReadableOffset'] <= from) return { values, refusal }
      from = body['nextReadableOffset']
      continue
    }
    if (response.status !== 200) return { values, refusal: body }
    for (const { offset, value } of body['records'] as { offset: number; value: string }[]) {
      values[offset] = value
      from = offset + 1
    }
    if ((body['records'] as unknown[]).length === 0) return { values, refusal }
  }
}

/**
 * Runs `change` and simulates a power loss: kills the broker and restores the topics' files to their earlier contents,
 * so that only the journal has the new writes.
 */
async function powerLossAfter(change: () => Promise<void>): Promise<void> {
  const files = (readdirSync(join(scratch.folder, 'topics'), { recursive: true }) as string[])
    .filter((path) => /\.log$|durable$/.test(path))
    .map((path) => join(scratch.folder, 'topics', path))
  for (const path of files) copyFileSync(path, `${path}.before`)
  await change()
  await broker.kill()
  for (const path of files) writeFileSync(path, readFileSync(`${path}.before`))
}

/** Flips a bit in the journal, `distance` bytes from the first occurrence of `value`. */
function flipBitAt(value: string, distance: number): void {
  const path = join(scratch.folder, 'journal')
  const bytes = readFileSync(path)
  const at = bytes.indexOf(value)
  expect(at).toBeGreaterThan(0)
  bytes[at + distance] ^= 0x04
  writeFileSync(path, bytes)
}

/**
 * The parts of a journal entry to corrupt. An entry has a 40-byte header, then 24 bytes for its only item, then the
 * path.
 */
const CORRUPTION_SITES = [
  { name: 'the record', place: () => ({ value: 'rec-15', distance: 1 }) },
  { name: 'the path', place: () => ({ value: 'rec-15', distance: offsetOfPath() }) },
]

function offsetOfPath(): number {
  const bytes = readFileSync(join(scratch.folder, 'journal'))
  const at = bytes.indexOf('rec-15')
  return bytes.lastIndexOf('topics/', at) + 10 - at
}

for (const { name, place } of CORRUPTION_SITES) {
  test(`a broker loses only one record and reports corruption if a bit is flipped in ${name} of a write-ahead journal entry`, async () => {
    await powerLossAfter(async () => {
      for (let i = 0; i < RECORDS; i++) expect((await broker.tryProduce('t', `rec-${i}`)).status).toBe(200)
    })
    const { value, distance } = place()
    flipBitAt(value, distance)
    broker = await BrokerProcess.start({ data: scratch.folder })
    const { values, refusal } = await readAll('t')
    const expected = [
      'first',
      'second',
      ...Array.from({ length: RECORDS }, (_, i) => (i === 15 ? undefined : `rec-${i}`)),
    ]
    expect(values).toEqual(expected as string[])
    expect(refusal).toMatchObject({ code: 'damaged', nextReadableOffset: 18 })
    expect(broker.output).toContain('journal-damaged')
    const produced = await broker.tryProduce('t', 'more')
    expect(produced.status).toBe(500)
    expect(await produced.json()).toMatchObject({ code: 'damaged', outcome: 'none' })
    expect((await broker.tryProduce('quiet', 'more')).status).toBe(200)
  })
}

test('a partition rejects writes, also after a restart, if its last record is corrupt in the write-ahead journal', async () => {
  await powerLossAfter(async () => {
    for (let i = 0; i < 10; i++) expect((await broker.tryProduce('t', `rec-${i}`)).status).toBe(200)
    for (let i = 0; i < 10; i++) expect((await broker.tryProduce('quiet', `other-${i}`)).status).toBe(200)
  })
  flipBitAt('rec-9', 1)
  for (let starts = 0; starts < 2; starts++) {
    broker = await BrokerProcess.start({ data: scratch.folder })
    expect((await readAll('t')).values.slice(0, 11)).toEqual([
      'first',
      'second',
      ...Array.from({ length: 9 }, (_, i) => `rec-${i}`),
    ])
    const produced = await broker.tryProduce('t', 'more')
    expect(produced.status).toBe(500)
    expect(await produced.json()).toMatchObject({ code: 'damaged', outcome: 'none' })
    expect((await broker.tryProduce('quiet', 'more')).status).toBe(200)
    await broker.stop()
  }
})
