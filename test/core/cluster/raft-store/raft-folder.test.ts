// Tests `DiskRaftStore` on a disk that can lose unsynced writes. Entries reported as stored must survive a restart, an
// interrupted snapshot installation must be completed, and an inconsistent folder must be rejected.

import { describe, expect, spyOn, test } from 'bun:test'
import { Log, type LogContext } from '../../../../src/core/storage/log/index.ts'
import type { StoredRecord } from '../../../../src/core/foundation/machine/index.ts'
import { StartupRefusedError } from '../../../../src/core/cluster/raft-store/index.ts'
import { DiskRaftStore } from '../../../../src/core/cluster/raft-store/disk-raft-store.ts'
import { encodeRecordsBatch } from '../../../../src/core/cluster/raft-store/raft-records.ts'
import {
  encodeControlBatch,
  type RaftEntry,
  lastIndexOf,
  replicaIdOf,
  type RaftSnapshotMetadata,
} from '../../../../src/core/cluster/raft/index.ts'
import { BatchBuilder } from '../../../../src/core/storage/record/index.ts'
import { GroupCommit } from '../../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { keepAllUnsynced, loseAllUnsynced, randomPowerLossPolicy, SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'

const self = replicaIdOf(1, 'a')
const other = replicaIdOf(2, 'b')
const noopEvents = { info: () => {}, warn: () => {}, error: () => {} }
const meter = { counter: () => ({ add: () => {} }), gauge: () => {}, histogram: () => ({ observe: () => {} }) }
const textRecord = (text: string): StoredRecord => ({ key: null, value: new TextEncoder().encode(text) })

class RaftFolderRig {
  disk = new SimDisk(new SimClock())
  folder!: DiskRaftStore
  stored = 0
  refusals = 0

  open(forms = true, replica = self): this {
    this.run(this.opening(forms, replica))
    return this
  }

  async opening(forms = true, replica = self): Promise<void> {
    const { disk } = this
    const { clock } = disk
    const commits = new GroupCommit(disk, clock, meter, () => disk.die())
    const world: LogContext = { disk, codec: bunCodec, clock, events: noopEvents, commits }
    this.folder = await DiskRaftStore.open(
      { folder: 'metadata', replica, forms: forms ? [replica] : [], isUsed: false },
      world,
    )
    this.stored = 0
    this.folder.listen({
      onStored: (seq) => void (this.stored = seq),
      onEntriesAvailable: () => {},
      onRefused: () => {
        this.refusals++
      },
    })
  }

  run<T>(promise: Promise<T>): T {
    return this.disk.clock.run(promise)
  }

  settle(): this {
    this.disk.clock.pass(1_000)
    return this
  }

  again(): this {
    this.run(this.folder.close())
    this.disk = this.disk.kill()
    return this.open()
  }

  refusal(forms = true, replica = self): string {
    this.disk = this.disk.kill()
    try {
      this.open(forms, replica)
    } catch (error) {
      if (error instanceof StartupRefusedError) return error.message
      throw error
    }
    return 'opened'
  }

  /** The log's entries formatted as index ranges and terms, such as `1-2/T3 4/T3`. */
  get log(): string {
    const { folder } = this
    const entries: RaftEntry[] = []
    for (let from = folder.firstIndex(); from <= folder.lastIndex(); from = lastIndexOf(entries.at(-1)!) + 1)
      entries.push(...folder.entries(from, folder.lastIndex(), 1 << 20)!)
    return entries.map(formatEntryRange).join(' ')
  }
}

function formatEntryRange(entry: RaftEntry): string {
  const last = lastIndexOf(entry)
  return `${entry.index}${last === entry.index ? '' : `-${last}`}/T${entry.term}`
}

function buildRecordsEntry(index: number, term: number, ...values: readonly string[]): RaftEntry {
  const builder = new BatchBuilder(bunCodec)
  const bytes = encodeRecordsBatch(values.map(textRecord), builder, { index, term, nowMs: 1 })
  return { index, count: values.length, term, body: { kind: 'records', bytes } }
}

/** Builds a snapshot file as another broker would send it. */
function snapshotBytes(head: RaftSnapshotMetadata, text: string): Uint8Array {
  const { index, term } = head
  const parts = [
    encodeControlBatch({ kind: 'snapshot', ...head }, index, term, bunCodec),
    encodeRecordsBatch([textRecord(text)], new BatchBuilder(bunCodec), { index, term, nowMs: 0 }),
    encodeControlBatch({ kind: 'end' }, index, term, bunCodec),
  ]
  return Uint8Array.from(parts.flatMap((part) => [...part]))
}

async function readSnapshotValues(bench: RaftFolderRig): Promise<string[]> {
  const seen: string[] = []
  const next = await bench.folder.readSnapshot(({ value }) => void seen.push(new TextDecoder().decode(value!)))
  return [...seen, `next ${next}`]
}

describe('DiskRaftStore', () => {
  test('a cold read survives the truncation of its entries', () => {
    const bench = new RaftFolderRig().open()
    bench.folder.append(1, [buildRecordsEntry(2, 1, 'a'), buildRecordsEntry(3, 1, 'b'), buildRecordsEntry(4, 1, 'c')])
    bench.settle()
    // A read whose segment is removed meanwhile starts again, and then sees the shorter log.
    using fail = spyOn(GroupCommit.prototype, 'fail').mockImplementation(() => {})
    const removal = Promise.withResolvers<void>()
    using _ = spyOn(Log.prototype, 'read').mockImplementationOnce(function (this: Log, ...range) {
      return removal.promise.then(() => this.read(...range))
    })
    expect(bench.folder.entries(4, 4, 1 << 20)).toBeNull()
    bench.folder.append(2, [buildRecordsEntry(2, 2, 'd')])
    bench.settle()
    removal.resolve()
    expect([bench.settle().log, fail.mock.calls]).toEqual(['1/T1 2/T2', []])
  })

  test('a newly bootstrapped Raft log starts at index 1 with one voter, and its entries and vote survive a restart', () => {
    const bench = new RaftFolderRig().open()
    expect([bench.log, bench.folder.vote()]).toEqual(['1/T1', { term: 1, votedFor: null }])
    expect(bench.folder.memberships()).toEqual([{ index: 1, voters: [self] }])
    bench.run(bench.folder.saveVote({ term: 4, votedFor: self }))
    bench.folder.append(1, [{ index: 2, count: 1, term: 4, body: { kind: 'noop' } }, buildRecordsEntry(3, 4, 'a', 'b')])
    bench.settle().again()
    expect([bench.log, bench.folder.vote()]).toEqual(['1/T1 2/T4 3-4/T4', { term: 4, votedFor: self }])
    expect([1, 2, 4, 5].map((at) => bench.folder.term(at))).toEqual([1, 4, 4, null])
    expect(bench.folder.startOf(4)).toBe(3)
  })

  test('Raft storage writes appends in order and truncates entries that conflict with those of a later leader', () => {
    const bench = new RaftFolderRig().open()
    bench.folder.append(1, [buildRecordsEntry(2, 1, 'a'), buildRecordsEntry(3, 1, 'b', 'c')])
    bench.folder.append(2, [buildRecordsEntry(3, 2, 'd')])
    bench.folder.append(3, [{ index: 4, count: 1, term: 2, body: { kind: 'voters', voters: [self, other] } }])
    bench.folder.append(4, [buildRecordsEntry(4, 3, 'e')])
    bench.settle()
    expect([bench.stored, bench.log]).toEqual([4, '1/T1 2/T1 3/T2 4/T3'])
    expect(bench.folder.memberships()).toEqual([{ index: 1, voters: [self] }])
    expect(bench.again().log).toBe('1/T1 2/T1 3/T2 4/T3')
  })

  test('Raft storage halts the broker before the next append if a read has found a corrupt entry', () => {
    const bench = new RaftFolderRig().open()
    for (let index = 2; index <= 6; index++) bench.folder.append(index, [buildRecordsEntry(index, 1, `value ${index}`)])
    bench.settle().again()
    const [path] = bench.disk.paths().filter((one) => one.endsWith('.log'))
    bench.disk.flip(path, Math.floor(bench.disk.contentOf(path).length / 2), 0)
    bench.folder.entries(6, 6, 1 << 20)
    bench.settle()
    expect(bench.folder.entries(6, 6, 1 << 20)?.map(formatEntryRange)).toEqual(['6/T1'])
    bench.folder.append(7, [buildRecordsEntry(7, 1, 'after it')])
    bench.settle()
    expect(bench.disk.isDead).toBe(true)
  })

  test('reports a full disk once and resumes from the last stored entry', () => {
    const bench = new RaftFolderRig().open()
    bench.folder.append(1, [buildRecordsEntry(2, 1, 'a')])
    bench.settle()
    bench.disk.totalBytes = bench.disk.usedBytes
    bench.folder.append(2, [buildRecordsEntry(3, 1, 'b'.repeat(9_000))])
    bench.settle()
    expect([bench.refusals, bench.stored, bench.log]).toEqual([1, 1, '1/T1 2/T1'])
    bench.disk.totalBytes = Number.POSITIVE_INFINITY
    bench.run(bench.folder.settled())
    bench.folder.append(1, [buildRecordsEntry(3, 2, 'c')])
    bench.settle()
    expect(bench.again().log).toBe('1/T1 2/T1 3/T2')
  })
})

describe('DiskRaftStore snapshots', () => {
  const head: RaftSnapshotMetadata = { index: 40, term: 6, voters: [self, other] }

  async function install(bench: RaftFolderRig): Promise<void> {
    const bytes = snapshotBytes(head, 'state')
    bench.folder.beginReceiving(head)
    bench.folder.receive(0, bytes.subarray(0, 100))
    bench.folder.receive(100, bytes.subarray(100))
    expect(await bench.folder.verifyReceived(head)).toBe(true)
    bench.folder.install(9, head)
  }

  test('replaces the log when a received snapshot is installed', () => {
    const bench = new RaftFolderRig().open()
    bench.run(install(bench))
    bench.settle()
    expect([bench.stored, bench.folder.firstIndex(), bench.folder.lastIndex()]).toEqual([9, 41, 40])
    bench.folder.append(10, [buildRecordsEntry(41, 6, 'a')])
    bench.settle().again()
    expect([bench.log, bench.folder.snapshot()]).toEqual(['41/T6', head])
    expect(bench.run(readSnapshotValues(bench))).toEqual(['state', 'next 41'])
  })

  test('if the newest Raft snapshot is corrupt, the previous one is not used unless the log still has the entries between them', () => {
    const bench = new RaftFolderRig().open()
    bench.folder.append(1, [buildRecordsEntry(2, 1, 'a')])
    bench.settle()
    bench.run(bench.folder.saveSnapshot({ index: 2, term: 1, voters: [self] }, [textRecord('own')], () => {}))
    bench.run(install(bench))
    bench.settle()
    bench.disk.flip(
      bench.disk.paths().findLast((path) => path.endsWith('.snapshot'))!,
      150,
      0,
    )
    bench.folder.snapshotChunk(head, 0, 1 << 20)
    expect([bench.folder.snapshot(), bench.folder.firstIndex()]).toEqual([head, 41])
  })

  test('rejects a received snapshot with a corrupt byte or a different term', () => {
    const bench = new RaftFolderRig().open()
    const bytes = snapshotBytes(head, 'state')
    bench.folder.beginReceiving(head)
    bench.folder.receive(0, bytes)
    expect(bench.run(bench.folder.verifyReceived({ ...head, term: 7 }))).toBe(false)
    bytes[200] ^= 1
    bench.folder.receive(0, bytes)
    expect(bench.run(bench.folder.verifyReceived(head))).toBe(false)
    expect(bench.again().log).toBe('1/T1')
  })

  test.each(['unsynced data is lost', 'unsynced data survives', 'unsynced data is randomly lost', 'killed'])(
    'installs a snapshot atomically across a crash at any disk call (%s)',
    (crashMode) => {
      let installedCount = 0
      let calls = Infinity
      for (let dieAt = 1; dieAt <= calls; dieAt++) {
        const bench = new RaftFolderRig().open()
        bench.folder.append(1, [buildRecordsEntry(2, 1, 'a'), buildRecordsEntry(3, 1, 'b')])
        bench.settle()
        bench.run(bench.folder.saveVote({ term: 6, votedFor: null }))
        const from = bench.disk.calls
        bench.disk.onCall = (_, number) => {
          if (number === from + dieAt) bench.disk.die()
        }
        void install(bench).catch(() => {})
        bench.settle()
        calls = bench.disk.isDead ? Infinity : bench.disk.calls - from
        const random = randomPowerLossPolicy(new SimRandom(dieAt, 'power'))
        const outcome =
          crashMode === 'unsynced data is lost'
            ? loseAllUnsynced
            : crashMode === 'unsynced data survives'
              ? keepAllUnsynced
              : random
        const wasStored = bench.stored === 9
        bench.disk = crashMode === 'killed' ? bench.disk.kill() : bench.disk.powerLoss(outcome)
        bench.open()
        const isInstalled = bench.folder.snapshot() !== null
        if (isInstalled) installedCount++
        else expect(bench.log).toBe('1/T1 2/T1 3/T1')
        if (isInstalled) expect([bench.log, bench.folder.firstIndex(), bench.folder.lastIndex()]).toEqual(['', 41, 40])
        expect(isInstalled || !wasStored).toBe(true)
        if (dieAt > 500) throw new Error('it does not end')
      }
      expect(calls).toBeGreaterThan(10)
      expect(installedCount).toBeGreaterThan(0)
      expect(installedCount).toBeLessThan(calls)
    },
  )

  test('saving a new snapshot trims the log up to the previous snapshot', () => {
    const bench = new RaftFolderRig().open()
    const make = (index: number) =>
      bench.run(bench.folder.saveSnapshot({ index, term: 1, voters: [self] }, [textRecord(`up to ${index}`)], () => {}))
    for (let index = 2; index <= 6; index++) bench.folder.append(index, [buildRecordsEntry(index, 1, 'x')])
    bench.settle()
    expect([make(2), bench.folder.firstIndex()]).toEqual(['saved', 1])
    expect([make(4), bench.folder.firstIndex()]).toEqual(['saved', 3])
    expect([make(5), bench.folder.firstIndex()]).toEqual(['saved', 5])
    expect(bench.again().log).toBe('5/T1 6/T1')
    expect(bench.run(readSnapshotValues(bench))).toEqual(['up to 5', 'next 6'])
  })
})

test('a Raft snapshot that becomes corrupt at run time is not sent, and the previous one is used instead', () => {
  const bench = new RaftFolderRig().open()
  for (let index = 2; index <= 6; index++) bench.folder.append(index, [buildRecordsEntry(index, 1, 'x')])
  bench.settle()
  for (const index of [2, 4])
    bench.run(bench.folder.saveSnapshot({ index, term: 1, voters: [self] }, [textRecord('s')], () => {}))
  const newest = bench.disk.paths().findLast((path) => path.endsWith('.snapshot'))!
  bench.disk.flip(newest, 150, 0)
  expect(bench.folder.snapshotChunk({ index: 4, term: 1 }, 0, 1 << 20)).toBeNull()
  expect([bench.folder.snapshot()?.index, bench.folder.firstIndex(), bench.log]).toEqual([2, 3, '3/T1 4/T1 5/T1 6/T1'])
  expect(bench.folder.snapshotChunk({ index: 2, term: 1 }, 0, 1 << 20)?.bytes.length).toBeGreaterThan(100)
})

test('corrupt Raft entries are dropped if the newest snapshot covers them, and prevent startup otherwise', () => {
  const lived = new RaftFolderRig().open()
  for (let index = 2; index <= 6; index++) lived.folder.append(index, [buildRecordsEntry(index, 1, `value ${index}`)])
  lived.settle()
  for (const index of [2, 4])
    lived.run(lived.folder.saveSnapshot({ index, term: 1, voters: [self] }, [textRecord(`up to ${index}`)], () => {}))
  lived.again()
  const [path] = lived.disk.paths().filter((one) => one.endsWith('.log'))
  const bytes = Buffer.from(lived.disk.contentOf(path))
  for (const [value, log] of [
    ['value 3', '5/T1 6/T1'],
    ['value 4', '5/T1 6/T1'],
    ['value 5', 'refused'],
  ]) {
    const bench = new RaftFolderRig()
    bench.disk = lived.disk.kill()
    bench.disk.flip(path, bytes.indexOf(value), 0)
    if (log === 'refused') {
      expect(bench.refusal()).toMatch(/cannot be read/)
      continue
    }
    // A read that has to skip corrupt entries does not complete synchronously.
    expect(bench.open().folder.entries(5, 6, 1 << 20)).toBeNull()
    expect(bench.settle().log).toBe(log)
    expect(bench.run(readSnapshotValues(bench))).toEqual(['up to 4', 'next 5'])
    bench.folder.append(7, [buildRecordsEntry(7, 1, 'more')])
    bench.settle().again()
    expect(bench.folder.entries(5, 7, 1 << 20)).toBeNull()
    expect(bench.settle().log).toBe(`${log} 7/T1`)
  }
})

describe('DiskRaftStore startup errors', () => {
  test('rejects a folder that belongs to another replica and suggests rejoin --as-new', () => {
    const bench = new RaftFolderRig().open()
    expect(bench.refusal(true, other)).toMatch(
      /the vote file in metadata belongs to replica 1\.a, but this broker is 2\.b; .*rejoin --as-new/,
    )
  })

  test('refuses to bootstrap a new cluster from a data folder that was initialized to join an existing cluster', () => {
    const bench = new RaftFolderRig().open(false)
    expect([bench.folder.lastIndex(), bench.folder.vote()]).toEqual([0, { term: 0, votedFor: null }])
    expect(bench.refusal()).toMatch(/belongs to a cluster: pass the address of one of its brokers/)
    expect(bench.refusal(false)).toBe('opened')
  })

  test('rejects a trimmed log if no snapshot is readable', () => {
    const bench = new RaftFolderRig().open()
    for (let index = 2; index <= 6; index++) bench.folder.append(index, [buildRecordsEntry(index, 1, 'x')])
    bench.settle()
    for (const index of [2, 4, 5])
      bench.run(bench.folder.saveSnapshot({ index, term: 1, voters: [self] }, [textRecord('s')], () => {}))
    for (const name of bench.disk.list('metadata')) if (name.endsWith('.snapshot')) bench.disk.lose(`metadata/${name}`)
    expect(bench.refusal()).toMatch(/no snapshot in metadata can be read/)
  })
})
