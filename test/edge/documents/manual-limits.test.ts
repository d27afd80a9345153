// Checks the limits and defaults that the manual states in prose against their constants.

import { expect, test } from 'bun:test'
import { TOPIC_SETTINGS } from '../../../src/core/cluster/metadata/index.ts'
import { limits } from '../../../src/core/foundation/base/index.ts'
import { SETTINGS } from '../../../src/edge/config.ts'
import { DOCUMENTATION_PAGES } from '../../support/doc-examples.ts'

/** A value, and the phrases that state it in place of `#`. Each phrase must occur, and is checked on every page. */
const STATEMENTS: [number, ...string[]][] = [
  [
    limits.RECORD_BYTES_MAX,
    'A record is at most #',
    'record size limit of #',
    'A record is limited to #',
    'That limit is # unless',
    'headers can total # by default',
    'The limit of # includes',
  ],
  [limits.LARGE_RECORD_BYTES_MAX, 'records above #', 'raises the limit to at most #'],
  [limits.BATCH_BYTES_MAX, 'A record above # is stored uncompressed'],
  [limits.PARTITIONS_PER_TOPIC_MAX, 'A topic has at most # partitions', 'the limit of # partitions'],
  [limits.CONTROL_REQUEST_BYTES_MAX, 'or the request exceeds #'],
  [limits.IDEMPOTENCY_RANGES_PER_PARTITION_MAX, '(at most # per partition'],
  [limits.IDEMPOTENCY_RANGES_MAX, 'per partition and # per broker)'],
  [limits.FETCH_RECORDS_DEFAULT, 'A poll returns up to # records'],
  [limits.LAST_MATCHES_SCAN_BYTES_MAX, 'had to scan #'],
  [limits.FILTER_KEYS_MAX, 'record keys (at most #)'],
  [limits.SOCKET_FRAME_BYTES_MAX, 'A frame was larger than #'],
  [limits.GROUP_IDLE_MS, 'no commit for #'],
  [limits.GROUP_IDLE_GRACE_MS, '`group-idle` appears # before that'],
  [limits.GROUP_IDLE_MS + limits.GROUP_IDLE_GRACE_MS, 'group that is not used for #'],
  [limits.UNUSED_GROUP_RETENTION_MS, '`keep` waits only for #'],
  [limits.GROUP_SESSION_MS_DEFAULT, '| `sessionMs` | #'],
  [limits.GROUP_POLL_MS_DEFAULT, '| `pollMs` | #'],
  [limits.GROUP_REBALANCE_MS_DEFAULT, '| `rebalanceMs` | #'],
  [limits.QUEUE_HANDOVER_MS, '`tags` were changed, you have #'],
  [limits.FIRST_QUEUE_WAIT_MS, 'In a new topic, you have #'],
  [limits.RESTORED_QUEUE_WAIT_MS, 'from the archive, you have #'],
  [limits.RETENTION_NOTICE_PERCENT, 'has used #% of its retention'],
  [limits.QUEUE_LEASE_MS_MAX, 'The limit of # applies to each change'],
  [limits.QUEUE_DELAY_MS_MAX, 'A retry can wait for up to #', '`delayMs`, at most #', 'Returns records after up to #'],
  [limits.QUEUE_HELD_MAX, 'Every queue can have # such jobs'],
  [limits.QUEUE_STATE_BYTES_MAX, 'share a budget of #', 'dead jobs | 1/6 | #'],
  [limits.QUEUE_LEASED_MAX, 'in flight | At #'],
  [limits.QUEUE_DEFERRED_KEYS_MAX, ', # keys can have a backlog'],
  [limits.JOB_ID_CHARS_MAX, '`job-id` of 1 to #'],
  [limits.QUEUE_PUSH_CONCURRENCY_MAX, 'requests in flight, up to #'],
  [limits.QUEUE_PUSH_HEADERS_MAX, 'Up to # additional headers'],
  [limits.QUEUE_PUSH_RESPONSE_SHOWN_BYTES, 'the first # of the response body'],
  [limits.SQS_TAGS_MAX, 'A queue has at most # tags'],
  [limits.SCHEDULE_MS_MAX, 'The delay, up to #'],
  [limits.TRANSACTION_MS_DEFAULT, 'still open after `timeoutMs` (#'],
  [limits.TRANSACTION_PARTITIONS_MAX, '`) and # partitions'],
  [limits.KAFKA_TRANSACTION_MS_MAX, 'The timeout may be up to #'],
  [SETTINGS.requestBytesMax.default, 'limited to # of JSON'],
  [TOPIC_SETTINGS.retentionMs.default, 'a topic keeps records for #', 'deletes its records after #'],
  [TOPIC_SETTINGS.deleteRetentionMs.default, '`deleteRetentionMs` (default #)'],
  [TOPIC_SETTINGS.idempotencyMs.default, '`idempotencyMs` (default #)'],
  [TOPIC_SETTINGS.idempotencyMs.max, 'period to its maximum of #'],
  [TOPIC_SETTINGS.overdueBytesMax.default, '`overdueBytesMax` (#)'],
]

const DAY_MS = 86_400_000
const WORDS: Record<string, number> = {
  a: 1,
  an: 1,
  one: 1,
  two: 2,
  three: 3,
  four: 4,
  five: 5,
  six: 6,
  seven: 7,
  eight: 8,
  nine: 9,
  ten: 10,
}
const UNITS: Record<string, number> = {
  KiB: 2 ** 10,
  MiB: 2 ** 20,
  GiB: 2 ** 30,
  million: 1e6,
  s: 1_000,
  second: 1_000,
  min: 60_000,
  minute: 60_000,
  hour: 3_600_000,
  day: DAY_MS,
  week: 7 * DAY_MS,
  year: 365 * DAY_MS,
}
const QUANTITY = String.raw`(\d+(?:,\d{3})*|${Object.keys(WORDS).join('|')})(?: ?(${Object.keys(UNITS).join('|')})s?)?\b`
const MANUAL = [...DOCUMENTATION_PAGES.values()].join(' ').replaceAll(/\s+/g, ' ')

test.each(STATEMENTS.flatMap(([value, ...phrases]) => phrases.map((phrase) => [phrase, value] as const)))(
  '"%s" states %d',
  (phrase, value) => {
    const pattern = new RegExp(
      phrase
        .split('#')
        .map((part) => RegExp.escape(part))
        .join(QUANTITY),
      'g',
    )
    const stated = MANUAL.matchAll(pattern).map(
      ([, count, unit]) => (WORDS[count] ?? Number(count.replaceAll(',', ''))) * (UNITS[unit] ?? 1),
    )
    expect([...new Set(stated)]).toEqual([value])
  },
)
