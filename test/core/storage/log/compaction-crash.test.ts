// Crashes a log at each disk call of a script of compactions, appends, trims and restarts, and recovers it with several
// outcomes for unsynced writes. After each recovery, a reader from the start must see the latest value and every
// deletion of each key, and only records that were appended. Records above the compacted range must be intact, and the
// next compaction must succeed.
//
// `NARU_CRASH_SEEDS` sets the number of random mixtures of lost, persisted and torn writes. If it is above 1, the test
// crashes at every call; otherwise it crashes at a sample of calls.

import { expect, test } from 'bun:test'
import { JournaledDisk } from '../../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock, SimDeadlockError } from '../../../sim/clock.ts'
import { keepAllUnsynced, loseAllUnsynced, randomPowerLossPolicy, SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { everyNth } from '../../../sim/seeds.ts'
import { KeyedLogModel, readKeyedBatches, collectLatestValues } from './keyed-log-model.ts'
import { openUnjournaledDisk, TEST_LOG_CONFIG, type TestDiskFactory, TEST_LOG_FOLDER, LogRig } from './log-rig.ts'

const SEEDS = Number(process.env.NARU_CRASH_SEEDS ?? 1)
const HOUR_MS = 3_600_000
const EXPECTED_FILE_NAMES = /^(\d{20}\.(log|index)|durable|epochs|compacted|cut)$/

const journaledDisk: TestDiskFactory = (disk, events) => {
  const world = { codec: bunCodec, random: new SimRandom(5, 'salts'), events }
  const settings = { filesMin: 1, bytesPerFileMax: 64 * 1024, halfBytes: 16 * 4096 }
  return JournaledDisk.open(disk, world, (path) => path.endsWith('.log'), settings)
}

class CompactionCrashScenario {
  readonly twin = new KeyedLogModel()
  readonly #random = new SimRandom(11, 'records')
  rig: LogRig
  calls = 0
  /** Target offset of the latest trim, which a crash may have interrupted. */
  startMax = 0
  #serial = 0

  constructor(
    disk: SimDisk,
    readonly dieAt: number,
    port: TestDiskFactory,
  ) {
    const config = { ...TEST_LOG_CONFIG, segmentBytes: 700, cleanup: 'compact', deleteRetentionMs: HOUR_MS } as const
    this.rig = new LogRig(disk, config, port)
    this.#count(disk)
  }

  #count(disk: SimDisk): void {
    disk.onCall = () => {
      if (++this.calls === this.dieAt) disk.die()
    }
  }

  append(count: number): void {
    for (let i = 0; i < count; i++) {
      const serial = this.#serial++
      const records = Array.from({ length: this.#random.int(1, 3) }, (_, at) => {
        const key = `k${this.#random.int(1, 6)}`
        return { key, value: this.#random.chance(0.2) ? null : `${serial}.${at} ${'x'.repeat(60)}` }
      })
      this.twin.append(this.rig, { records, ...(serial % 5 === 0 ? { producer: { id: 3, sequence: serial } } : null) })
    }
    this.rig.settle()
    this.#alive()
  }

  compact(): void {
    const { log } = this.rig
    const end = this.rig.clock.run(log.compactor.run({ upTo: this.rig.durableEnd, identityMs: HOUR_MS, slotsMax: 64 }))
    this.#alive()
    expect(end).toBe('done')
  }

  trim(offset: number): void {
    this.startMax = offset
    this.rig.clock.run(this.rig.log.trim(offset))
    this.#alive()
    this.twin.start = offset
  }

  restart(): void {
    this.rig.clock.run(this.rig.log.close())
    this.#alive()
    const { durableEnd } = this.rig
    const disk = this.rig.disk.kill()
    this.#count(disk)
    const before = this.rig
    this.rig = before.next(disk)
    this.rig.durableEnd = durableEnd
    this.rig.open()
    this.#alive()
  }

  #alive(): void {
    if (this.rig.disk.isDead) throw new SimDeadlockError('died in the last call')
  }

  run(): void {
    this.rig.open()
    this.append(14)
    this.compact()
    this.append(12)
    this.rig.epoch++
    this.append(3)
    this.compact()
    this.trim(20)
    this.append(8)
    this.restart()
    this.append(6)
    this.rig.clock.pass(2 * HOUR_MS)
    this.append(6)
    this.compact()
    this.rig.clock.run(this.rig.log.maintain())
    this.append(5)
    this.compact()
    this.restart()
    this.compact()
  }

  runToDeath(): boolean {
    try {
      this.run()
      return this.rig.disk.isDead
    } catch (error) {
      if (this.rig.disk.isDead && error instanceof SimDeadlockError) return true
      throw error
    }
  }
}

function checkRecoveredLog(
  life: CompactionCrashScenario,
  twin: KeyedLogModel,
  durableEnd: number,
  found: LogRig,
): void {
  const { log } = found
  expect(log.damage).toBeNull()
  expect(log.endOffset).toBeGreaterThanOrEqual(durableEnd)
  expect(log.startOffset === twin.start || log.startOffset === life.startMax).toBe(true)
  twin.cut(log.endOffset)
  const batches = readKeyedBatches(found)
  const records = batches.flatMap((batch) => batch.records).filter(({ offset }) => offset >= log.startOffset)
  expect(collectLatestValues(records)).toEqual(twin.view(log.startOffset))
  const appended = new Map([...twin.records()].map((record) => [record.offset, record]))
  for (const record of records) expect(record).toEqual(appended.get(record.offset)!)
  twin.checkShape(found, batches, log.appendedAtMax - HOUR_MS)
}

function checkRecovery(life: CompactionCrashScenario, disk: SimDisk): void {
  const twin = life.twin.copy()
  const found = life.rig.next(disk).open()
  checkRecoveredLog(life, twin, life.rig.durableEnd, found)
  expect(found.disk.list(TEST_LOG_FOLDER).filter((name) => !EXPECTED_FILE_NAMES.test(name))).toEqual([])
  for (let i = 0; i < 12; i++) twin.append(found, { records: [{ key: `k${i % 3}`, value: `after ${i}` }] })
  found.settle()
  const end = found.clock.run(found.log.compactor.run({ upTo: found.durableEnd, identityMs: HOUR_MS }))
  expect(end === 'done' || end === null).toBe(true)
  const again = found.next(found.disk.powerLoss(loseAllUnsynced)).open()
  checkRecoveredLog(life, twin, found.durableEnd, again)
}

function crashAtEachCall(port: TestDiskFactory, lies: SimDisk['lies'], seeds: number, stride = 1): void {
  const fresh = () => {
    const disk = new SimDisk(new SimClock())
    disk.lies = lies
    return disk
  }
  const whole = new CompactionCrashScenario(fresh(), 0, port)
  whole.run()
  for (const dieAt of everyNth(stride, whole.calls)) {
    const ways: [string, (disk: SimDisk) => SimDisk][] = [
      ['lost', (disk) => disk.powerLoss(loseAllUnsynced)],
      ['kept', (disk) => disk.powerLoss(keepAllUnsynced)],
      ['killed', (disk) => disk.kill()],
    ]
    for (let seed = 0; seed < seeds; seed++) {
      ways.push([
        `seed ${seed}`,
        (disk) => disk.powerLoss(randomPowerLossPolicy(new SimRandom(seed * 100_003 + dieAt, 'fate'))),
      ])
    }
    const life = new CompactionCrashScenario(fresh(), dieAt, port)
    expect(life.runToDeath()).toBe(true)
    for (const [way, make] of ways) {
      try {
        checkRecovery(life, make(life.rig.disk))
      } catch (error) {
        throw new Error(`died at call ${dieAt} of ${whole.calls}, ${way}: ${String(error)}`, { cause: error })
      }
    }
  }
}

test('a compacted log keeps the latest value of each key after a crash at any disk call', () => {
  crashAtEachCall(openUnjournaledDisk, 'none', SEEDS, SEEDS > 1 ? 1 : 23)
})

test('journal replay after a crash does not restore segments that compaction replaced', () => {
  crashAtEachCall(journaledDisk, 'none', SEEDS, SEEDS > 1 ? 1 : 53)
})

test('the compaction crash test fails if file syncs or directory syncs are no-ops', () => {
  expect(() => crashAtEachCall(openUnjournaledDisk, 'sync', 0)).toThrow()
  expect(() => crashAtEachCall(openUnjournaledDisk, 'sync-folder', 0)).toThrow()
})
