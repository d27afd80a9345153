// Flips one bit in any of a log's files and then recovers from a crash. Reads must never return a wrong value, a
// missing acknowledged record must be reported as corruption, and no acknowledged offset may be reassigned.
//
// There are two limits. A flipped bit in the newest journal entry looks like an unfinished write. Corrupt data that was
// synced after the last durable recovery checkpoint can be distinguished from a torn tail only if the journal still
// contains it.

import { describe, expect, test } from 'bun:test'
import type { Codec } from '../../../../src/core/foundation/ports/index.ts'
import { JournaledDisk } from '../../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { loseAllUnsynced, SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { TEST_LOG_CONFIG, type TestDiskFactory, TEST_LOG_FOLDER, LogRig } from './log-rig.ts'
import { TEST_TIMEOUT_MS } from '../../../support/test-timeout.ts'

const ROUNDS = 14
const FLIPS = Number(process.env.NARU_FLIPS ?? 80)
const salts = new SimRandom(5, 'salts')

function journaled(codec: Codec): TestDiskFactory {
  return (disk, events) => {
    const settings = { filesMin: 1, bytesPerFileMax: 64 * 1024, halfBytes: 16 * 4096 }
    return JournaledDisk.open(disk, { codec, random: salts, events }, (path) => path.endsWith('.log'), settings)
  }
}

/** Simulates a previous process that exited after opening the disk but before opening any log. */
const diskOpenedTwice: TestDiskFactory = async (sim, events) => {
  await journaled(bunCodec)(sim, events)
  return journaled(bunCodec)(sim, events)
}

/** Injected bug: ignores the journal's report of lost entries. */
const diskIgnoringGaps: TestDiskFactory = async (sim, events) => {
  const disk = await journaled(bunCodec)(sim, events)
  disk.remove(`${TEST_LOG_FOLDER}/lost`)
  return disk
}

/** Injected bug: applies journal entries without verifying their checksums. */
const diskWithoutChecksums = journaled({ ...bunCodec, crc32: () => 0 })

const lengths = new SimRandom(9, 'lengths')
const values = Array.from({ length: 2 * ROUNDS }, (_, i) => `${i} ${'v'.repeat(lengths.pick([5, 60, 700]))}`)

/**
 * Builds a log in two process runs. The first run's records are only in the segment files; the second run's are also in
 * the journal.
 */
function buildLogInTwoRuns(port: TestDiskFactory): LogRig {
  const first = new LogRig(new SimDisk(new SimClock()), { ...TEST_LOG_CONFIG, segmentBytes: 3000 }, port).open()
  appendEach(first, 0)
  const second = first.next(first.disk.kill()).open()
  appendEach(second, ROUNDS)
  expect(second.durableEnd).toBe(2 * ROUNDS)
  return second
}

function appendEach(rig: LogRig, from: number): void {
  for (let i = from; i < from + ROUNDS; i++) {
    rig.append(values[i])
    rig.settle()
  }
}

/** Checks the recovered log. Records at or above offset `kept` may be missing without a corruption report. */
function checkRecoveredLog(found: LogRig, kept: number): void {
  const { values: read, gaps } = found.readAll()
  for (const [offset, value] of read)
    if (value !== values[offset]) throw new Error(`offset ${offset} reads ${value}, not ${values[offset]}`)
  for (let offset = found.log.startOffset; offset < kept; offset++) {
    const isKnownDamage = found.log.damage !== null && found.log.damage.offset <= offset
    if (!read.has(offset) && !isKnownDamage && !gaps.some(([from, to]) => offset >= from && offset < to))
      throw new Error(`offset ${offset} is gone, and nothing is said`)
  }
  if (found.log.damage === null && found.log.endOffset < kept)
    throw new Error(`offset ${found.log.endOffset} would be given again`)
}

function flipEverywhere(port: TestDiskFactory, kind: string, outcome: 'killed' | 'power-lost', seed: number): void {
  const random = new SimRandom(seed, kind)
  const kept = kind === 'journal' ? 2 * ROUNDS - 1 : kind === '.log' && outcome === 'power-lost' ? ROUNDS : 2 * ROUNDS
  for (let flip = 0; flip < FLIPS; flip++) {
    const { disk, next } = getPreparedLog(port)
    const paths = disk.paths().filter((path) => path.endsWith(kind))
    if (paths.length === 0) throw new Error(`no ${kind}`)
    const after = outcome === 'killed' ? disk.kill() : disk.powerLoss(loseAllUnsynced)
    const path = random.pick(paths.filter((one) => after.paths().includes(one)))
    const content = after.contentOf(path)
    const at = kind === 'journal' ? random.pick(findNonZeroPositions(content)) : random.int(0, content.length - 1)
    if (content.length === 0) continue
    const bit = random.int(0, 7)
    after.flip(path, at, bit)
    try {
      checkRecoveredLog(next(after).open(), kept)
    } catch (error) {
      throw new Error(`${path}, byte ${at}, bit ${bit}: ${String(error)}`, { cause: error })
    }
  }
}

const preparedLogs = new Map<TestDiskFactory, LogRig>()

/** Returns the prepared log for `port`. It is built once, and each test works on a copy of its disk. */
function getPreparedLog(port: TestDiskFactory): { disk: SimDisk; next: (disk: SimDisk) => LogRig } {
  const rig = preparedLogs.get(port) ?? buildLogInTwoRuns(port)
  preparedLogs.set(port, rig)
  return { disk: rig.disk, next: (disk) => rig.next(disk) }
}

function findNonZeroPositions(content: Uint8Array): number[] {
  const places: number[] = []
  for (let at = 0; at < content.length; at++) if (content[at] !== 0) places.push(at)
  return places
}

describe('log recovery after a flipped bit', () => {
  for (const kind of ['.log', '.index', 'durable', 'epochs', 'journal'])
    for (const outcome of ['killed', 'power-lost'] as const)
      test(
        `log recovery returns no wrong value and reports any lost records after a bit flip (location: ${kind}, shutdown: ${outcome})`,
        () => flipEverywhere(journaled(bunCodec), kind, outcome, 1),
        TEST_TIMEOUT_MS,
      )
})

test('if a bit flip in the write-ahead journal loses records, the loss is reported even if the first restart exits before opening the log', () => {
  flipEverywhere(diskOpenedTwice, 'journal', 'power-lost', 1)
})

describe('the flipped-bit test detects injected bugs', () => {
  test('the bit-flip test catches an injected bug in which recovery ignores a gap in the write-ahead journal', () => {
    expect(() => flipEverywhere(diskIgnoringGaps, 'journal', 'power-lost', 2)).toThrow()
  })

  test('the bit-flip test catches an injected bug in which journal entries are replayed without verifying their checksums', () => {
    expect(() => flipEverywhere(diskWithoutChecksums, 'journal', 'power-lost', 3)).toThrow()
  })
})
