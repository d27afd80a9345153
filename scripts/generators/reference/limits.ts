// The reference page for limits. Descriptions come from the doc comments of core/foundation/base/limits.ts.

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { STATE_BUDGETS, GROWING_TIMEOUTS } from '../../../src/core/foundation/base/index.ts'
import { CAPACITIES, CAPACITY_NOTICE_SHARE } from '../../../src/core/health/index.ts'
import { limitsView } from '../../../src/edge/wire/index.ts'
import { formatWithUnit, joinMarkdownBlocks, inlineCode, markdownTable } from './markdown.ts'
import { EXPIRIES } from './expiries.ts'

const SOURCE = join(import.meta.dir, '../../../src/core/foundation/base/limits.ts')
const SECTION = /^\/\/ --- (.+) ---$/m
const LIMIT = /(?:\/\*\*((?:(?!\*\/)[^])*)\*\/\n)?export const (\w+)/g

export function renderLimitsPage(): string {
  const [, ...parts] = readFileSync(SOURCE, 'utf8').split(SECTION)
  const sections = parts.map((part, index) =>
    index % 2 === 0
      ? `## ${part}`
      : markdownTable(['Limit', 'Value', 'Meaning'], [...part.matchAll(LIMIT)].map(renderLimitRow)),
  )
  const budgets = Object.keys(STATE_BUDGETS).map((name) => inlineCode(name))
  return joinMarkdownBlocks(
    '# Limits',
    'These limits are fixed. `GET /v1/limits` returns them together with the limits that depend on ' +
      '[server settings](server-settings.md) and on the machine. `GET /v1/limits/usage` shows how much is used.',
    `A broker with [little memory](memory-budgets.md) lowers ${new Intl.ListFormat('en-GB').format(budgets)}.`,
    '## Limits that fill up',
    `At ${CAPACITY_NOTICE_SHARE * 100}% of one of these limits, the health report has the notice \`limit-near\`. ` +
      'The metrics `naru_limit_used` and `naru_limit_max` have its name in the label `limit`.',
    markdownTable(
      ['Limit', 'Counts', 'At the limit', 'Remedy'],
      Object.entries(CAPACITIES).map(([name, { counts, per, atLimit, remedy }]) => [
        inlineCode(name),
        `${counts} per ${per}`,
        atLimit,
        remedy,
      ]),
    ),
    'Other state that fills up has no such notice.',
    markdownTable(
      ['State', 'At the limit', 'Signal'],
      [
        ['Memory for requests and responses', 'Requests wait or are rejected.', 'The finding `budget-full`'],
        ['Attempt history', 'The oldest entries are deleted.', '`naru_attempt_history_bytes`'],
        ['Caches', 'The oldest entries are read from the log again.', 'None, because a full cache is normal'],
      ],
    ),
    '## What expires',
    'Each period is a limit on this page, a [topic setting](topic-and-queue-settings.md) or a field of a request. ' +
      'Topics, queues, committed offsets, delayed records and schedules do not expire. Leases, open transactions and ' +
      'credentials end at the time that their request sets.',
    markdownTable(
      ['Period', 'When it ends', 'While the broker is off'],
      Object.entries(EXPIRIES).map(([name, { effect, countsDowntime }]) => [
        inlineCode(name),
        effect,
        countsDowntime ? 'It runs' : 'It starts again with the broker',
      ]),
    ),
    ...sections,
    '## Timeouts between brokers',
    'These timeouts double each time that they are missed, so that a slow broker is not excluded forever. ' +
      'So does the timeout of a [controller election](../internals/replication.md). ' +
      'The time after which a silent broker counts as down is a [server setting](server-settings.md).',
    markdownTable(
      ['Waits for', 'At first', 'At most'],
      Object.values(GROWING_TIMEOUTS).map(({ awaits, minMs, maxMs }) => [
        awaits,
        formatWithUnit(minMs, 'ms'),
        formatWithUnit(maxMs, 'ms'),
      ]),
    ),
  )
}

function renderLimitRow([, comment, constant]: RegExpMatchArray): string[] {
  if (comment === undefined) throw new Error(`${constant} in limits.ts needs a doc comment`)
  const name = constant.toLowerCase().replaceAll(/_(.)/g, (_, letter: string) => letter.toUpperCase())
  const unit = constant.includes('_BYTES') ? 'bytes' : /(?<!TIMESTAMP)_MS/.test(constant) ? 'ms' : ''
  return [inlineCode(name), formatWithUnit(limitsView({})[name], unit), comment.replaceAll(/\s*\n \* ?/g, ' ').trim()]
}
