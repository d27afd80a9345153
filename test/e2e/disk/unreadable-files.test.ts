// Tests a partition whose files or folders are missing or have the wrong type, such as a folder instead of a file. The
// broker must report the partition as corrupt, never serve it as empty, and keep serving other topics.

import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'bun:test'
import { cpSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { sampleRepetitions } from '../../support/repetitions.ts'

const RECORDS = ['one', 'two', 'three']

/** A data directory with two topics, which each test copies. */
const template = createScratchFolder('unreadable-template')
let topicId: string
let scratch: ReturnType<typeof createScratchFolder>
let broker: BrokerProcess
let topicFolder: string
let folder: string

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: template.folder })
  for (const topic of ['hurt', 'whole']) {
    await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1, config: { segmentBytes: 64 << 10 } })
    for (const value of RECORDS) await broker.tryProduce(topic, value)
  }
  topicId = (await broker.call<{ topicId: string }>('GET', '/v1/topics/hurt')).topicId
  expect(await broker.stop()).toBe(0)
})

afterAll(() => template.remove())

beforeEach(() => {
  scratch = createScratchFolder('unreadable')
  cpSync(template.folder, scratch.folder, { recursive: true })
  topicFolder = join(scratch.folder, 'topics', topicId)
  folder = join(topicFolder, '0')
})

afterEach(async () => {
  await broker?.kill()
  scratch.remove()
})

async function read(topic: string): Promise<{ status: number; values: string[]; body: Record<string, unknown> }> {
  const response = await fetch(`${broker.url}/v1/topics/${topic}/partitions/0/records?from=0&limit=100`)
  const body = (await response.json()) as Record<string, unknown>
  const records = (body['records'] ?? []) as { value: string }[]
  return { status: response.status, values: records.map(({ value }) => value), body }
}

async function expectTopicIntact(topic: string): Promise<void> {
  expect((await read(topic)).values).toEqual(RECORDS)
  expect((await broker.tryProduce(topic, 'more')).status).toBe(200)
}

async function expectOffline(topic: string): Promise<void> {
  const found = await read(topic)
  expect(found.status).toBe(500)
  expect(found.body).toMatchObject({ code: 'damaged' })
  const produced = await broker.tryProduce(topic, 'more')
  expect(produced.status).toBe(500)
  expect(await produced.json()).toMatchObject({ code: 'damaged', outcome: 'none' })
  expect(await broker.call('GET', `/v1/topics/${topic}/partitions/0`)).toMatchObject({ damaged: true })
  expect(broker.output).toContain('log-offline')
}

function replaceWithFolder(path: string): void {
  rmSync(path, { recursive: true, force: true })
  mkdirSync(join(path, 'within'), { recursive: true })
}

function findPartitionFile(pattern: RegExp): string {
  return join(
    folder,
    readdirSync(folder).find((name) => pattern.test(name))!,
  )
}

const DATA_FILE_FAULTS: Record<string, () => void> = {
  'the durable end is a folder': () => replaceWithFolder(join(folder, 'durable')),
  'the segment is a folder': () => replaceWithFolder(findPartitionFile(/\.log$/)),
  'the partition is a file': () => {
    rmSync(folder, { recursive: true })
    writeFileSync(folder, 'something else')
  },
  'the topic is a file': () => {
    rmSync(topicFolder, { recursive: true })
    writeFileSync(topicFolder, 'something else')
  },
  'the topic is gone': () => rmSync(topicFolder, { recursive: true }),
  'the partition is gone': () => rmSync(folder, { recursive: true }),
  'the partition is empty': () => replaceWithFolder(folder),
  'the durable end is a link': () => {
    rmSync(join(folder, 'durable'))
    symlinkSync('/etc/hostname', join(folder, 'durable'))
  },
}

for (const [name, lose] of sampleRepetitions(Object.entries(DATA_FILE_FAULTS), 2))
  test(`a broker keeps only the affected partition offline, across restarts, if ${name}`, async () => {
    lose()
    for (let starts = 0; starts < 2; starts++) {
      broker = await BrokerProcess.start({ data: scratch.folder })
      await expectOffline('hurt')
      if (starts === 0) await expectTopicIntact('whole')
      expect((await fetch(`${broker.url}/readyz`)).status).toBe(200)
      if (starts === 0) expect(await broker.stop()).toBe(0)
    }
    expect((await fetch(`${broker.url}/v1/topics/hurt`, { method: 'DELETE' })).status).toBe(200)
    await broker.call('PUT', '/v1/topics/hurt', { partitions: 1 })
    expect((await broker.tryProduce('hurt', 'anew')).status).toBe(200)
    expect((await read('hurt')).values).toEqual(['anew'])
  })

const DERIVED_FILE_FAULTS: Record<string, () => void> = {
  'the epochs are a folder': () => replaceWithFolder(join(folder, 'epochs')),
  'the index is a folder': () => replaceWithFolder(join(folder, '00000000000000000000.index')),
  'the state of producers is a folder': () => replaceWithFolder(join(folder, '00000000000000000003.producers')),
  'the state of compaction is a folder': () => replaceWithFolder(join(folder, 'compacted')),
}

for (const [name, lose] of sampleRepetitions(Object.entries(DERIVED_FILE_FAULTS), 2))
  test(`a broker loses no records if ${name}, because that file is derived from the log`, async () => {
    lose()
    broker = await BrokerProcess.start({ data: scratch.folder })
    await expectTopicIntact('hurt')
    await expectTopicIntact('whole')
    expect(await broker.stop()).toBe(0)
  })
