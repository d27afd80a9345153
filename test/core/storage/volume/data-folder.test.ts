import { expect, test } from 'bun:test'
import { DataFolder, StorageRefusal } from '../../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock, SimDeadlockError } from '../../../sim/clock.ts'
import { keepAllUnsynced, loseAllUnsynced, randomPowerLossPolicy, SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { EventRecorder } from '../log/log-rig.ts'

function open(disk: SimDisk, expected: { clusterId?: string; nodeId?: number } = {}, seed = 1): DataFolder {
  const world = { disk, codec: bunCodec, random: new SimRandom(seed, 'ids'), events: new EventRecorder() }
  return disk.clock.run(DataFolder.open(world, expected, ['lock']))
}

function refusalOf(run: () => unknown): string {
  try {
    run()
  } catch (error) {
    if (error instanceof StorageRefusal) return error.kind
    throw error
  }
  return 'none'
}

test('a data folder creates its identity on first open and keeps it after a power loss', () => {
  const disk = new SimDisk(new SimClock())
  disk.open('lock', 'create')
  const made = open(disk)
  expect(made.isUsed).toBe(false)
  expect(made.identity.nodeId).toBe(1)
  expect(made.identity.directoryId).toMatch(/^[a-z2-7]{20}$/)
  expect(made.identity.clusterId).not.toBe(made.identity.directoryId)
  const again = open(disk.powerLoss(loseAllUnsynced), {}, 2)
  expect(again.isUsed).toBe(false)
  expect(again.identity).toEqual(made.identity)
})

test('opening a data folder fails if it belongs to another cluster or node', () => {
  const disk = new SimDisk(new SimClock())
  open(disk, { clusterId: 'mine', nodeId: 3 })
  expect(refusalOf(() => open(disk, { clusterId: 'mine', nodeId: 3 }))).toBe('none')
  expect(refusalOf(() => open(disk, { clusterId: 'other' }))).toBe('foreign-cluster')
  expect(refusalOf(() => open(disk, { nodeId: 4 }))).toBe('foreign-node')
})

test('a data folder opens if one of its two identity files is corrupt or missing, but a non-empty folder fails to open if both are', () => {
  const disk = new SimDisk(new SimClock())
  const { identity } = open(disk)
  const bytes = disk.contentOf('identity')
  for (const name of ['identity', 'identity.copy']) {
    for (let at = 0; at < bytes.length; at++) {
      const flipped = disk.kill()
      flipped.flip(name, at, at % 8)
      expect(open(flipped, {}, 9).identity).toEqual(identity)
      expect(flipped.contentOf(name)).toEqual(bytes)
    }
    const lost = disk.kill()
    lost.lose(name)
    expect(open(lost, {}, 9).identity).toEqual(identity)
  }
  const bad = disk.kill()
  bad.createFolder('topics')
  bad.flip('identity', 3, 1)
  bad.flip('identity.copy', 3, 1)
  expect(refusalOf(() => open(bad))).toBe('identity-unreadable')
  const none = disk.kill()
  none.createFolder('topics')
  none.lose('identity')
  none.lose('identity.copy')
  expect(refusalOf(() => open(none))).toBe('identity-missing')
})

test('a data folder stays marked as previously used if the broker crashes after updating only one of its two identity files', () => {
  const disk = new SimDisk(new SimClock())
  const folder = open(disk)
  disk.onCall = ({ kind, path }) => {
    if (kind === 'rename' && path === 'identity.new') disk.die()
  }
  expect(() => disk.clock.run(folder.markUsed())).toThrow(SimDeadlockError)
  const next = disk.kill()
  expect(open(next).isUsed).toBe(true)
  next.lose('identity')
  expect(open(next).isUsed).toBe(true)
})

test('opening a data folder fails if its identity has a newer format version', () => {
  const disk = new SimDisk(new SimClock())
  open(disk)
  const line = '{"format":2,"clusterId":"a","nodeId":1,"directoryId":"b"}'
  const sum = bunCodec.crc32(new TextEncoder().encode(line)).toString(16).padStart(8, '0')
  disk.replace('identity', new TextEncoder().encode(`${line}\n${sum}\n`))
  expect(refusalOf(() => open(disk))).toBe('newer-format')
})

test('a data folder can be opened after a crash at any disk call of its first start', () => {
  for (let dieAt = 1; ; dieAt++) {
    const disk = new SimDisk(new SimClock())
    disk.onCall = (_, number) => {
      if (number === dieAt) disk.die()
    }
    let made: DataFolder | null = null
    try {
      made = open(disk)
    } catch (error) {
      if (!(error instanceof SimDeadlockError)) throw error
    }
    for (const outcome of [loseAllUnsynced, keepAllUnsynced, randomPowerLossPolicy(new SimRandom(dieAt, 'fate'))]) {
      const again = open(disk.powerLoss(outcome), {}, 2)
      if (made !== null) expect(again.identity).toEqual(made.identity)
      expect(open(disk.kill(), {}, 3).identity.nodeId).toBe(1)
    }
    if (!disk.isDead || made !== null) break
  }
})
