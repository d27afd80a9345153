// Tests external changes to a partition's files: truncation while the broker runs, swapped partition folders, and a
// folder copied from another broker. Unreadable data must be reported to readers and writers as corruption of that
// partition. No read returns the wrong record, no acknowledged offset is reused, and other topics are unaffected.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { cpSync, readdirSync, renameSync, rmSync, statSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'

const TOPICS = ['hurt', 'other', 'whole']
const RECORDS = 20

let scratch: ReturnType<typeof createScratchFolder>
let broker: BrokerProcess

beforeEach(async () => {
  scratch = createScratchFolder('changed')
  broker = await startPopulatedBroker(scratch.folder)
})

afterEach(async () => {
  await broker?.kill()
  scratch.remove()
})

async function startPopulatedBroker(folder: string): Promise<BrokerProcess> {
  broker = await BrokerProcess.start({ data: folder })
  for (const topic of TOPICS) {
    await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
    for (let i = 0; i < RECORDS; i++) expect((await broker.tryProduce(topic, `${topic} ${i}`)).status).toBe(200)
  }
  return broker
}

async function partitionFolderOf(topic: string): Promise<string> {
  const { topicId } = await broker.call<{ topicId: string }>('GET', `/v1/topics/${topic}`)
  return join(scratch.folder, 'topics', topicId, '0')
}

function findSegmentFile(folder: string): string {
  return join(
    folder,
    readdirSync(folder).find((name) => name.endsWith('.log'))!,
  )
}

/** Returns every readable record by offset, and whether the broker reported corruption. */
async function readAll(topic: string): Promise<{ values: Map<number, string>; isDamaged: boolean }> {
  const values = new Map<number, string>()
  let isDamaged = false
  for (let from = 0; ;) {
    const response = await fetch(`${broker.url}/v1/topics/${topic}/partitions/0/records?from=${from}&limit=100`)
    const body = (await response.json()) as Record<string, unknown>
    if (response.status === 500 && body['code'] === 'damaged') {
      isDamaged = true
      const next = Number(body['nextReadableOffset'])
      if (next <= from) return { values, isDamaged }
      from = next
      continue
    }
    // The next readable offset of a corrupt log may be out of range, so any other error ends the read.
    if (response.status !== 200) return { values, isDamaged }
    const records = body['records'] as { offset: number; value: string }[]
    for (const { offset, value } of records) values.set(offset, value)
    if (records.length === 0) return { values, isDamaged }
    from = records.at(-1)!.offset + 1
  }
}

async function expectTopicIntact(topic: string): Promise<void> {
  const { values, isDamaged } = await readAll(topic)
  expect(isDamaged).toBe(false)
  for (let i = 0; i < RECORDS; i++) expect(values.get(i)).toBe(`${topic} ${i}`)
}

/**
 * Asserts that readable records match the written ones, that missing records are reported as corruption, and that a new
 * record does not reuse an acknowledged offset.
 */
async function expectNoSilentCorruption(topic: string): Promise<void> {
  const { values, isDamaged } = await readAll(topic)
  for (const [offset, value] of values) expect(value).toMatch(offset < RECORDS ? `${topic} ${offset}` : /^later/)
  for (let i = 0; i < RECORDS; i++) expect(values.has(i) || isDamaged).toBe(true)
  const produced = await broker.tryProduce(topic, 'later')
  const body = (await produced.json()) as { partitions?: { baseOffset: number }[] }
  if (produced.status === 200) expect(body.partitions![0].baseOffset).toBeGreaterThanOrEqual(RECORDS)
  else expect(body).toMatchObject({ code: 'damaged', outcome: 'none' })
}

const TRUNCATIONS: Record<string, (bytes: number) => number> = {
  emptied: () => 0,
  'shortened within a batch': (bytes) => Math.floor(bytes / 2) + 3,
}

for (const [name, sizeOf] of Object.entries(TRUNCATIONS))
  test(`a running broker returns no wrong record and reuses no offset if its segment file is ${name}`, async () => {
    const path = findSegmentFile(await partitionFolderOf('hurt'))
    truncateSync(path, sizeOf(statSync(path).size))
    // Write concurrently to the truncated topic and to another one, so that the writes go through the journal.
    const later = Array.from({ length: 50 }, (_, i) => broker.tryProduce(i % 2 === 0 ? 'hurt' : 'whole', `later ${i}`))
    for (const answer of await Promise.all(later)) expect([200, 500]).toContain(answer.status)
    // Recent records may be served from memory. In that case the corruption is reported only after the restart.
    await expectNoSilentCorruption('hurt')
    await expectTopicIntact('whole')
    await expectTopicIntact('other')
    // The journal still holds the data that the segment lost, so crash recovery may restore the segment.
    for (const end of ['kill', 'stop'] as const) {
      await broker[end]()
      broker = await BrokerProcess.start({ data: scratch.folder })
      await expectNoSilentCorruption('hurt')
      await expectTopicIntact('whole')
    }
  })

async function expectOffline(topic: string): Promise<void> {
  expect(await readAll(topic)).toEqual({ values: new Map(), isDamaged: true })
  const produced = await broker.tryProduce(topic, 'more')
  expect(await produced.json()).toMatchObject({ code: 'damaged', outcome: 'none' })
}

function swapFolders(a: string, b: string): void {
  const aside = join(scratch.folder, 'aside')
  renameSync(a, aside)
  renameSync(b, a)
  renameSync(aside, b)
}

test('a broker takes two partitions offline if their folders are swapped, and serves them once the folders are restored', async () => {
  const [hurt, other] = [await partitionFolderOf('hurt'), await partitionFolderOf('other')]
  for (const end of ['stop', 'kill'] as const) {
    await broker[end]()
    swapFolders(hurt, other)
    broker = await BrokerProcess.start({ data: scratch.folder })
    for (const topic of ['hurt', 'other']) await expectOffline(topic)
    await expectTopicIntact('whole')
    await broker.stop()
    swapFolders(hurt, other)
    broker = await BrokerProcess.start({ data: scratch.folder })
    for (const topic of TOPICS) await expectTopicIntact(topic)
  }
})

test('a broker takes a partition offline if its folder was copied from another broker', async () => {
  const elsewhere = createScratchFolder('elsewhere')
  try {
    const hurt = await partitionFolderOf('hurt')
    expect(await broker.stop()).toBe(0)
    await startPopulatedBroker(elsewhere.folder)
    expect(await broker.stop()).toBe(0)
    const [topicId] = readdirSync(join(elsewhere.folder, 'topics'))
    rmSync(hurt, { recursive: true })
    cpSync(join(elsewhere.folder, 'topics', topicId, '0'), hurt, { recursive: true })
    broker = await BrokerProcess.start({ data: scratch.folder })
    await expectOffline('hurt')
    await expectTopicIntact('whole')
    await expectTopicIntact('other')
  } finally {
    elsewhere.remove()
  }
})
