// Reads the history of a topic backwards, one page for each call.

import type { Fetched } from '../../openapi/client/index.ts'
import { Backoff, sleep } from './backoff.ts'
import { BrokerSelector } from './brokers.ts'
import { type ConsumedRecord, toConsumedRecord } from './consumer/consumed-record.ts'
import { type ConsumerOptions, READER_RULES, refuseKeyAsFilter } from './consumer/options.ts'
import { NaruError } from './naru-error.ts'
import { checkOptions, CONNECTION_RULES, type OptionRules, rule } from './option-rules.ts'
import { requestWithRetries } from './request-retries.ts'
import { StopController } from './stop.ts'
import { ClientWarnings } from './warnings.ts'

/** Options for {@link history}. */
export interface HistoryOptions extends Pick<
  ConsumerOptions,
  'brokers' | 'key' | 'followLeader' | 'ticket' | 'recordKeys' | 'tags' | 'onWarning'
> {
  topic: string
  /** The number of records in a page, from 1 to 9,999. Default: 50. */
  limit?: number | undefined
  /** The `before` of the previous page, or a time such as `@-24h`. Default: the end of the topic. */
  before?: string | undefined
  /** How long the call may go without progress, including retries. Default: 60 seconds. */
  timeoutMs?: number | undefined
}

export interface HistoryPage<T = unknown> {
  /** The records, oldest first. A page can be short or empty although older records exist. */
  readonly records: ConsumedRecord<T>[]
  /** Pass it as the `before` option to get the next older page. Null at the beginning of the topic. */
  readonly before: string | null
  /** The position after the page. Pass it to a `Consumer` to receive the later records. */
  readonly cursor: string
}

const RULES: OptionRules<HistoryOptions> = /* @__PURE__ */ (() => ({
  ...CONNECTION_RULES,
  ticket: READER_RULES.ticket,
  recordKeys: READER_RULES.recordKeys,
  tags: READER_RULES.tags,
  topic: rule.required(rule.name),
  limit: rule.integer(1, 9_999),
  before: READER_RULES.cursor,
  timeoutMs: rule.duration(),
}))()

/**
 * Returns the last records before a position that match `recordKeys` and `tags`.
 *
 * @example
 * const page = await history({ brokers, topic: 'rooms', recordKeys: ['deck'] })
 * if (page.before !== null) await history({ brokers, topic: 'rooms', recordKeys: ['deck'], before: page.before })
 */
export async function history<T = unknown>(given: HistoryOptions): Promise<HistoryPage<T>> {
  const warnings = new ClientWarnings(given)
  const options = checkOptions(given, RULES, warnings)
  refuseKeyAsFilter(options)
  if (given.before === null) throw new TypeError('"before" is null, so the previous page was the oldest one')
  const { topic, limit = 50, before = 'latest', timeoutMs = 60_000, recordKeys, tags } = options
  const ticket = typeof options.ticket === 'function' ? await options.ticket() : options.ticket
  const brokers = new BrokerSelector(options.brokers, options.key, warnings, null, options.followLeader)
  const { headers, query: ticketQuery } = brokers.placeTicket(ticket)
  const policy = {
    stopping: new StopController(),
    timeoutMs,
    deadlineMs: Date.now() + timeoutMs,
    isDefaultDeadline: true,
    hedgeAllowanceMs: 0,
    isReadOnly: true,
  }
  const fetchRecords = (position: object): Promise<Fetched> => {
    const query = { ...position, limit, ...ticketQuery, key: recordKeys, tag: tags }
    return requestWithRetries(brokers, policy, ({ client, signal, fetch }) =>
      client.get<{ 200: Fetched }>({ url: `/v1/topics/${topic}/records`, query, headers, signal, fetch }),
    )
  }

  const first = await fetchRecords({ from: `last:${limit}`, until: before })
  if (first.searchTruncated === true) {
    const message =
      'The search for a page of history stopped at its limit or skipped corrupt records. The next page continues it.'
    warnings.warn(new NaruError('search-truncated', message, { outcome: 'none', retryable: false }))
  }
  const { records, until } = first
  // A partition that is added in the meantime has only newer records.
  const partitions = new Set(first.partitions.map(({ partition }) => partition))
  const backoff = new Backoff()
  for (let part = first; !part.caughtUp;) {
    const { cursor } = part
    part = await fetchRecords({ cursor, until, clamp: true })
    records.push(...part.records.filter(({ partition }) => partitions.has(partition)))
    if (part.cursor !== cursor || part.caughtUp) policy.deadlineMs = Date.now() + timeoutMs
    else if (Date.now() < policy.deadlineMs) await sleep(backoff.next(), policy.stopping)
    else throw brokers.unreachableError(new Error('a partition of the page is unavailable'))
  }
  records.sort((a, b) => a.appendedAt - b.appendedAt)
  return {
    records: records.map((record) => toConsumedRecord(record, topic) as ConsumedRecord<T>),
    before: first.before ?? null,
    cursor: until ?? first.cursor,
  }
}
