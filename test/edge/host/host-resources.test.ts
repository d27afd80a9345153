// Tests how the broker reads the size of its volume and the memory limit of its cgroup.

import { expect, test } from 'bun:test'
import { cgroupMemoryLimit } from '../../../src/edge/host/memory-limit.ts'
import { volumeSpaceOf } from '../../../src/edge/host/volume.ts'

test('volume space is computed from the statfs fragment size (frsize) if the block size (bsize) is larger, as on virtiofs', () => {
  const counts = { bavail: 10, blocks: 100 }
  expect(volumeSpaceOf({ ...counts, bsize: 1 << 20, frsize: 4096 })).toEqual({ freeBytes: 40_960, totalBytes: 409_600 })
  expect(volumeSpaceOf({ ...counts, bsize: 512, frsize: 0 })).toEqual({ freeBytes: 5_120, totalBytes: 51_200 })
})

test.each<[string, string, Record<string, string>, number]>([
  ['a cgroup v2 container', '0::/\n', { 'memory.max': '1000\n', 'memory.high': 'max\n' }, 1000],
  ['a systemd unit in a limited slice', '0::/a/b\n', { 'a/b/memory.max': 'max\n', 'a/memory.max': '700\n' }, 700],
  ['a unit with MemoryHigh', '0::/a\n', { 'a/memory.max': '900\n', 'a/memory.high': '800\n' }, 800],
  ['a cgroup v1 container', '5:cpu:/x\n4:memory:/docker/1\n', { 'memory/memory.limit_in_bytes': '600\n' }, 600],
  ['an unlimited cgroup', '0::/a\n', { 'a/memory.max': 'max\n' }, Number.POSITIVE_INFINITY],
  ['a system without cgroups', '', {}, Number.POSITIVE_INFINITY],
])('finds the memory limit of %s', (_, membership, files, expected) => {
  const read = (path: string): string =>
    path === '/proc/self/cgroup' ? membership : (files[path.replace('/sys/fs/cgroup/', '')] ?? '')
  expect(cgroupMemoryLimit(read)).toBe(expected)
})
