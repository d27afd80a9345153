// naru consume TOPIC: prints records, one per line, up to the end of the topic or, with --follow, as they arrive. This file has the
// command's options and the plain read, page by page over HTTP; follow.ts follows, and consume-group.ts reads as a member of a group.
// Options that do not go together are refused before a broker is asked.

import type { Command } from 'commander'
import { CommandFailed, Misused, printRecords, QUIET, warnIfHeld } from '../output.ts'
import { KEY_FILE, Remote, SERVER_DEFAULT } from '../remote.ts'
import { consumeAsMember } from './consume-group.ts'
import { follow } from './follow.ts'
import { search } from './search.ts'

interface ConsumeOptions {
  server: string
  from: string
  until?: string
  follow?: boolean
  format: string
  tags?: string
  partition?: string
  limit?: string
  isolation: string
  group?: string
  member?: string
  search?: string[]
}

export function addConsumeCommand(program: Command): void {
  program
    .command('consume <topic>')
    .description('print the records of a topic, a line each')
    .option(
      '--from <place>',
      'earliest, latest, an offset (with --partition), -N for the last N, or @time such as @-24h (in a group: earliest, latest, none)',
      'earliest',
    )
    .option('--until <place>', 'latest, or @time: where to stop')
    .option('--follow', 'go on as records arrive, through restarts of the broker')
    .option('--format <format>', 'value: a JSON value a line · record: whole records', 'value')
    .option('--tags <tags>', 'only records with one of these tags, separated by commas')
    .option(
      '--search <term>',
      'only records with key=…, contains=… or /json/pointer=…, printed whole; repeated, with all of them',
      (term: string, before: string[] | undefined) => [...(before ?? []), term],
    )
    .option('--partition <number>', 'only this partition')
    .option('--limit <count>', 'stop after so many records')
    .option(
      '--isolation <level>',
      'committed, or uncommitted: also records of transactions that are open, or were aborted',
      'committed',
    )
    .option('--group <group>', 'as a member of this group: go on where it is, and commit what was printed')
    .option('--member <name>', 'the name to join the group under (made up)')
    .option('--json', 'the same as --format record')
    .option(QUIET[0], 'no progress of a search')
    .option('--server <url>', 'the broker', SERVER_DEFAULT)
    .option(...KEY_FILE)
    .addHelpText(
      'after',
      '\nExamples:\n  naru consume log --from -10 --follow\n  naru consume orders --from @-24h --json | jq .key' +
        '\n  naru consume orders --group billing --follow | ./work',
    )
    .action((topic: string, given: ConsumeOptions & { json?: boolean }, command: Command) => {
      const options = given.json === true ? { ...given, format: 'record' } : given
      if (options.search !== undefined) return searchIn(topic, options.search, options)
      if (options.group === undefined) return consume(topic, options)
      return consumeInGroup(topic, options.group, options, command.getOptionValueSource('from') === 'cli')
    })
}

/** Reads page by page until one has reached the end of the topic, or until the limit. */
async function consume(topic: string, options: ConsumeOptions): Promise<void> {
  checkForm(options)
  checkPlace(options)
  if (options.member !== undefined) throw new Misused('--member goes with --group')
  const remote = new Remote(options)
  if (options.follow === true) {
    if (options.until !== undefined) throw new Misused('--until ends and --follow does not: leave one out')
    return follow(topic, remote, { ...options, limit: limitOf(options) })
  }
  const path = pathOf(topic, options)
  let left = limitOf(options)
  let place: Record<string, string> = {
    from: options.from,
    ...(options.until === undefined ? null : { until: options.until }),
  }
  const shape = {
    ...(options.format === 'record' ? { format: 'record' } : null),
    ...(options.tags === undefined ? null : { tags: options.tags }),
    ...(options.isolation === 'uncommitted' ? { isolation: options.isolation } : null),
  }
  for (let stills = 0; stills < STILLS_MAX;) {
    const query = new URLSearchParams({ ...place, ...shape, limit: String(Math.min(left, 10_000)) })
    const response = await remote.send(`${path}?${query}`, ACCEPT)
    left -= await printLines(response)
    const cursor = response.headers.get('naru-cursor')
    if (left <= 0 || cursor === null) return
    if (response.headers.get('naru-caught-up') === 'true') return warnIfHeld(response.headers)
    // Nothing came, and the broker does not know whether there is more: it may be about to.
    const isStill = cursor === place['cursor']
    if (isStill) stills++
    const until = options.until === undefined ? null : { until: options.until }
    place = { cursor, ...until, ...(isStill ? { wait: '1s' } : null) }
  }
  throw new CommandFailed(
    'the broker does not say that this is all: it is cut off or cannot read on (naru cluster status), ' +
      'or a transaction holds records back (naru transaction list)',
  )
}

function searchIn(topic: string, terms: readonly string[], options: ConsumeOptions): Promise<void> {
  checkForm(options)
  for (const name of ['follow', 'partition', 'group', 'member'] as const) {
    if (options[name] !== undefined) throw new Misused(`--${name} does not go with --search`)
  }
  const { from, until, tags, isolation } = options
  const query = { isolation, ...(until === undefined ? null : { until }), ...(tags === undefined ? null : { tags }) }
  return search(topic, new Remote(options), { terms, from, query, limit: limitOf(options) })
}

/** `from` is sent only if it was given: the group has its own, and another one would be refused. */
async function consumeInGroup(
  topic: string,
  group: string,
  options: ConsumeOptions,
  isFromGiven: boolean,
): Promise<void> {
  checkForm(options)
  for (const name of ['until', 'partition'] as const) {
    if (options[name] !== undefined) throw new Misused(`--${name} does not go with --group`)
  }
  await consumeAsMember(new Remote(options), {
    topic,
    group,
    member: options.member ?? `naru-${crypto.randomUUID().slice(0, 8)}`,
    from: isFromGiven ? options.from : undefined,
    tags: options.tags,
    format: options.format,
    isolation: options.isolation,
    follow: options.follow === true,
    limit: limitOf(options),
  })
}

function checkForm({ format, isolation }: ConsumeOptions): void {
  if (format !== 'value' && format !== 'record') throw new Misused('--format is value or record')
  if (isolation !== 'committed' && isolation !== 'uncommitted') {
    throw new Misused('--isolation is committed or uncommitted')
  }
}

function checkPlace({ from, partition }: ConsumeOptions): void {
  if (partition === undefined && /^[0-9]+$/.test(from)) {
    throw new Misused(`--from ${from} is an offset of one partition: add --partition 0, or another`)
  }
}

function limitOf({ limit }: ConsumeOptions): number {
  if (limit === undefined) return Number.POSITIVE_INFINITY
  if (/^[1-9][0-9]*$/.test(limit)) return Number(limit)
  throw new Misused('--limit is a number of records, from 1')
}

/** A broker that was cut off for a moment, or is starting, knows again within so many seconds. */
const STILLS_MAX = 10
const LINE_FEED = 10
const ACCEPT: RequestInit = { headers: { accept: 'application/x-ndjson' } }

function pathOf(topic: string, { partition }: ConsumeOptions): string {
  const base = `/v1/topics/${encodeURIComponent(topic)}`
  return partition === undefined ? `${base}/records` : `${base}/partitions/${encodeURIComponent(partition)}/records`
}

/** Prints a page as it came and returns the number of its lines. */
async function printLines(response: Response): Promise<number> {
  const bytes = new Uint8Array(await response.arrayBuffer())
  await printRecords(bytes)
  let lines = 0
  for (let at = bytes.indexOf(LINE_FEED); at >= 0; at = bytes.indexOf(LINE_FEED, at + 1)) lines++
  return lines
}
