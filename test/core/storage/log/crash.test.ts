// Crashes a log at each disk call of a scripted scenario and recovers it with several outcomes: all unsynced writes
// lost, all persisted, only the process killed, and seeded mixtures with torn writes. Each time, the log must recover,
// contain all acknowledged records, accept appends and recover again.
//
// `NARU_CRASH_SEEDS` sets the number of mixtures. If it is above 1, the test crashes at every call instead of a sample.

import { expect, test } from 'bun:test'
import { JournaledDisk } from '../../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock, SimDeadlockError } from '../../../sim/clock.ts'
import { keepAllUnsynced, loseAllUnsynced, randomPowerLossPolicy, SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { everyNth } from '../../../sim/seeds.ts'
import { CrashModel } from './crash-model.ts'
import { openUnjournaledDisk, TEST_LOG_CONFIG, type TestDiskFactory, LogRig } from './log-rig.ts'

const journaledDisk: TestDiskFactory = (disk, events) => {
  const world = { codec: bunCodec, random: new SimRandom(5, 'salts'), events }
  const settings = { filesMin: 1, bytesPerFileMax: 64 * 1024, halfBytes: 16 * 4096 }
  return JournaledDisk.open(disk, world, (path) => path.endsWith('.log'), settings)
}

const SEEDS = Number(process.env.NARU_CRASH_SEEDS ?? 1)

class LogCrashScenario {
  readonly model = new CrashModel()
  readonly random = new SimRandom(7, 'values')
  rig: LogRig
  calls = 0
  #values = 0

  constructor(
    disk: SimDisk,
    readonly dieAt: number,
    port: TestDiskFactory,
  ) {
    this.rig = new LogRig(disk, { ...TEST_LOG_CONFIG, segmentBytes: 3000, retentionBytes: 9000 }, port)
    this.#count(disk)
  }

  #count(disk: SimDisk): void {
    disk.onCall = () => {
      if (++this.calls === this.dieAt) disk.die()
    }
  }

  append(batches: number): void {
    for (let i = 0; i < batches; i++) {
      const values = Array.from({ length: this.random.int(1, 3) }, () => {
        const bytes = this.random.pick([10, 100, 700])
        return `${this.#values++} ${'x'.repeat(bytes)}`
      })
      this.model.append(this.rig, ...values)
    }
  }

  settle(): void {
    this.rig.settle()
  }

  restart(how: (disk: SimDisk) => SimDisk): void {
    const dead = this.rig
    if (dead.disk.isDead) throw new SimDeadlockError('died before its time')
    const disk = how(dead.disk)
    this.#count(disk)
    this.rig = dead.next(disk)
    // Until the new log has opened, the expectations for the previous log still apply.
    this.rig.durableEnd = dead.durableEnd
    this.rig.log = dead.log
    this.rig.open()
    this.model.check(dead, this.rig)
    this.model.adopt(this.rig)
  }

  /** Runs the complete scenario. */
  run(): void {
    const { model } = this
    this.rig.open()
    this.append(3)
    this.settle()
    this.append(8)
    this.rig.clock.pass(0.1)
    this.append(5)
    this.settle()
    this.rig.epoch++
    this.append(4)
    this.settle()
    model.trim(this.rig, this.rig.durableEnd - 12)
    this.append(2)
    model.truncate(this.rig, this.rig.log.endOffset - 7)
    this.rig.epoch++
    this.append(6)
    this.settle()
    this.rig.clock.run(this.rig.log.close())
    this.restart((disk) => disk.kill())
    this.append(12)
    this.settle()
    model.maintain(this.rig)
    this.append(6)
    this.rig.clock.pass(0.05)
    this.restart((disk) => disk.kill())
    this.append(4)
    this.settle()
    this.append(5)
    this.rig.clock.pass(0.1)
    this.restart((disk) => disk.powerLoss(randomPowerLossPolicy(new SimRandom(3, 'loss'))))
    this.append(3)
    this.settle()
    model.truncate(this.rig, model.start)
    this.append(9)
    this.settle()
    model.reset(this.rig, 1000)
    this.rig.epoch += 2
    this.append(3)
    this.settle()
    model.trim(this.rig, this.rig.log.endOffset)
    this.append(4)
    this.settle()
    this.rig.clock.run(this.rig.log.close())
  }

  /** Runs the scenario until the injected crash. Returns false if it finishes without crashing. */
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

function checkRecovery(life: LogCrashScenario, disk: SimDisk): void {
  const found = life.rig.next(disk).open()
  const model = life.model.copyFor(life.rig, found)
  model.append(found, 'first after', 'second after')
  model.append(found, 'third after')
  found.settle()
  const again = found.next(found.disk.powerLoss(loseAllUnsynced)).open()
  model.check(found, again)
}

function crashAtEachCall(port: TestDiskFactory, lies: SimDisk['lies'], seeds: number, stride = 1): void {
  const fresh = () => {
    const disk = new SimDisk(new SimClock())
    disk.lies = lies
    return disk
  }
  const whole = new LogCrashScenario(fresh(), 0, port)
  whole.run()
  for (const dieAt of everyNth(stride, whole.calls)) {
    const life = new LogCrashScenario(fresh(), dieAt, port)
    expect(life.runToDeath()).toBe(true)
    const { disk } = life.rig
    const ways: [string, () => SimDisk][] = [
      ['lost', () => disk.powerLoss(loseAllUnsynced)],
      ['kept', () => disk.powerLoss(keepAllUnsynced)],
      ['killed', () => disk.kill()],
    ]
    for (let seed = 0; seed < seeds; seed++) {
      ways.push([
        `seed ${seed}`,
        () => disk.powerLoss(randomPowerLossPolicy(new SimRandom(seed * 100_003 + dieAt, 'fate'))),
      ])
    }
    for (const [way, make] of ways) {
      try {
        checkRecovery(life, make())
      } catch (error) {
        throw new Error(`died at call ${dieAt} of ${whole.calls}, ${way}: ${String(error)}`, { cause: error })
      }
    }
  }
}

test('after a crash at any disk call, the log contains every acknowledged record and no record that was never appended', () => {
  crashAtEachCall(openUnjournaledDisk, 'none', SEEDS, SEEDS > 1 ? 1 : 4)
})

test('a journaled log keeps all acknowledged records after a crash at any disk call', () => {
  crashAtEachCall(journaledDisk, 'none', SEEDS, SEEDS > 1 ? 1 : 12)
})

test('the log crash test fails if file syncs or directory syncs are no-ops', () => {
  expect(() => crashAtEachCall(openUnjournaledDisk, 'sync', 0)).toThrow()
  expect(() => crashAtEachCall(openUnjournaledDisk, 'sync-folder', 0)).toThrow()
  expect(() => crashAtEachCall(journaledDisk, 'sync', 0)).toThrow()
})
