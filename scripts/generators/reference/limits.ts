// The reference page for limits. Descriptions come from the doc comments of core/foundation/base/limits.ts.

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type limits, MEMORY_BUDGETS, STATE_BUDGETS } from '../../../src/core/foundation/base/index.ts'
import { CAPACITIES, CAPACITY_NOTICE_SHARE } from '../../../src/core/health/index.ts'
import { limitsView } from '../../../src/edge/wire/index.ts'
import { formatWithUnit, joinMarkdownBlocks, inlineCode, markdownTable } from './markdown.ts'
import { EXPIRIES } from './expiries.ts'

const SOURCE = join(import.meta.dir, '../../../src/core/foundation/base/limits.ts')
const SECTION = /^\/\/ --- (.+) ---$/m
const LIMIT = /(?:\/\*\*((?:(?!\*\/)[^])*)\*\/\n)?export const (\w+)/g

type LimitName = keyof typeof limits

/** The limits that divide, pace or protect the broker's own work. The page omits them. */
const INTERNAL_LIMITS: readonly LimitName[] = [
  'LARGE_BATCH_BYTES_MAX',
  'INFLATE_RATIO_FREE_BYTES',
  'SLOTS',
  'IDEMPOTENCY_LOOKUP_KEYS_MAX',
  'ETAG_CHARS_MAX',
  'PRODUCER_GAP_WAIT_MS',
  'CONNECTION_ANSWER_BYTES_MAX',
  'TRANSFER_ALLOWANCE_BYTES',
  'DEFERRED_CLEANUP_KEYS',
  'LOSSES_MAX',
  'QUEUE_ENDINGS_MAX',
  'QUEUE_PATCH_SAVING_MIN',
  'CLEANUP_PLAN_INTERVAL_MS',
  'CLEANING_INTERVAL_MS',
  'QUEUE_RECORDS_PER_KEY_MAX',
  'ATTEMPT_LOG_BYTES_MAX',
  'CRON_TIMES_MAX',
  'PLACE_CREDIT_BYTES_MAX',
  'PLACE_BATCH_BYTES_MAX',
  'PLACE_APPEND_BYTES_MAX',
  'KAFKA_BATCH_PARTS_MAX',
  'RESTORE_REQUEST_BYTES_MAX',
  'QUEUE_PUSH_BYTES_MAX',
  'POLL_PARTITIONS_MAX',
  'GROUP_HEARTBEAT_MS',
  'SOCKET_PRODUCE_BYTES_MAX',
  'KAFKA_PRODUCES_IN_FLIGHT_MAX',
  'SKIP_INDEX_BYTES_MAX',
  'RETENTION_NOTICE_PERCENT',
  'ATTEMPT_SAMPLE_BYTES_MAX',
  'QUEUE_RECEIVERS_MAX',
  'QUEUE_RECEIVER_IDLE_MS',
  'QUEUE_PUSH_RESPONSE_BYTES_MAX',
  'ARCHIVE_UPLOAD_MS_MAX',
  'BACKUP_LEASE_MS',
  'DISPATCH_BACKLOG_BYTES_MAX',
  'PLACE_READS_MAX',
  'PLACE_PIPES_MAX',
  'COMMANDS_SERVED_BYTES_MAX',
  'FORWARDED_REQUESTS_MAX',
  'FORWARDED_CALLS_MAX',
  'BROKER_PUSH_BYTES_MAX',
  'SETTLED_TRANSACTIONS_MAX',
  'KAFKA_HANDSHAKES_MAX',
  'KAFKA_HANDSHAKE_BYTES_MAX',
]
/** The defaults and bounds that the manual or the API reference states with their feature. */
const LIMITS_STATED_ELSEWHERE: readonly LimitName[] = [
  'GROUP_SESSION_MS_DEFAULT',
  'GROUP_POLL_MS_DEFAULT',
  'GROUP_REBALANCE_MS_DEFAULT',
  'QUEUE_LEASE_MS_DEFAULT',
  'TRANSACTION_MS_DEFAULT',
  'TRANSFER_BYTES_PER_S_MIN',
  'QUEUE_HELD_MAX',
  'QUEUE_DEFERRED_KEYS_MAX',
  'QUEUE_MERGE_MARKS_MAX',
  'RECEIVE_ID_CHARS',
  'RECEIVE_LOST_IDS_MAX',
  'PROVISIONAL_ACKS_MAX',
  'PROVISIONAL_ACKS_SPAN_MS',
  'QUEUE_PUSH_RESPONSE_SHOWN_BYTES',
  'LAST_MATCHES_SCAN_BYTES_MAX',
]
/** The limits whose comment gives a reason for maintainers after its first sentence. The page omits that reason. */
const LIMITS_WITH_REASON: readonly LimitName[] = [
  'TIMESTAMP_MS_MAX',
  'BATCH_BYTES_MAX',
  'BATCH_TAGS_MAX',
  'FETCH_PARTITIONS_MAX',
  'SOCKET_FRAME_BYTES_MAX',
  'GROUP_SESSION_MS_MIN',
  'COMMIT_OFFSETS_MAX',
  'QUEUE_LEASE_MS_MIN',
  'TICKET_CHARS_MAX',
  'SQS_REQUEST_BYTES_MAX',
  'CRON_RECORD_BYTES_MAX',
  'TRANSACTION_MS_MAX',
  'TRANSACTION_OFFSETS_MAX',
  'KAFKA_TRANSACTION_MS_MAX',
]
/** The limits that the tables by subject omit, because they are internal or another table has them. */
const OMITTED_LIMITS: ReadonlySet<string> = new Set([
  ...[...INTERNAL_LIMITS, ...LIMITS_STATED_ELSEWHERE].map(toCamelCase),
  ...Object.keys(MEMORY_BUDGETS),
  ...Object.keys(CAPACITIES),
  ...Object.keys(EXPIRIES),
])
const VALUES = limitsView({})

export function renderLimitsPage(): string {
  const [, ...parts] = readFileSync(SOURCE, 'utf8').split(SECTION)
  const sections = parts.flatMap((part, index) => (index % 2 === 0 ? renderSection(part, parts[index + 1]) : []))
  const budgets = Object.keys(STATE_BUDGETS).map((name) => inlineCode(name))
  const internal = new Set(INTERNAL_LIMITS.map(toCamelCase))
  const capacities = Object.entries(CAPACITIES).filter(([name]) => !internal.has(name))
  return joinMarkdownBlocks(
    '# Limits',
    'These limits are fixed. `GET /v1/limits` returns them together with internal limits, and those that depend on ' +
      '[server settings](server-settings.md) and on the machine. `GET /v1/limits/usage` shows how much is used.',
    '[Memory budgets](memory-budgets.md) lists the sizes of buffers and caches. ' +
      `A broker with little memory also lowers ${new Intl.ListFormat('en-GB').format(budgets)}.`,
    '## Limits that fill up',
    `At ${CAPACITY_NOTICE_SHARE * 100}% of one of these limits, the health report has the notice \`limit-near\`, which gives the remedy. ` +
      'The metrics `naru_limit_used` and `naru_limit_max` have its name in the label `limit`. ' +
      'They also report some internal limits.',
    markdownTable(
      ['Limit', 'Value', 'Counts', 'At the limit'],
      capacities.map(([name, { counts, per, atLimit }]) => [
        inlineCode(name),
        name in VALUES ? formatLimit(name) : 'A setting',
        `${counts} per ${per}`,
        atLimit,
      ]),
    ),
    'If the memory for requests and responses is full, the health report has the finding `budget-full` instead.',
    '## What expires',
    'A period without a length here is a [topic setting](topic-and-queue-settings.md) or a field of a request. ' +
      'Topics, queues, committed offsets, delayed records and schedules do not expire. Leases, open transactions and ' +
      'credentials end at the time that their request sets.',
    markdownTable(
      ['Period', 'Length', 'When it ends', 'While the broker is off'],
      Object.entries(EXPIRIES).map(([name, { effect, countsDowntime }]) => [
        inlineCode(name),
        name in VALUES ? formatLimit(name) : '',
        effect,
        countsDowntime ? 'It runs' : 'It starts again with the broker',
      ]),
    ),
    ...sections,
  )
}

function renderSection(title: string, source: string): string[] {
  const rows = [...source.matchAll(LIMIT)].flatMap(([, comment, constant]) => {
    if (comment === undefined) throw new Error(`${constant} in limits.ts needs a doc comment`)
    const name = toCamelCase(constant)
    const meaning = comment.replaceAll(/\s*\n \* ?/g, ' ').replaceAll(/`[A-Z]+(_[A-Z]+)+`/g, toCamelCase)
    const shown = LIMITS_WITH_REASON.includes(constant as LimitName) ? meaning.replace(/(?<=\.) .*/, '') : meaning
    return OMITTED_LIMITS.has(name) ? [] : [[inlineCode(name), formatLimit(name), shown.trim()]]
  })
  return rows.length === 0 ? [] : [`## ${title}`, markdownTable(['Limit', 'Value', 'Meaning'], rows)]
}

function formatLimit(name: string): string {
  return formatWithUnit(VALUES[name], name.includes('Bytes') ? 'bytes' : /(?<!timestamp)Ms/.test(name) ? 'ms' : '')
}

function toCamelCase(constant: string): string {
  return constant.toLowerCase().replaceAll(/_(.)/g, (_, letter: string) => letter.toUpperCase())
}
