// `naru consume TOPIC`: prints one record per line, up to the end of the topic or, with `--follow`, as records arrive.
// This file defines the options and the paged HTTP read. `follow.ts` implements `--follow`, and `consume-group.ts`
// implements `--group`. Conflicting options are rejected before any request is sent.

import { type Command, Option } from 'commander'
import { parseDurationOption } from '../duration.ts'
import {
  CommandError,
  EXIT_CODES,
  UsageError,
  printRecords,
  QUIET_OPTION,
  warnIfBlockedByTransaction,
  warn,
} from '../output.ts'
import { ApiClient } from '../api-client.ts'
import { addConnectionOptions } from '../remote-command.ts'
import { consumeAsMember } from './consume-group.ts'
import { followTopic } from './follow.ts'
import { searchTopic } from './search.ts'

interface ConsumeOptions {
  server: string
  /** Timeout for each request, in milliseconds. */
  timeout?: number
  from: string
  until?: string
  follow?: boolean
  format: string
  tags?: string
  recordKey?: string[]
  partition?: string
  limit?: string
  isolation: string
  group?: string
  member?: string
  search?: string[]
}

export function addConsumeCommand(program: Command): void {
  const command = program
    .command('consume <topic>')
    .description('print the records of a topic, one per line')
    .option(
      '--from <position>',
      'where to start reading: earliest, latest, state (the newest record of each key), ' +
        'an offset (requires --partition), -N (the last N records of each partition), ' +
        'last:N (the last N records that match --record-key or --tags) ' +
        'or @time (such as @-24h for 24 hours ago). With --group, this option applies only to partitions without a ' +
        'committed offset, and must be earliest, latest, @time or none (fail if no offset is committed)',
      'earliest',
    )
    .option(
      '--until <position>',
      'where to stop reading: "latest" (the end of the topic), @time (@-1h is an hour ago) or a cursor. ' +
        'With --from last:N, the cursor of the next older page is printed on standard error',
    )
    .option('--follow', 'keep printing new records, and reconnect if the broker restarts')
    .option(
      '--format <format>',
      'output format: value (only the value, as JSON) or record (with offset, key and headers)',
      'value',
    )
    .option('--tags <tags>', 'print only records that have one of these comma-separated tags')
    .addOption(
      new Option('--record-key <key>', 'print only records that have this key. Repeat the option for several keys')
        .argParser((key: string, before: string[] | undefined) => [...(before ?? []), key])
        .conflicts(['group', 'search']),
    )
    .option(
      '--search <term>',
      'print only records that match this filter: key=KEY, contains=TEXT or a JSON Pointer and value, ' +
        'such as /user/id=7. Repeat the option to ' +
        'combine filters. Matches are printed as with --format record',
      (term: string, before: string[] | undefined) => [...(before ?? []), term],
    )
    .option('--partition <number>', 'read only this partition')
    .option('--limit <count>', 'stop after this many records')
    .option(
      '--isolation <level>',
      'isolation level: committed or uncommitted; uncommitted also prints records of open and aborted ' +
        'transactions',
      'committed',
    )
    .option(
      '--group <group>',
      'join this consumer group, resume from its committed offsets, and commit the printed records',
    )
    .option('--member <name>', 'member name in the group (default: generated)')
    .option('--json', 'same as --format record')
    .option(QUIET_OPTION[0], 'do not show search progress')
  addConnectionOptions(command)
    .addOption(
      new Option('--timeout <duration>', 'timeout for each request, such as 10s; cannot be used with --follow')
        .argParser(parseDurationOption)
        .conflicts('follow'),
    )
    .addHelpText(
      'after',
      '\nExamples:\n  naru consume log --from -10 --follow\n  naru consume orders --from @-24h --json | jq .key' +
        '\n  naru consume orders --group billing --follow | ./work',
    )
    .action(async (topic: string, given: ConsumeOptions & { json?: boolean }, command: Command) => {
      const options = given.json === true ? { ...given, format: 'record' } : given
      try {
        if (options.search !== undefined) await consumeWithSearch(topic, options.search, options)
        else if (options.group === undefined) await consume(topic, options)
        else await consumeInGroup(topic, options.group, options, command.getOptionValueSource('from') === 'cli')
      } catch (error) {
        // The timeout can also expire after the headers arrived, while the body is being read.
        if (!(error instanceof Error) || error.name !== 'TimeoutError') throw error
        throw new CommandError(`reading the response timed out after ${options.timeout} ms`, EXIT_CODES.tryAgain)
      }
    })
}

/** Reads page by page until the end of the topic or the record limit is reached. */
async function consume(topic: string, options: ConsumeOptions): Promise<void> {
  validateFormatAndIsolation(options)
  validateStartPosition(options)
  if (options.member !== undefined) throw new UsageError('--member requires --group')
  const remote = new ApiClient(options)
  if (options.follow === true) {
    if (options.until !== undefined) throw new UsageError('--until cannot be used with --follow')
    return followTopic(topic, remote, { ...options, limit: parseLimit(options) })
  }
  const path = recordsPath(topic, options)
  let left = parseLimit(options)
  let position: Record<string, string> = {
    from: options.from,
    ...(options.until === undefined ? null : { until: options.until }),
  }
  const formatParams = {
    ...(options.format === 'record' ? { format: 'record' } : null),
    ...(options.tags === undefined ? null : { tags: options.tags }),
    ...(options.isolation === 'uncommitted' ? { isolation: options.isolation } : null),
  }
  for (let stalledFetches = 0; stalledFetches < STALLED_FETCHES_MAX;) {
    const query = new URLSearchParams({ ...position, ...formatParams, limit: String(Math.min(left, 10_000)) })
    for (const key of options.recordKey ?? []) query.append('key', key)
    const response = await remote.send(`${path}?${query}`, NDJSON_REQUEST)
    if (response.headers.has('naru-search-truncated'))
      warn('the search for the last matches stopped at its limit, so older matches may be missing')
    if (options.from !== 'state' && response.headers.has('naru-resets'))
      warn('some records no longer exist; skipping them')
    left -= await printLines(response)
    const before = response.headers.get('naru-before')
    // The cursor would skip the rest of a page that --limit cuts.
    if (before !== null && parseLimit(options) >= Number(options.from.slice('last:'.length)))
      warn(`for older records, use --until ${before}`)
    const cursor = response.headers.get('naru-cursor')
    if (left > 0 && cursor === null)
      warn('later records may be missing, because a proxy has removed the response header Naru-Cursor')
    if (left <= 0 || cursor === null || response.headers.get('naru-state-complete') === 'true') return
    if (response.headers.get('naru-caught-up') === 'true') return warnIfBlockedByTransaction(response.headers)
    // The cursor did not advance, but the broker has not confirmed the end of the topic. Retry with a short wait.
    const isStalled = cursor === position['cursor']
    if (isStalled) stalledFetches++
    const until = response.headers.get('naru-until') ?? position['until']
    position = { cursor, ...(until === undefined ? null : { until }), ...(isStalled ? { wait: '1s' } : null) }
  }
  throw new CommandError(
    'could not read to the end of the topic. A partition may be unavailable (run naru cluster status) or ' +
      'blocked by an open transaction (run naru transaction list).',
  )
}

function consumeWithSearch(topic: string, terms: readonly string[], options: ConsumeOptions): Promise<void> {
  validateFormatAndIsolation(options)
  for (const name of ['follow', 'partition', 'group', 'member'] as const) {
    if (options[name] !== undefined) throw new UsageError(`--${name} cannot be used with --search`)
  }
  const { from, until, tags, isolation } = options
  const query = { isolation, ...(until === undefined ? null : { until }), ...(tags === undefined ? null : { tags }) }
  return searchTopic(topic, new ApiClient(options), { terms, from, query, limit: parseLimit(options) })
}

/**
 * Consumes as a group member. Sends `from` only if the user specified it, because the broker rejects a value that
 * differs from the group's existing setting.
 */
async function consumeInGroup(
  topic: string,
  group: string,
  options: ConsumeOptions,
  isFromGiven: boolean,
): Promise<void> {
  validateFormatAndIsolation(options)
  for (const name of ['until', 'partition'] as const) {
    if (options[name] !== undefined) throw new UsageError(`--${name} cannot be used with --group`)
  }
  await consumeAsMember(new ApiClient(options), {
    topic,
    group,
    member: options.member ?? `naru-${crypto.randomUUID().slice(0, 8)}`,
    from: isFromGiven ? options.from : undefined,
    tags: options.tags,
    format: options.format,
    isolation: options.isolation,
    follow: options.follow === true,
    limit: parseLimit(options),
  })
}

function validateFormatAndIsolation({ format, isolation }: ConsumeOptions): void {
  if (format !== 'value' && format !== 'record') throw new UsageError('--format must be "value" or "record"')
  if (isolation !== 'committed' && isolation !== 'uncommitted') {
    throw new UsageError('--isolation must be committed or uncommitted')
  }
}

function validateStartPosition({ from, partition }: ConsumeOptions): void {
  if (partition === undefined && /^[0-9]+$/.test(from)) {
    throw new UsageError(`--from ${from} is an offset, so it requires --partition (for example, --partition 0)`)
  }
}

function parseLimit({ limit }: ConsumeOptions): number {
  if (limit === undefined) return Number.POSITIVE_INFINITY
  if (/^[1-9][0-9]*$/.test(limit)) return Number(limit)
  throw new UsageError('--limit must be a positive integer')
}

/**
 * Maximum number of fetches that make no progress. Each of them waits one second, which gives a broker time to recover
 * if it is starting or briefly disconnected.
 */
const STALLED_FETCHES_MAX = 10
const LINE_FEED = 10
const NDJSON_REQUEST: RequestInit = { headers: { accept: 'application/x-ndjson' } }

function recordsPath(topic: string, { partition }: ConsumeOptions): string {
  const base = `/v1/topics/${encodeURIComponent(topic)}`
  return partition === undefined ? `${base}/records` : `${base}/partitions/${encodeURIComponent(partition)}/records`
}

/** Prints the response body and returns its number of lines. */
async function printLines(response: Response): Promise<number> {
  const bytes = new Uint8Array(await response.arrayBuffer())
  await printRecords(bytes)
  let lines = 0
  for (let at = bytes.indexOf(LINE_FEED); at >= 0; at = bytes.indexOf(LINE_FEED, at + 1)) lines++
  return lines
}
