import { expect, test } from 'bun:test'
import { DISK_SPACE_DEFAULTS, DiskSpaceMonitor } from '../../../../src/core/storage/volume/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimDisk } from '../../../sim/disk.ts'
import { EventRecorder } from '../log/log-rig.ts'

const GIB = 1024 ** 3

class FakeVolume extends SimDisk {
  free = 0

  override space(): { freeBytes: number; totalBytes: number } {
    return { freeBytes: this.free, totalBytes: this.totalBytes }
  }
}

function createFakeVolume(totalBytes: number, floorBytes = 0) {
  const disk = new FakeVolume(new SimClock(), { totalBytes })
  const events = new EventRecorder()
  const space = new DiskSpaceMonitor(disk, events, { ...DISK_SPACE_DEFAULTS, floorBytes })
  const at = (freeBytes: number) => {
    disk.free = freeBytes
    space.refresh()
    return space.level
  }
  return { space, at, events, disk }
}

test('the disk space status gets worse at each free-space threshold, and recovers only when free space is well above that threshold', () => {
  const { space, at, events } = createFakeVolume(100 * GIB)
  expect(at(50 * GIB)).toBe('ok')
  expect(at(1.9 * GIB)).toBe('soft')
  expect(space.isLow).toBe(false)
  expect(at(0.9 * GIB)).toBe('hard')
  expect(space.isLow).toBe(true)
  expect(space.freeBytesMin).toBe(GIB)
  expect(at(0.2 * GIB)).toBe('critical')
  expect(at(0.3 * GIB)).toBe('critical')
  expect(at(0.6 * GIB)).toBe('hard')
  expect(at(1.5 * GIB)).toBe('hard')
  expect(at(2.1 * GIB)).toBe('soft')
  expect(at(3.9 * GIB)).toBe('soft')
  expect(at(4.1 * GIB)).toBe('ok')
  expect(events.of('disk-space').length).toBe(5)
  expect(events.of('disk-space-back').length).toBe(1)
})

test('on a small volume, the disk space thresholds are percentages of the volume size', () => {
  const { at, space } = createFakeVolume(100 * 1024 * 1024)
  expect(at(11 * 1024 * 1024)).toBe('ok')
  expect(at(6 * 1024 * 1024)).toBe('soft')
  expect(at(4 * 1024 * 1024)).toBe('hard')
  expect(space.freeBytesMin).toBe(5 * 1024 * 1024)
})

test('the configured floorBytes raises the low-disk-space thresholds on a large volume but not on a small one', () => {
  expect(createFakeVolume(1000 * GIB, 3 * GIB).at(2.9 * GIB)).toBe('critical')
  expect(createFakeVolume(GIB, 3 * GIB).at(0.06 * GIB)).toBe('soft')
})

test('an out-of-space error marks disk space as low until a refresh finds free space', () => {
  const { space, at } = createFakeVolume(100 * GIB)
  at(50 * GIB)
  space.noteNoSpace()
  expect(space.isLow).toBe(true)
  expect(at(50 * GIB)).toBe('ok')
})

test('written bytes count against free space before the next refresh', () => {
  const { space, at, disk } = createFakeVolume(100 * GIB)
  at(20 * GIB)
  disk.free = 0.5 * GIB
  space.noteWritten(18 * GIB)
  expect(space.isLow).toBe(false)
  space.noteWritten(1.5 * GIB)
  expect(space.isLow).toBe(true)
  expect(space.freeBytes).toBe(0.5 * GIB)
})

test('reported free space never becomes negative', () => {
  const { space, at } = createFakeVolume(100 * GIB)
  at(0)
  space.noteWritten(587)
  expect(space.freeBytes).toBe(0)
})
