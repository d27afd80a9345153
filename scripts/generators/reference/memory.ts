// Renders the table of memory budgets for the reference.

import { MEMORY_BUDGETS, type MemoryBudgets, memoryBudgetsFor } from '../../../src/core/foundation/base/index.ts'
import { SETTINGS } from '../../../src/edge/config.ts'
import { markdownTable } from './markdown.ts'

const MIB = 1024 * 1024
const MEMORY_LIMITS = { '512 MiB': 512 * MIB, '1 GiB': 1024 * MIB, '2 GiB': 2048 * MIB, 'At most': Infinity }

export function renderMemoryBudgetTable(): string {
  const columns = Object.values(MEMORY_LIMITS).map((bytes) => memoryBudgetsFor(bytes, SETTINGS.requestBytesMax.default))
  const toMib = (bytes: number): string => String(Math.round(bytes / MIB))
  const rows = Object.entries(MEMORY_BUDGETS).map(([name, { holds, whenFull }]) => [
    holds,
    `\`${name}\``,
    ...columns.map((budgets) => toMib(budgets[name as keyof MemoryBudgets])),
    whenFull,
  ])
  const totals = columns.map((budgets) => toMib(Object.values(budgets).reduce((sum, bytes) => sum + bytes)))
  const header = ['Budget for', 'Limit', ...Object.keys(MEMORY_LIMITS), 'When it is full']
  return markdownTable(header, [...rows, ['Total', '', ...totals, '']])
}
