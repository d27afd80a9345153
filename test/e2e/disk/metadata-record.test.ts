// Tests a metadata log record that cannot be parsed or applied. Every start must fail with the record's offset and a
// remedy, and must not modify any data. Once the record is removed, the broker works as before.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { cpSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { DiskRaftStore } from '../../../src/core/cluster/raft-store/disk-raft-store.ts'
import { encodeRecordsBatch } from '../../../src/core/cluster/raft-store/raft-records.ts'
import { replicaIdOf } from '../../../src/core/cluster/raft/index.ts'
import { BatchBuilder } from '../../../src/core/storage/record/index.ts'
import { DataFolder, GroupCommit } from '../../../src/core/storage/volume/index.ts'
import { systemClock, bunCodec, FileSystemDisk, cryptoRandom } from '../../../src/edge/host/index.ts'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'

const ID = 'abcdefghijklmnopqrst'

let scratch: ReturnType<typeof createScratchFolder>
let broker: BrokerProcess

beforeEach(async () => {
  scratch = createScratchFolder('metadata-record')
  broker = await BrokerProcess.start({ data: scratch.folder })
  await broker.call('PUT', '/v1/topics/kept', { partitions: 1 })
  await fetch(`${broker.url}/v1/topics/kept/records`, { method: 'POST', body: 'a record' })
  expect(await broker.stop()).toBe(0)
})

afterEach(async () => {
  await broker?.kill()
  scratch.remove()
})

/** Appends a record to the stopped broker's metadata log, as the Raft leader would, and returns its offset. */
async function appendMetadataRecord(record: object): Promise<number> {
  const disk = new FileSystemDisk(scratch.folder, 64)
  const none = { info: () => {}, warn: () => {}, error: () => {} }
  const meter = { counter: () => ({ add: () => {} }), gauge: () => {}, histogram: () => ({ observe: () => {} }) }
  const halt = (why: string): never => {
    throw new Error(why)
  }
  const commits = new GroupCommit(disk, systemClock, meter, halt)
  const foreign = ['lock', 'lock-journal', 'lock-wal', 'lock-shm']
  const { identity } = await DataFolder.open({ disk, codec: bunCodec, random: cryptoRandom, events: none }, {}, foreign)
  const context = { disk, codec: bunCodec, clock: systemClock, events: none, commits }
  const replica = replicaIdOf(identity.nodeId, identity.directoryId)
  const folder = await DiskRaftStore.open({ folder: 'metadata', replica, forms: [replica], isUsed: true }, context)
  const index = folder.lastIndex() + 1
  const term = folder.term(index - 1)!
  const stored = [{ key: null, value: new TextEncoder().encode(JSON.stringify(record)) }]
  const bytes = encodeRecordsBatch(stored, new BatchBuilder(bunCodec), { index, term, nowMs: Date.now() })
  const isStored = new Promise<void>((resolve) => {
    folder.listen({ onStored: () => resolve(), onEntriesAvailable: () => {}, onRefused: () => {} })
  })
  folder.append(1, [{ index, count: 1, term, body: { kind: 'records', bytes } }])
  await isStored
  await folder.close()
  return index
}

const invalidRecords: [string, object, string][] = [
  ['of a kind that is not known', { kind: 'topic-frozen', id: ID }, 'kind "topic-frozen" is not known to this version'],
  [
    'of a level that is not known',
    { kind: 'feature-level-raised', level: 1_000, raisedAt: 1 },
    'Upgrade Naru on this broker',
  ],
  ['about a topic that is not there', { kind: 'topic-altered', id: ID, config: {} }, `topic ${ID} does not exist`],
  ['about a broker that is not there', { kind: 'broker-fenced', nodeId: 9, epoch: 900 }, 'broker 9 does not exist'],
  [
    'that gives the name of a topic to another',
    {
      kind: 'topic-created',
      id: ID,
      name: 'kept',
      partitionCount: 1,
      replicationFactor: 1,
      config: {},
      createdAt: 1,
    },
    'the name kept belongs to',
  ],
  ['that makes no end of partitions', { kind: 'partitions-added', id: ID, partitionCount: 2 ** 50 }, 'partitionCount'],
]

test.each(invalidRecords)(
  'a broker fails to start and reports the offset and reason if the metadata log has a record %s',
  async (_, record, why) => {
    const before = join(scratch.folder, '..', `${scratch.folder.split('/').at(-1)}-before`)
    cpSync(scratch.folder, before, { recursive: true })
    try {
      const offset = await appendMetadataRecord(record)
      for (let start = 0; start < 2; start++) {
        broker = BrokerProcess.spawn({ data: scratch.folder })
        expect(await broker.exited).toBe(1)
        expect(broker.output).toContain(`record ${offset} cannot be applied`)
        expect(broker.output).toContain(why)
        expect(broker.output).toContain('copy their data to an empty folder: naru rejoin --as-new')
        expect(broker.output).not.toContain('halt')
      }
      rmSync(scratch.folder, { recursive: true })
      cpSync(before, scratch.folder, { recursive: true })
    } finally {
      rmSync(before, { recursive: true, force: true })
    }
    broker = await BrokerProcess.start({ data: scratch.folder })
    const read = await fetch(`${broker.url}/v1/topics/kept/partitions/0/records?from=0`)
    expect(await read.text()).toContain('a record')
  },
)
