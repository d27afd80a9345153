import { expect, test } from 'bun:test'
import { totalmem } from 'node:os'
import { resolveConfig } from '../../../src/edge/config.ts'
import { findMemoryLimit } from '../../../src/edge/host/index.ts'
import { createMemoryWarning, MetricsRegistry, registerMemoryMetrics } from '../../../src/edge/metrics/index.ts'

test('the memory limit is the lowest of the host, a hidden ancestor cgroup and the setting', () => {
  const files = {
    '/proc/self/cgroup': '4:memory:/ecs/task/container\n',
    '/sys/fs/cgroup/memory/memory.limit_in_bytes': '9223372036854771712\n',
    '/sys/fs/cgroup/memory/memory.stat': 'cache 1\nhierarchical_memory_limit 1000\n',
  }
  expect([0, 2_000, 1_000].map((stated) => findMemoryLimit(stated, (path) => files[path] ?? ''))).toEqual(
    ['cgroup', 'cgroup', '--memory-bytes'].map((source) => ({ bytes: 1_000, source })),
  )
  expect(findMemoryLimit(0, () => '')).toEqual({ bytes: totalmem(), source: 'host' })
})

test('--memory-bytes refuses a value in which no broker fits', () => {
  const kinds = [0, 512, 256 << 20].map((memoryBytes) => resolveConfig({ memoryBytes }, {}, {}).kind)
  expect(kinds).toEqual(['config', 'invalid', 'config'])
})

function createRegistry(): MetricsRegistry {
  const registry = new MetricsRegistry()
  registry.gauge('naru_key_index_bytes', () => 7)
  registry.gauge('naru_skip_index_bytes', () => 1)
  for (const pool of ['a', 'b']) registry.gauge('naru_budget_used_bytes', () => 2, { pool })
  const schedules = { count: 1_000, machines: [{ topics: [{ ids: { size: 10 } }] }] }
  registerMemoryMetrics(
    registry,
    { idempotencyRanges: 2, schedules, queues: { stateBytes: 3 }, localPartitions: () => [{}] },
    100,
  )
  return registry
}

test('each kind of state has an estimate', () => {
  expect(createRegistry().valuesOf('naru_memory_limit_bytes')).toEqual([[{}, 100]])
  const uses = createRegistry().valuesOf('naru_memory_use_bytes')
  expect(uses.map(([, bytes]) => bytes)).toEqual([7, 160, 26_000, 3, 16_000, 5])
})

test('the warning names the largest use, and is repeated only after growth or an hour', () => {
  const warnings = []
  let resident = 0
  const check = createMemoryWarning(
    createRegistry(),
    { warn: (_, fields) => warnings.push(fields) },
    100,
    () => resident,
  )
  for (const [atMs, bytes] of [
    [0, 79],
    [999, 99],
    [1_000, 80],
    [2_000, 84],
    [3_000, 85],
    [3_602_000, 82],
    [3_603_000, 81],
  ]) {
    resident = bytes
    check(atMs)
  }
  expect(warnings).toMatchObject(
    [80, 85, 81].map((residentBytes) => ({ residentBytes, largestUse: 'delayed-records' })),
  )
})
