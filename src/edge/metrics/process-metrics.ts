// Registers process metrics from the operating system and the runtime. Values are read during a scrape, so each must be
// cheap to read. Open file descriptors are counted from the size of /proc/self/fd (Linux 6.2 and later), because
// listing 15,000 of them would block the event loop. Metrics that need /proc have no samples on systems without it.

import { numberOfDFGCompiles } from 'bun:jsc'
import { readFileSync, statSync } from 'node:fs'
import type { MetricsRegistry } from './registry.ts'

/** The value that `numberOfDFGCompiles` returns if the JIT compiler is disabled. */
const JIT_DISABLED_RESULT = 1_000_000
const PAGE_BYTES = 4096

export function registerProcessMetrics(registry: MetricsRegistry): void {
  const startedAtS = Date.now() / 1000 - process.uptime()
  // `numberOfDFGCompiles` works only for a function that has run recently, so call the function first.
  cpuSeconds()
  const isJitOn = numberOfDFGCompiles(cpuSeconds) === JIT_DISABLED_RESULT ? 0 : 1
  registry.total('process_cpu_seconds_total', cpuSeconds)
  registry.gauge('process_resident_memory_bytes', () => memoryBytes('rss'))
  registry.gauge('process_virtual_memory_bytes', virtualBytes)
  registry.gauge('process_open_fds', openDescriptors)
  registry.gauge('process_max_fds', descriptorLimit)
  registry.gauge('process_start_time_seconds', () => startedAtS)
  registry.gauge('naru_memory_bytes', () => memoryBytes('heapUsed'), { kind: 'heap' })
  registry.gauge('naru_memory_bytes', () => memoryBytes('arrayBuffers'), { kind: 'array_buffers' })
  registry.gauge('naru_memory_bytes', () => memoryBytes('external'), { kind: 'external' })
  registry.gauge('naru_jit_enabled', () => isJitOn)
}

/** Returns the sum of user and system CPU time, as the standard Prometheus metric requires. */
function cpuSeconds(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1e6
}

/** Returns one memory statistic. Returns NaN if the runtime cannot read it because no file descriptor is free. */
function memoryBytes(kind: keyof NodeJS.MemoryUsage): number {
  try {
    return kind === 'rss' ? process.memoryUsage.rss() : process.memoryUsage()[kind]
  } catch {
    return Number.NaN
  }
}

/** Returns the virtual memory size, or NaN if /proc is not available. */
function virtualBytes(): number {
  return Number(readProcFile('/proc/self/statm').split(' ')[0] || Number.NaN) * PAGE_BYTES
}

/** Returns the number of open file descriptors, or NaN on older kernels and other operating systems. */
function openDescriptors(): number {
  try {
    return statSync('/proc/self/fd').size || Number.NaN
  } catch {
    return Number.NaN
  }
}

function descriptorLimit(): number {
  return Number(/^Max open files\s+(\d+)/m.exec(readProcFile('/proc/self/limits'))?.[1] ?? Number.NaN)
}

function readProcFile(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}
