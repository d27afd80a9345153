// Finds the memory that this process may use, from the host's memory and the limits of its Linux control group.

import { readFileSync } from 'node:fs'
import { totalmem } from 'node:os'
import { posix } from 'node:path'

export interface MemoryLimit {
  readonly bytes: number
  readonly source: 'host' | 'cgroup' | '--memory-bytes'
}

/** Returns the lowest of the host's memory, the cgroup limit and `statedBytes`, which is 0 if no limit is stated. */
export function findMemoryLimit(statedBytes: number, read = readTextOrEmpty): MemoryLimit {
  const limits: MemoryLimit[] = [
    { bytes: statedBytes || Infinity, source: '--memory-bytes' },
    { bytes: totalmem(), source: 'host' },
    { bytes: cgroupMemoryLimit(read), source: 'cgroup' },
  ]
  return limits.reduce((lowest, limit) => (limit.bytes < lowest.bytes ? limit : lowest))
}

/** Returns the resident memory of this process, or null if no descriptor is free to read it. */
export function residentBytes(): number | null {
  try {
    return process.memoryUsage.rss()
  } catch {
    return null
  }
}

/**
 * Returns the lowest memory limit of this process's cgroup and its ancestors, or Infinity if there is none. Supports
 * cgroup v1 and v2. `read` returns the contents of a file, or an empty string if the file cannot be read.
 */
export function cgroupMemoryLimit(read: (path: string) => string): number {
  let lowest = Number.POSITIVE_INFINITY
  for (const [, controllers, group] of read('/proc/self/cgroup').matchAll(/^\d+:([^:\n]*):(\/.*)$/gm)) {
    const isV2 = controllers === ''
    if (!isV2 && !controllers.split(',').includes('memory')) continue
    const mount = isV2 ? '/sys/fs/cgroup' : '/sys/fs/cgroup/memory'
    // `memory.high` counts as a limit, because the kernel heavily throttles a process that exceeds it.
    const files = isV2 ? ['memory.max', 'memory.high'] : ['memory.limit_in_bytes']
    // A container may have its own group mounted as the root, in which case only the last iteration finds a file.
    for (let path = posix.normalize(group); ; path = posix.dirname(path)) {
      for (const file of files) lowest = Math.min(lowest, Number(read(posix.join(mount, path, file))) || lowest)
      // Under v1, this includes the ancestors that a container cannot see, such as the group of an ECS task.
      const inherited = /^hierarchical_memory_limit (\d+)$/m.exec(
        isV2 ? '' : read(posix.join(mount, path, 'memory.stat')),
      )
      lowest = Math.min(lowest, Number(inherited?.[1]) || lowest)
      if (path === '/') break
    }
  }
  return lowest
}

export function readTextOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}
