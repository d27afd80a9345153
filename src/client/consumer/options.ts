// The options of the consumer, and their validation.

import { limits } from '../../core/foundation/base/index.ts'
import { checkOptions, CONNECTION_RULES, CREDENTIAL_RULE, type OptionRules, rule } from '../option-rules.ts'
import type { ApiKeySource, FollowLeader } from '../brokers.ts'
import { SCHEMA_RULE, type StandardSchema } from '../schema.ts'
import type { TicketSource } from '../ticket-cache.ts'
import type { TracingOptions } from '../tracing.ts'
import type { ClientWarnings, WarningOptions } from '../warnings.ts'
import type { InvalidRecordCallback } from './batch-validation.ts'
import type { GroupOptions } from './membership.ts'
import type { Reset } from './prefetch-buffer.ts'
import { VALUE_RULES, type ValueOptions } from './value-parser.ts'

/** How a consumer receives records: over a WebSocket, as server-sent events, or by HTTP long polling. */
export type Transport = 'websocket' | 'events' | 'poll'

/** Options for a `Consumer`. */
export interface ConsumerOptions<T = unknown> extends GroupOptions, TracingOptions, ValueOptions, WarningOptions {
  /**
   * One or more broker URLs. Any broker can serve any partition. The consumer fails over between them.
   * A web page may give a path, such as `/naru`.
   */
  brokers: string | readonly string[]
  /**
   * API key or JWT, if the cluster requires authentication. You can also pass a function that returns it. The function
   * may be async and is called for each request and connection.
   */
  key?: ApiKeySource | undefined
  /**
   * A ticket to use instead of `key`, as a web page does. If you pass a function, which may be async, the consumer calls
   * it again before the ticket expires, and after a revocation. If it throws, it is called again, unless the error is a
   * `StopConsumerError`. Cannot be used with `group`.
   */
  ticket?: TicketSource | undefined
  /**
   * The addresses to which the consumer may move when a broker names a leader: those `listed` in `brokers`, `any`
   * advertised one, or `none`. Default: `listed` after a group's successful polls, and otherwise `any`.
   */
  followLeader?: FollowLeader | undefined
  /** The topic or topics to read. */
  topics: string | readonly string[]
  /** Reads only this partition. Requires a single topic and cannot be used with `group`. Default: all partitions. */
  partition?: number | undefined
  /**
   * The start position: `earliest`, `latest`, `-N` for the last N records of each partition, `@time` such as `@-24h`,
   * or an offset (with `partition`). Default: `earliest`. On a single topic with a key index, `state` delivers the
   * newest record of each key, calls `onStateComplete`, and then delivers the changes.
   *
   * With `group`, it applies only to partitions that have no committed offset, and must be `earliest`, `latest`,
   * `@time` or `none`. With `none`, such a partition causes an error.
   */
  from?: string | undefined
  /** Resumes from a saved `consumer.cursor`. Cannot be used with `group`, or with a `from` other than `state`. */
  cursor?: string | undefined
  /** Receives only records that have at least one of these tags. An empty list is refused. The broker applies the filter. */
  tags?: readonly string[] | undefined
  /**
   * Receives only records that have one of these record keys. The broker applies the filter. Cannot be used with
   * `group`.
   */
  recordKeys?: readonly string[] | undefined
  /** The isolation level. `uncommitted` also returns records of open and aborted transactions. Default: `committed`. */
  isolation?: 'committed' | 'uncommitted' | undefined
  /**
   * A Standard Schema, such as a zod schema. The consumer validates each value and delivers the schema's output. A
   * tombstone is validated as `undefined`, but with `from: 'state'` it is always delivered. Default: no validation.
   */
  schema?: StandardSchema<unknown, T> | undefined
  /**
   * Called for each record that does not match `schema`, before the rest of its batch is delivered. If it throws, the
   * consumer stops with that error and does not commit the batch. Otherwise the record is skipped. Default: the
   * consumer stops with `invalid-record`, but only warns of a tombstone, or if it has a `ticket`.
   */
  onInvalid?: InvalidRecordCallback | undefined
  /** The transports to try, in order. Group members never use `events`. Default: `['websocket', 'events', 'poll']`. */
  transports?: readonly Transport[] | undefined
  /**
   * Maximum number of records to prefetch. With `at-most-once` delivery, a crash can lose this many. Default: 1,000.
   */
  prefetchRecords?: number | undefined
  /** Maximum number of bytes to prefetch. A single batch that is larger is still received. Default: 1 MiB. */
  prefetchBytes?: number | undefined
  /** Maximum size of the response to a poll, up to 8 MiB. A larger record is still received. Default: 1 MiB. */
  pageBytes?: number | undefined
  /**
   * Called when the consumer skips records that no longer exist, for example because retention deleted them. With
   * `from: 'state'`, it is also called before the state is read again because its keys or tags have changed.
   */
  onReset?: ((reset: Reset) => void | Promise<void>) | undefined
  /** With `from: 'state'`, called after the last record of the state has been processed and before the first change. */
  onStateComplete?: (() => void | Promise<void>) | undefined
  /**
   * Called when the connection fails, before the consumer reconnects. If it throws, the consumer stops with that error.
   */
  onInterrupted?: ((error: unknown) => void | Promise<void>) | undefined
  /** Called when the consumer has connected, also after an interruption. If it throws, the consumer stops with that error. */
  onConnected?: (() => void | Promise<void>) | undefined
}

const GROUP_RULES: OptionRules<GroupOptions> = /* @__PURE__ */ (() => ({
  group: rule.groupName,
  member: rule.name,
  delivery: rule.oneOf(['at-least-once', 'at-most-once']),
  assignor: rule.oneOf(['sticky', 'range', 'leader']),
  sessionMs: rule.integer(limits.GROUP_SESSION_MS_MIN, limits.GROUP_SESSION_MS_MAX),
  pollMs: rule.integer(limits.GROUP_POLL_MS_MIN, limits.GROUP_POLL_MS_MAX),
  rebalanceMs: rule.integer(limits.GROUP_REBALANCE_MS_MIN, limits.GROUP_REBALANCE_MS_MAX),
  static: rule.name,
  onAssigned: rule.callback,
  onRevoked: rule.callback,
  onLost: rule.callback,
}))()

export const READER_RULES: OptionRules<Omit<ConsumerOptions, keyof GroupOptions>> = /* @__PURE__ */ (() => ({
  ...CONNECTION_RULES,
  ...VALUE_RULES,
  followLeader: rule.oneOf(['listed', 'any', 'none']),
  ticket: CREDENTIAL_RULE,
  topics: rule.required(rule.listOf(rule.name, { max: limits.FETCH_TOPICS_MAX, allowsOne: true })),
  partition: rule.integer(0),
  from: {
    expected: "'earliest', 'latest', 'state', '-N', 'last:N', '@time' or an offset",
    read: (from) => (/^(earliest|latest|state|none|last:\d+|-?\d+|@.+)$/.test(String(from)) ? String(from) : undefined),
  },
  cursor: rule.where('a string', (cursor) => typeof cursor === 'string'),
  tags: rule.listOf(
    { expected: 'a non-empty string', read: (tag) => readText(tag) || undefined },
    { max: limits.BATCH_TAGS_MAX },
  ),
  recordKeys: rule.listOf({ expected: 'a string', read: readText }, { max: limits.FILTER_KEYS_MAX }),
  isolation: rule.lenient(rule.oneOf(['committed', 'uncommitted'], { read_committed: 'committed' })),
  schema: SCHEMA_RULE,
  onInvalid: rule.callback,
  transports: rule.listOf(rule.where("'websocket', 'events' or 'poll'", (name) => typeof name === 'string')),
  prefetchRecords: rule.integer(1),
  prefetchBytes: rule.integer(1),
  pageBytes: rule.integer(1),
  onReset: rule.callback,
  onStateComplete: rule.callback,
  onInterrupted: rule.callback,
  onConnected: rule.callback,
  tracing: rule.boolean,
}))()

/** The pairs of options that cannot be used together. */
const CONFLICTS = [
  ['from', 'cursor'],
  ['key', 'ticket'],
  ['group', 'cursor'],
  ['group', 'partition'],
  ['group', 'recordKeys'],
  ['group', 'ticket'],
] as const

/** The options after validation. */
export type CheckedConsumerOptions = ConsumerOptions & { readonly topics: readonly string[] }

/** @throws {TypeError} If an option is invalid or conflicts with another option. */
export function checkConsumerOptions(given: ConsumerOptions, warnings: ClientWarnings): CheckedConsumerOptions {
  const hasGroup = (given?.group ?? null) !== null
  const groupRules = Object.entries(GROUP_RULES).map(([name, one]) => [name, hasGroup ? one : ANY_VALUE])
  const rules = { ...READER_RULES, ...Object.fromEntries(groupRules) }
  const options = checkOptions(given, rules, warnings) as CheckedConsumerOptions
  for (const [one, other] of CONFLICTS) {
    if (one === 'from' && options.from === 'state') continue
    if (options[one] !== undefined && options[other] !== undefined)
      throw new TypeError(`The "${one}" option cannot be used with "${other}"`)
  }
  if (options.partition !== undefined && options.topics.length > 1)
    throw new TypeError('The "partition" option requires exactly one topic')
  checkStartPosition(options)
  refuseKeyAsFilter(options)
  for (const name of hasGroup ? [] : Object.keys(GROUP_RULES))
    if (name in options) warnings.ignoredOption(name, 'requires the "group" option')
  const { transports } = options
  if (transports === undefined) return options
  const known = transports.filter((name) => TRANSPORTS.includes(name))
  for (const name of known.length === 0 ? [] : transports)
    if (!known.includes(name)) warnings.ignoredOption('transports', `has the entry "${name}", which is unknown`)
  if (known.length > 0) return { ...options, transports: known }
  warnings.ignoredOption('transports', "must contain 'websocket', 'events' or 'poll'")
  return { ...options, transports: undefined }
}

/** Matches a blank text, or the start of an API key, a ticket or a JWT. */
const CREDENTIAL = /^\s*(?:$|naru_|nt\d\.|e[wy][\w-]{12,}\.[\w-]+\.)/

/** A broker without authentication ignores `key`, so a reader that takes it for a filter would read every record. */
export function refuseKeyAsFilter({ key, recordKeys }: Pick<ConsumerOptions, 'key' | 'recordKeys'>): void {
  if (typeof key !== 'string' || recordKeys !== undefined || CREDENTIAL.test(key)) return
  throw new TypeError(
    'The "key" option must be an API key or a JWT. To read only the records with certain keys, use "recordKeys". ' +
      "To send a proxy's token, pass a function that returns it",
  )
}

const TRANSPORTS: readonly Transport[] = ['websocket', 'events', 'poll']

function readText(value: unknown): string | undefined {
  return typeof value === 'string' || typeof value === 'number' ? String(value) : undefined
}

const ANY_VALUE = rule.where('any value', () => true)

function checkStartPosition({ from = 'earliest', group, partition }: ConsumerOptions): void {
  if (group !== undefined && !['earliest', 'latest', 'none'].includes(from) && !from.startsWith('@'))
    throw new TypeError(
      `With "group", the "from" option must be 'earliest', 'latest', '@time' or 'none', got "${from}"`,
    )
  if (group === undefined && from === 'none') throw new TypeError(`The "from" option can be 'none' only with "group"`)
  if (partition === undefined && /^\d+$/.test(from))
    throw new TypeError(`The "from" option is the offset ${from}, which requires the "partition" option`)
}
