// Renders the table of memory budgets for the reference.

import { MEMORY_BUDGETS, type MemoryBudgets, memoryBudgetsFor } from '../../../src/core/foundation/base/index.ts'
import { SETTINGS } from '../../../src/edge/config.ts'
import { markdownTable } from './markdown.ts'

const MIB = 1024 * 1024
const MEMORY_LIMITS = { '512 MiB': 512 * MIB, '1 GiB': 1024 * MIB, '2 GiB': 2048 * MIB, 'At most': Infinity }
/** The caches and buffers that cause a client no error and little delay when they are full. They share one row. */
const INTERNAL_BUDGETS: readonly (keyof MemoryBudgets)[] = [
  'diskReadBytesMax',
  'placeReadBytesMax',
  'placeCacheBytesMax',
  'queueAheadBytesMax',
  'provisionalAcksBytesMax',
  'recentBytesMax',
  'batchMapBytesMax',
  'responseBufferBytesMax',
  'kafkaFetchSessionsBytesMax',
  'dispatchCacheBytesMax',
  'chunkCacheBytesMax',
  'kafkaSharedBytesMax',
  'placeSendBytesMax',
  'forwardedCreditBytesMax',
]

export function renderMemoryBudgetTable(): string {
  const columns = Object.values(MEMORY_LIMITS).map((bytes) => memoryBudgetsFor(bytes, SETTINGS.requestBytesMax.default))
  const sumInMib = (names: readonly (keyof MemoryBudgets)[]): string[] =>
    columns.map((budgets) => String(Math.round(names.reduce((sum, name) => sum + budgets[name], 0) / MIB)))
  const names = Object.keys(MEMORY_BUDGETS) as (keyof MemoryBudgets)[]
  const rows = names
    .filter((name) => !INTERNAL_BUDGETS.includes(name))
    .map((name) => [MEMORY_BUDGETS[name].holds, `\`${name}\``, ...sumInMib([name]), MEMORY_BUDGETS[name].whenFull])
  return markdownTable(
    ['Budget for', 'Limit', ...Object.keys(MEMORY_LIMITS), 'When it is full'],
    [
      ...rows,
      ['Caches and internal buffers', '', ...sumInMib(INTERNAL_BUDGETS), 'Requests are slower'],
      ['Total', '', ...sumInMib(names), ''],
    ],
  )
}
