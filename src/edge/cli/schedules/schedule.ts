// `naru schedule`: manages recurring schedules and lists, counts and cancels delayed records.

import type { Command } from 'commander'
import type { ScheduledAllCancelled, ScheduleList } from '../../../../openapi/client/types.gen.ts'
import { limits } from '../../../core/foundation/base/index.ts'
import type { CronScheduleResponse, ScheduledRecordListView } from '../../frontends/api/schedules/index.ts'
import { parseBareValue, parseJsonLossless } from '../exact-json.ts'
import { confirmByTypingName, SKIP_CONFIRMATION_OPTION } from '../confirm.ts'
import { formatRecordCount, print, printJson, printTable, UsageError, warn } from '../output.ts'
import { ApiClient } from '../api-client.ts'
import { createRemoteSubcommandFactory } from '../remote-command.ts'
import { parseNonNegativeIntegerOption } from '../non-negative-integer.ts'

interface ScheduleOptions {
  server: string
  json?: boolean
}

interface PutOptions extends ScheduleOptions {
  topic: string
  value: string
  key?: string
  cron?: string
  every?: string
  timeZone?: string
  missed?: string
  ifWaiting?: string
}

const schedulePath = (name: string): string => `/v1/schedules/${encodeURIComponent(name)}`
const delayedPath = (topic: string): string => `/v1/topics/${encodeURIComponent(topic)}/scheduled`

export function addScheduleCommand(program: Command): void {
  const group = program.command('schedule').description('manage recurring schedules and list delayed records')
  const sub = createRemoteSubcommandFactory(group)

  sub('put <name>', 'create or replace a recurring schedule')
    .requiredOption('--topic <topic>', 'topic to deliver the record to')
    .requiredOption('--value <value>', 'record value; parsed as JSON if valid, otherwise sent as a string')
    .option('--key <key>', 'record key')
    .option('--cron <expression>', 'cron expression, such as "0 9 * * MON-FRI"')
    .option('--every <duration>', 'fixed interval, such as 15m, instead of --cron')
    .option('--time-zone <zone>', 'time zone of the cron expression, such as Asia/Seoul')
    .option(
      '--missed <policy>',
      'how to handle runs missed during downtime: "skip" (deliver none), "once" (deliver only the latest) or "all"',
    )
    .option('--if-waiting <policy>', 'what a run does while the previous job has yet to start: "add" or "skip"')
    .addHelpText(
      'after',
      '\nExample:\n  naru schedule put report --cron "0 9 * * MON" --topic jobs --value \'{"job":"report"}\'',
    )
    .action(put)

  sub('list', 'list recurring schedules').action(async (options: ScheduleOptions) => {
    const { schedules } = await callBroker<ScheduleList>(options, 'GET', '/v1/schedules')
    if (options.json === true) return printJson(schedules)
    return printTable(['SCHEDULE', 'WHEN', 'ZONE', 'TOPIC', 'STATE', 'NEXT'], schedules.map(rowOf))
  })

  sub('waiting <topic>', 'list the delayed records that are waiting for delivery to a topic')
    .option('--limit <number>', 'maximum number of records to list', parseNonNegativeIntegerOption, 1_000)
    .action(async (topic: string, { limit, ...options }: ScheduleOptions & { limit: number }) => {
      const { waiting, isMore } = await listDelayedRecords(options, topic, limit)
      if (isMore) warn(`showing only the first ${waiting.length} delayed records. Increase --limit to see more.`)
      if (options.json === true) return printJson(waiting)
      const hasCancelled = waiting.some(({ cancelledIn }) => cancelledIn !== undefined)
      return printTable(
        ['ID', 'DELIVERY', 'KEY', ...(hasCancelled ? ['CANCELLED IN'] : [])],
        waiting.map(({ id, deliverAt, key, cancelledIn = [] }) => [
          id,
          formatTime(deliverAt),
          key ?? '',
          ...(hasCancelled ? [cancelledIn.join()] : []),
        ]),
      )
    })

  sub('count-waiting <topic>', 'count the delayed records that are waiting for delivery to a topic').action(
    async (topic: string, options: ScheduleOptions) => {
      const path = `${delayedPath(topic)}?limit=1&count=true`
      const { count } = await new ApiClient(options).call<ScheduledRecordListView>('GET', path)
      return options.json === true ? printJson({ count }) : print(`${count}\n`)
    },
  )

  sub('cancel-waiting <topic>', 'cancel all delayed records that are waiting for delivery to a topic')
    .option(...SKIP_CONFIRMATION_OPTION)
    .action(async (topic: string, options: ScheduleOptions & { yes?: boolean }) => {
      await confirmByTypingName(options, topic, () => `Cancel all delayed records of topic ${topic}?`)
      const done = await new ApiClient(options).call<ScheduledAllCancelled>('DELETE', delayedPath(topic))
      return options.json === true ? printJson(done) : print(`cancelled ${formatRecordCount(done.count)}\n`)
    })

  for (const [verb, description] of [
    ['pause', 'pause a schedule; runs are skipped until it is resumed'],
    ['resume', 'resume a paused schedule at its next run time'],
  ] as const) {
    sub(`${verb} <name>`, description).action(async (name: string, options: ScheduleOptions) =>
      printSchedule(options, await callBroker<CronScheduleResponse>(options, 'POST', `${schedulePath(name)}/${verb}`)),
    )
  }

  sub('run <name>', 'deliver the record of a schedule immediately')
    .option('--idempotency-key <key>', 'make the command safe to retry: for a day, the same key causes no second run')
    .action(run)

  sub('delete <name>', 'delete a schedule; records that it already delivered are not affected').action(
    async (name: string, options: ScheduleOptions) => {
      const deleted = await new ApiClient(options).call('DELETE', schedulePath(name))
      return options.json === true ? printJson(deleted) : print(`deleted ${name}\n`)
    },
  )
}

async function run(name: string, options: ScheduleOptions & { idempotencyKey?: string }): Promise<void> {
  const { idempotencyKey = crypto.randomUUID() } = options
  if (!/^[ -~]+$/.test(idempotencyKey.trim())) throw new UsageError('--idempotency-key must be printable ASCII text')
  const headers = { 'idempotency-key': idempotencyKey }
  await printSchedule(options, await callBroker(options, 'POST', `${schedulePath(name)}/run`, undefined, headers))
}

/**
 * Calls the broker. With `--json`, parses the response losslessly so that numbers in record values keep their
 * precision.
 */
function callBroker<Result>(
  options: ScheduleOptions,
  method: string,
  path: string,
  body?: unknown,
  headers?: Record<string, string>,
): Promise<Result> {
  const parse = options.json === true ? parseJsonLossless : JSON.parse
  return new ApiClient(options).call<Result>(method, path, body, parse, headers)
}

/** Fetches pages of delayed records until `limit` is reached or the list ends. */
async function listDelayedRecords(
  options: ScheduleOptions,
  topic: string,
  limit: number,
): Promise<{ waiting: ScheduledRecordListView['scheduled']; isMore: boolean }> {
  const waiting: ScheduledRecordListView['scheduled'] = []
  for (let after = ''; ;) {
    const left = Math.min(limit - waiting.length, limits.FETCH_RECORDS_DEFAULT)
    const query = new URLSearchParams({ limit: String(left), after })
    const page = await callBroker<ScheduledRecordListView>(options, 'GET', `${delayedPath(topic)}?${query}`)
    waiting.push(...page.scheduled)
    if (page.after === null || waiting.length >= limit) return { waiting, isMore: page.after !== null }
    after = page.after
  }
}

async function put(
  name: string,
  { topic, value, key, cron, every, timeZone, missed, ifWaiting, ...options }: PutOptions,
): Promise<void> {
  if ((cron === undefined) === (every === undefined)) throw new UsageError('specify exactly one of --cron and --every')
  const record = { ...(key === undefined ? null : { key }), value: parseBareValue(value) }
  const body = { cron, every, timeZone, missed, ifWaiting, topic, record }
  await printSchedule(options, await callBroker<CronScheduleResponse>(options, 'PUT', schedulePath(name), body))
}

async function printSchedule(options: ScheduleOptions, view: CronScheduleResponse): Promise<void> {
  if (options.json === true) return printJson(view)
  await printTable(['SCHEDULE', 'WHEN', 'ZONE', 'TOPIC', 'STATE', 'NEXT'], [rowOf(view)])
}

function rowOf({ name, cron, every, timeZone, topic, state, nextTimes }: CronScheduleResponse): string[] {
  const [next] = nextTimes
  return [name, cron ?? `every ${every}`, timeZone, topic, state, next === undefined ? '' : formatTime(next)]
}

function formatTime(ms: number): string {
  return new Date(ms).toISOString()
}
