// `naru schedule`: manages recurring schedules and lists delayed records.

import type { Command } from 'commander'
import { limits } from '../../../core/base/index.ts'
import type { CronView, ScheduledListView } from '../../api/schedules/index.ts'
import { parseExactly } from '../exact-json.ts'
import { CommandFailed, print, printJson, printTable, warn } from '../output.ts'
import { KEY_FILE, Remote, SERVER_DEFAULT } from '../remote.ts'
import { wholeNumber } from '../whole-number.ts'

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
}

const pathOf = (name: string): string => `/v1/schedules/${encodeURIComponent(name)}`

export function addScheduleCommand(program: Command): void {
  const group = program.command('schedule').description('manage recurring schedules and list delayed records')
  const sub = (usage: string, description: string): Command =>
    group
      .command(usage)
      .description(description)
      .option('--server <url>', 'broker URL', SERVER_DEFAULT)
      .option(...KEY_FILE)
      .option('--json', 'print JSON')

  sub('put <name>', 'create or replace a recurring schedule')
    .requiredOption('--topic <topic>', 'topic to deliver the record to')
    .requiredOption('--value <value>', 'record value; parsed as JSON if valid, otherwise sent as a string')
    .option('--key <key>', 'record key')
    .option('--cron <expression>', 'cron expression, such as "0 9 * * MON-FRI"')
    .option('--every <duration>', 'fixed interval, such as 15m, instead of --cron')
    .option('--time-zone <zone>', 'time zone of the cron expression, such as Asia/Seoul')
    .option(
      '--missed <policy>',
      'how to handle runs missed during downtime: skip (deliver none), once (deliver one) or all',
    )
    .addHelpText(
      'after',
      '\nExample:\n  naru schedule put report --cron "0 9 * * MON" --topic jobs --value \'{"job":"report"}\'',
    )
    .action(put)

  sub('list', 'list recurring schedules').action(async (options: ScheduleOptions) => {
    const { schedules } = await ask<{ schedules: CronView[] }>(options, 'GET', '/v1/schedules')
    if (options.json === true) return printJson(schedules)
    return printTable(['SCHEDULE', 'WHEN', 'ZONE', 'TOPIC', 'STATE', 'NEXT'], schedules.map(rowOf))
  })

  sub('waiting <topic>', 'list the delayed records that are waiting for delivery to a topic')
    .option('--limit <number>', 'maximum number of records to list', wholeNumber, 1_000)
    .action(async (topic: string, { limit, ...options }: ScheduleOptions & { limit: number }) => {
      const { waiting, isMore } = await waitingFor(options, topic, limit)
      if (isMore) warn(`showing only the first ${waiting.length} delayed records. Increase --limit to see more.`)
      if (options.json === true) return printJson(waiting)
      return printTable(
        ['ID', 'DELIVERY', 'KEY'],
        waiting.map(({ id, deliverAt, key }) => [id, timeText(deliverAt), key ?? '']),
      )
    })

  for (const [verb, description] of [
    ['pause', 'pause a schedule; runs are skipped until it is resumed'],
    ['resume', 'resume a paused schedule at its next run time'],
    ['run', 'deliver the record of a schedule immediately'],
  ] as const) {
    sub(`${verb} <name>`, description).action(async (name: string, options: ScheduleOptions) =>
      show(options, await ask<CronView>(options, 'POST', `${pathOf(name)}/${verb}`)),
    )
  }

  sub('delete <name>', 'delete a schedule; records that it already delivered are not affected').action(
    async (name: string, options: ScheduleOptions) => {
      const deleted = await new Remote(options).call('DELETE', pathOf(name))
      return options.json === true ? printJson(deleted) : print(`deleted ${name}\n`)
    },
  )
}

/**
 * Calls the broker. With `--json`, parses the response losslessly so that numbers in record values keep their
 * precision.
 */
function ask<Answer>(options: ScheduleOptions, method: string, path: string, body?: unknown): Promise<Answer> {
  return new Remote(options).call<Answer>(method, path, body, options.json === true ? parseExactly : JSON.parse)
}

/** Fetches pages of delayed records until `limit` is reached or the list ends. */
async function waitingFor(
  options: ScheduleOptions,
  topic: string,
  limit: number,
): Promise<{ waiting: ScheduledListView['scheduled']; isMore: boolean }> {
  const waiting: ScheduledListView['scheduled'] = []
  for (let after = ''; ;) {
    const left = Math.min(limit - waiting.length, limits.FETCH_RECORDS_DEFAULT)
    const query = new URLSearchParams({ limit: String(left), after })
    const page = await ask<ScheduledListView>(
      options,
      'GET',
      `/v1/topics/${encodeURIComponent(topic)}/scheduled?${query}`,
    )
    waiting.push(...page.scheduled)
    if (page.after === null || waiting.length >= limit) return { waiting, isMore: page.after !== null }
    after = page.after
  }
}

async function put(
  name: string,
  { topic, value, key, cron, every, timeZone, missed, ...options }: PutOptions,
): Promise<void> {
  if ((cron === undefined) === (every === undefined))
    throw new CommandFailed('specify exactly one of --cron and --every')
  const record = { ...(key === undefined ? null : { key }), value: valueOf(value) }
  const body = { cron, every, timeZone, missed, topic, record }
  await show(options, await ask<CronView>(options, 'PUT', pathOf(name), body))
}

function valueOf(text: string): unknown {
  try {
    return parseExactly(text)
  } catch {
    return text
  }
}

async function show(options: ScheduleOptions, view: CronView): Promise<void> {
  if (options.json === true) return printJson(view)
  await printTable(['SCHEDULE', 'WHEN', 'ZONE', 'TOPIC', 'STATE', 'NEXT'], [rowOf(view)])
}

function rowOf({ name, cron, every, timeZone, topic, state, nextTimes }: CronView): string[] {
  const [next] = nextTimes
  return [name, cron ?? `every ${every}`, timeZone, topic, state, next === undefined ? '' : timeText(next)]
}

function timeText(ms: number): string {
  return new Date(ms).toISOString()
}
