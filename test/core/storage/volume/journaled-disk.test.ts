import { describe, expect, test } from 'bun:test'
import type { Disk, DiskFile } from '../../../../src/core/foundation/ports/index.ts'
import { JournaledDisk } from '../../../../src/core/storage/volume/journal/journaled-disk.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock, SimDeadlockError } from '../../../sim/clock.ts'
import { keepAllUnsynced, loseAllUnsynced, type DiskCall, randomPowerLossPolicy, SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { sampledCrashPoints } from '../../../sim/seeds.ts'
import { FileHistory } from '../log/file-history.ts'

/** Uses the smallest journal halves, so that even a short script switches between them often. */
const SMALL_JOURNAL_SETTINGS = { filesMin: 2, bytesPerFileMax: 8 * 1024, halfBytes: 16 * 4096 }

interface LoggedEvent {
  kind: string
  fields: Readonly<Record<string, unknown>> | undefined
}

/** Shared random source, so that every start gets a different salt. */
const salts = new SimRandom(1, 'salt')

async function openJournaledDisk(
  disk: Disk,
  told: LoggedEvent[] = [],
  settings = SMALL_JOURNAL_SETTINGS,
): Promise<JournaledDisk> {
  const tell = (kind: string, fields?: Readonly<Record<string, unknown>>) => void told.push({ kind, fields })
  const world = { codec: bunCodec, random: salts, events: { info: tell, warn: tell, error: tell } }
  return JournaledDisk.open(disk, world, (path) => path.endsWith('.log'), settings)
}

function randomBytes(random: SimRandom, length: number): Uint8Array {
  const bytes = new Uint8Array(length)
  for (let i = 0; i < length; i++) bytes[i] = random.int(1, 255)
  return bytes
}

function contentOf(disk: Disk, path: string): Uint8Array {
  const file = disk.open(path, 'read')
  const bytes = new Uint8Array(file.size())
  file.read(bytes, 0)
  file.close()
  return bytes
}

/** Runs random operations on a few files and tracks the states that a crash may leave at any point. */
class RandomFileScript {
  readonly #random: SimRandom
  readonly #open = new Map<string, DiskFile>()
  /**
   * The file versions that may exist at each path after a crash. The last is the current file, unless it was removed.
   */
  readonly #lives = new Map<string, { history: FileHistory; isName: boolean; isGone: boolean }[]>()

  constructor(seed: number) {
    this.#random = new SimRandom(seed, 'script')
  }

  async run(disk: JournaledDisk, steps: number, isOver: () => boolean): Promise<void> {
    disk.createFolder('a')
    await disk.syncFolder('')
    for (let step = 0; step < steps && !isOver(); step++) await this.#step(disk)
  }

  async #step(disk: JournaledDisk): Promise<void> {
    const random = this.#random
    const path = `a/${random.int(0, 5)}.log`
    const dice = random.int(0, 99)
    if (dice < 55) this.#write(disk, path)
    else if (dice < 60) this.#file(disk, path).truncate(this.#cut(path))
    else if (dice < 64) this.#remove(disk, path)
    else if (dice < 68) this.#close(path)
    else if (dice < 72) await this.#syncFolder(disk)
    else await this.#sync(disk)
  }

  #write(disk: JournaledDisk, path: string): void {
    const random = this.#random
    const file = this.#file(disk, path)
    const position = random.chance(0.8) ? file.size() : random.int(0, file.size())
    const bytes = randomBytes(random, random.chance(0.9) ? random.int(1, 600) : random.int(2000, 9000))
    this.#life(path).write(bytes, position)
    file.write(bytes, position)
  }

  #cut(path: string): number {
    const size = this.#random.int(0, this.#life(path).content.length)
    this.#life(path).truncate(size)
    return size
  }

  #remove(disk: JournaledDisk, path: string): void {
    const life = this.#lives.get(path)?.at(-1)
    if (life === undefined || life.isGone) return
    if (this.#random.chance(0.5)) this.#close(path)
    this.#open.delete(path)
    life.isGone = true
    disk.remove(path)
  }

  #close(path: string): void {
    this.#open.get(path)?.close()
    this.#open.delete(path)
  }

  async #syncFolder(disk: JournaledDisk): Promise<void> {
    const before = [...this.#lives].map(([path, lives]) => ({
      path,
      length: lives.length,
      isGone: lives.at(-1)!.isGone,
    }))
    await disk.syncFolder('a')
    for (const { path, length, isGone } of before) {
      const lives = this.#lives.get(path)!
      const now = lives[length - 1]
      lives.splice(0, length - 1)
      if (isGone) lives.shift()
      else now.isName = true
      if (lives.length === 0) this.#lives.delete(path)
    }
  }

  async #sync(disk: JournaledDisk): Promise<void> {
    const paths = [...this.#open.keys()].filter(() => this.#random.chance(0.7))
    const reports = paths.map((path) => this.#life(path).syncing())
    const syncing = disk.sync(paths.map((path) => this.#open.get(path)!))
    syncing.catch(() => {})
    // Write while the sync is in progress. Only the next sync covers this write.
    if (this.#random.chance(0.3)) this.#write(disk, `a/${this.#random.int(0, 5)}.log`)
    await syncing
    for (const report of reports) report()
  }

  #file(disk: JournaledDisk, path: string): DiskFile {
    // Record the file before creating it, because the crash may happen during the call.
    const lives = this.#lives.get(path) ?? []
    if (lives.length === 0 || lives.at(-1)!.isGone)
      lives.push({ history: new FileHistory(), isName: false, isGone: false })
    this.#lives.set(path, lives)
    const open = this.#open.get(path) ?? disk.open(path, 'create')
    this.#open.set(path, open)
    return open
  }

  #life(path: string): FileHistory {
    return this.#lives.get(path)!.at(-1)!.history
  }

  /** Throws unless the files found after a crash are in an allowed state. */
  check(disk: Disk): void {
    for (const path of Array.from({ length: 6 }, (_, i) => `a/${i}.log`)) {
      const lives = this.#lives.get(path) ?? []
      if (!disk.exists(path)) {
        if (lives.length === 1 && lives[0].isName && !lives[0].isGone) throw new Error(`${path} is gone`)
        continue
      }
      // The file was removed and recreated, and neither change is durable, so its content is unspecified.
      if (lives.length > 1 && !lives.at(-1)!.history.isSynced) continue
      const found = contentOf(disk, path)
      const faults = lives.map(({ history }) => history.faultOf(found))
      if (!faults.includes(null)) throw new Error(`${path}: ${faults.join(' | ') || 'had been removed'}`)
    }
  }
}

/** Runs the script and crashes the process at disk call `crashAt`. */
function runScriptUntilCrash(
  seed: number,
  steps: number,
  crashAt: number,
): { script: RandomFileScript; disk: SimDisk } {
  const clock = new SimClock()
  const times = new SimRandom(seed, 'sync times')
  const disk = new SimDisk(clock, { syncMs: () => (times.chance(0.2) ? 5 : 0.1) })
  const script = new RandomFileScript(seed)
  const settings = { ...SMALL_JOURNAL_SETTINGS, filesMin: 1 + (seed % 2) }
  runUntil(disk, crashAt, async () => {
    const journaled = await openJournaledDisk(disk, [], settings)
    await script.run(journaled, steps, () => disk.isDead)
  })
  return { script, disk }
}

/** Runs `program` until disk call `crashAt`. Promises that are pending at the crash never settle. */
function runUntil(disk: SimDisk, crashAt: number, program: () => Promise<void>): void {
  disk.onCall = (_: DiskCall, number: number) => {
    if (number === crashAt) disk.die()
  }
  try {
    disk.clock.run(program())
  } catch (error) {
    if (!(error instanceof SimDeadlockError && disk.isDead)) throw error
  }
}

function countDiskCalls(seed: number, steps: number): number {
  const { disk } = runScriptUntilCrash(seed, steps, Infinity)
  return disk.calls
}

describe('JournaledDisk crash recovery', () => {
  test.each([1, 2, 218, 226])(
    'keeps durable data and exposes no unwritten data after a crash at any disk call (seed %d)',
    (seed) => {
      const steps = 50
      for (const crashAt of sampledCrashPoints(countDiskCalls(seed, steps))) {
        const { script, disk } = runScriptUntilCrash(seed, steps, crashAt)
        const random = new SimRandom(crashAt, 'power')
        for (const outcome of [
          loseAllUnsynced,
          keepAllUnsynced,
          randomPowerLossPolicy(random),
          randomPowerLossPolicy(random),
        ]) {
          const next = disk.powerLoss(outcome)
          const told: LoggedEvent[] = []
          next.clock.run(openJournaledDisk(next, told))
          expect(told.filter(({ kind }) => kind === 'journal-damaged')).toEqual([])
          script.check(next)
        }
      }
    },
  )

  test('recovers correctly after a second crash during journal replay', () => {
    const { script, disk } = runScriptUntilCrash(5, 150, countDiskCalls(5, 150) - 10)
    const random = new SimRandom(5, 'power')
    const first = disk.powerLoss(randomPowerLossPolicy(random))
    const whole = first.kill()
    whole.clock.run(openJournaledDisk(whole))
    expect(whole.calls).toBeGreaterThan(20)
    for (let crashAt = 1; crashAt <= whole.calls; crashAt++) {
      const replaying = first.kill()
      runUntil(replaying, crashAt, async () => {
        await openJournaledDisk(replaying)
      })
      const next = replaying.powerLoss(randomPowerLossPolicy(random))
      next.clock.run(openJournaledDisk(next))
      script.check(next)
    }
  })
})

describe('JournaledDisk', () => {
  function world(): { clock: SimClock; disk: SimDisk; syncs: string[] } {
    const clock = new SimClock()
    const disk = new SimDisk(clock)
    const syncs: string[] = []
    disk.onCall = ({ kind, path }) => {
      if (kind === 'sync') syncs.push(path)
    }
    return { clock, disk, syncs }
  }

  /** Creates and syncs `count` files, then writes 100 unsynced bytes to each. */
  async function manyOn(disk: JournaledDisk, count: number): Promise<DiskFile[]> {
    const files = Array.from({ length: count }, (_, i) => disk.open(`${i}.log`, 'create'))
    await disk.sync(files)
    for (const file of files) file.write(new Uint8Array(100).fill(7), 0)
    return files
  }

  test('makes many small files durable with a single journal sync', () => {
    const { clock, disk, syncs } = world()
    const journaled = clock.run(openJournaledDisk(disk))
    const files = clock.run(manyOn(journaled, 20))
    syncs.length = 0
    clock.run(journaled.sync(files))
    expect(syncs).toEqual(['journal'])
    clock.run(journaled.sync(files))
    expect(syncs).toEqual(['journal'])
  })

  test('bypasses the journal for a single file, large writes and files that are not logs', () => {
    const { clock, disk, syncs } = world()
    const journaled = clock.run(openJournaledDisk(disk))
    const files = clock.run(manyOn(journaled, 3))
    syncs.length = 0
    clock.run(journaled.sync(files.slice(0, 1)))
    expect(syncs).toEqual(['0.log'])
    files[1].write(new Uint8Array(30_000), 0)
    clock.run(journaled.sync(files.slice(1)))
    expect(syncs).toEqual(['0.log', '1.log 2.log'])
    const others = ['a', 'b', 'c'].map((path) => journaled.open(path, 'create'))
    for (const file of others) file.write(new Uint8Array(1), 0)
    clock.run(journaled.sync(others))
    expect(syncs.at(-1)).toBe('a b c')
  })

  test('replays nothing on the next start after a clean close', () => {
    const { clock, disk } = world()
    const journaled = clock.run(openJournaledDisk(disk))
    clock.run(manyOn(journaled, 5).then((files) => journaled.sync(files)))
    clock.run(journaled.close())
    const next = disk.powerLoss(loseAllUnsynced)
    const told: LoggedEvent[] = []
    next.clock.run(openJournaledDisk(next, told))
    expect(told.find(({ kind }) => kind === 'journal-replayed')).toBeUndefined()
    for (let i = 0; i < 5; i++) expect(contentOf(next, `${i}.log`)).toEqual(new Uint8Array(100).fill(7))
  })

  test.each(['close', 'crash'])('keeps no data of the previous run after a %s', (end) => {
    const { clock, disk } = world()
    const settings = { ...SMALL_JOURNAL_SETTINGS, halfBytes: 2 * 1024 * 1024 }
    const journaled = clock.run(openJournaledDisk(disk, [], settings))
    const files = clock.run(manyOn(journaled, 2))
    const secret = Buffer.alloc(8_000, 'secret')
    for (let round = 0; round < 250; round++) {
      for (const file of files) file.write(secret, 0)
      clock.run(journaled.sync(files))
    }
    if (end === 'close') clock.run(journaled.close())
    const next = disk.powerLoss(loseAllUnsynced)
    const hasSecret = (path: string) => Buffer.from(contentOf(next, path)).includes('secret')
    expect(hasSecret('journal')).toBe(true)
    next.clock.run(openJournaledDisk(next, [], settings))
    expect(['journal', '0.log', '1.log'].map(hasSecret)).toEqual([false, true, true])
  })

  test('the write-ahead journal fails all later syncs after a foreground or background sync fails', () => {
    for (let failing = 1; failing <= 6; failing++) {
      const { clock, disk } = world()
      const journaled = clock.run(openJournaledDisk(disk))
      const files = clock.run(manyOn(journaled, 10))
      disk.syncsUntilFailure = failing
      let failures = 0
      for (let round = 0; round < 100; round++) {
        for (const file of files) file.write(new Uint8Array(900).fill(round), file.size())
        try {
          clock.run(journaled.sync(files))
          expect(failures).toBe(0)
        } catch (error) {
          expect(error).toMatchObject({ code: 'io' })
          failures++
        }
      }
      expect(failures).toBeGreaterThan(80)
    }
  })

  /**
   * Writes and syncs many files repeatedly, so that one journal half fills while the files of the other are still being
   * synced.
   */
  async function rounds(disk: JournaledDisk, files: readonly DiskFile[], count: number): Promise<void> {
    for (let round = 0; round < count; round++) {
      for (const file of files) file.write(new Uint8Array(100).fill(round + 1), file.size())
      await disk.sync(files)
    }
  }

  test('the write-ahead journal does not overwrite old entries until the files that they describe are synced', () => {
    for (let count = 8; count < 40; count += 3) {
      const { clock, disk } = world()
      const journaled = clock.run(openJournaledDisk(disk))
      const files = clock.run(manyOn(journaled, 30))
      clock.run(rounds(journaled, files, count))
      const next = disk.powerLoss(loseAllUnsynced)
      next.clock.run(openJournaledDisk(next))
      for (let i = 0; i < 30; i++) {
        const content = contentOf(next, `${i}.log`)
        expect(content.length).toBe(100 * (count + 1))
        for (let round = 0; round <= count; round++) expect(content[100 * round]).toBe(round === 0 ? 7 : round)
      }
    }
  })

  test('after a power loss during the removal of a journaled file, the file is either intact or gone', () => {
    const ends = new Set<number>()
    for (let dieAt = 1, isOver = false; !isOver; dieAt++) {
      const { clock, disk } = world()
      const journaled = clock.run(openJournaledDisk(disk))
      clock.run(rounds(journaled, clock.run(manyOn(journaled, 30)), 2))
      let calls = 0
      disk.onCall = () => {
        if (++calls === dieAt) disk.die()
      }
      journaled.remove('0.log')
      clock.pass(10)
      isOver = !disk.isDead
      const next = disk.powerLoss(loseAllUnsynced)
      next.clock.run(openJournaledDisk(next))
      ends.add(next.exists('0.log') ? contentOf(next, '0.log').length : -1)
    }
    expect([...ends]).toEqual([300, -1])
  })

  test('recovery logs journal-damaged if a synced entry of the write-ahead journal is corrupt', () => {
    const { clock, disk } = world()
    const journaled = clock.run(openJournaledDisk(disk))
    const files = clock.run(manyOn(journaled, 4))
    for (let round = 0; round < 4; round++) {
      for (const file of files) file.write(new Uint8Array(10).fill(round), file.size())
      clock.run(journaled.sync(files))
    }
    disk.flip('journal', 8192 + 4096 + 100, 3)
    const told: LoggedEvent[] = []
    const next = disk.powerLoss(loseAllUnsynced)
    next.clock.run(openJournaledDisk(next, told))
    const fields = { missingEntries: 1, readableEntries: 3, files: '0.log 1.log 2.log 3.log' }
    expect(told).toContainEqual({ kind: 'journal-damaged', fields })
  })

  test('journal replay ignores client data that looks like a journal entry', () => {
    const { clock, disk } = world()
    const journaled = clock.run(openJournaledDisk(disk))
    const files = clock.run(manyOn(journaled, 2))
    clock.run(journaled.sync(files))
    // Use a copy of a real journal entry as the payload, to imitate an entry on a block boundary after a torn one.
    const forged = disk.contentOf('journal').slice(8192, 8192 + 4096)
    forged[20] = 200
    files[0].write(forged, 100)
    files[1].write(new Uint8Array(10), 100)
    clock.run(journaled.sync(files))
    const told: LoggedEvent[] = []
    const next = disk.powerLoss(loseAllUnsynced)
    next.clock.run(openJournaledDisk(next, told))
    expect(told.map(({ kind }) => kind)).toEqual(['journal-replayed'])
  })

  test('disables the journal and logs an event if the volume is too small', () => {
    const { clock, disk, syncs } = world()
    disk.totalBytes = 1024 * 1024
    const told: LoggedEvent[] = []
    const journaled = clock.run(openJournaledDisk(disk, told))
    expect(told.map(({ kind }) => kind)).toEqual(['journal-off'])
    clock.run(manyOn(journaled, 3).then((files) => journaled.sync(files)))
    expect(syncs.at(-1)).toBe('0.log 1.log 2.log')
  })

  test('does not replay an old journal after a run with the journal disabled', () => {
    const { clock, disk } = world()
    const journaled = clock.run(openJournaledDisk(disk))
    const files = clock.run(manyOn(journaled, 2))
    for (const fill of [1, 2]) {
      for (const file of files) file.write(new Uint8Array(50).fill(fill), 0)
      clock.run(journaled.sync(files))
    }
    const small = disk.powerLoss(loseAllUnsynced)
    small.totalBytes = 1024 * 1024
    const told: LoggedEvent[] = []
    const without = small.clock.run(openJournaledDisk(small, told))
    expect(told.map(({ kind }) => kind)).toEqual(['journal-replayed', 'journal-off'])
    const file = without.open('0.log', 'write')
    file.write(new Uint8Array(90).fill(3), 0)
    small.clock.run(without.sync([file]))
    const next = small.powerLoss(loseAllUnsynced)
    next.clock.run(openJournaledDisk(next))
    expect(contentOf(next, '0.log').slice(0, 90)).toEqual(new Uint8Array(90).fill(3))
    expect(contentOf(next, '1.log').slice(0, 50)).toEqual(new Uint8Array(50).fill(2))
  })

  test('the write-ahead journal reuses its existing space and loses no data if the disk is too full for it to grow', () => {
    const { clock, disk } = world()
    const journaled = clock.run(openJournaledDisk(disk, [], { ...SMALL_JOURNAL_SETTINGS, halfBytes: 8 * 1024 * 1024 }))
    const files = clock.run(manyOn(journaled, 4))
    const size = disk.contentOf('journal').length
    disk.totalBytes = size + 4 * 100
    for (let round = 0; round < 600; round++) {
      for (const file of files) file.write(new Uint8Array(100).fill(round), 0)
      clock.run(journaled.sync(files))
    }
    // A failed attempt to grow the journal may have used the remaining space.
    expect(disk.contentOf('journal').length - size).toBeLessThanOrEqual(4 * 100)
    const next = disk.powerLoss(loseAllUnsynced)
    next.clock.run(openJournaledDisk(next))
    for (let i = 0; i < 4; i++) expect(contentOf(next, `${i}.log`)).toEqual(new Uint8Array(100).fill(599))
  })

  test('rejects a rename from or to a file that has entries in the journal', () => {
    const { clock, disk } = world()
    const journaled = clock.run(openJournaledDisk(disk))
    journaled.open('free', 'create').close()
    journaled.rename('free', 'moved')
    expect(journaled.exists('moved')).toBe(true)
    clock.run(manyOn(journaled, 3).then((files) => journaled.sync(files)))
    expect(() => journaled.rename('1.log', '9.log')).toThrow('the journal holds')
    expect(() => journaled.rename('moved', '1.log')).toThrow('the journal holds')
  })

  test('throws if a closed file is used', () => {
    const { clock, disk } = world()
    const file = clock.run(openJournaledDisk(disk)).open('1.log', 'create')
    file.close()
    file.close()
    expect(() => file.write(new Uint8Array(1), 0)).toThrow('closed')
    expect(() => file.size()).toThrow('closed')
  })
})
