// naru schedule …: schedules that repeat, and records that are delivered later.

import type { Command } from 'commander'
import { limits } from '../../../core/base/index.ts'
import type { CronView, ScheduledListView } from '../../wire/index.ts'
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
  const group = program.command('schedule').description('deliver records again and again, or look at those that wait')
  const sub = (usage: string, description: string): Command =>
    group
      .command(usage)
      .description(description)
      .option('--server <url>', 'the broker', SERVER_DEFAULT)
      .option(...KEY_FILE)
      .option('--json', 'print JSON')

  sub('put <name>', 'make a schedule, or put another in its place')
    .requiredOption('--topic <topic>', 'where its record goes')
    .requiredOption('--value <value>', 'the value of the record: JSON, or else text')
    .option('--key <key>', 'the key of the record')
    .option('--cron <expression>', 'when, such as "0 9 * * MON-FRI"')
    .option('--every <duration>', 'in place of that: every so often, such as 15m')
    .option('--time-zone <zone>', 'whose calendar that is, such as Asia/Seoul')
    .option('--missed <what>', 'times at which no broker was there: skip, once or all')
    .addHelpText(
      'after',
      '\nExample:\n  naru schedule put report --cron "0 9 * * MON" --topic jobs --value \'{"job":"report"}\'',
    )
    .action(put)

  sub('list', 'all schedules').action(async (options: ScheduleOptions) => {
    const { schedules } = await ask<{ schedules: CronView[] }>(options, 'GET', '/v1/schedules')
    if (options.json === true) return printJson(schedules)
    return printTable(['SCHEDULE', 'WHEN', 'ZONE', 'TOPIC', 'STATE', 'NEXT'], schedules.map(rowOf))
  })

  sub('waiting <topic>', 'records that are delivered to a topic later')
    .option('--limit <number>', 'how many at most', wholeNumber, 1_000)
    .action(async (topic: string, { limit, ...options }: ScheduleOptions & { limit: number }) => {
      const { waiting, isMore } = await waitingFor(options, topic, limit)
      if (isMore) warn(`more wait than these first ${waiting.length}: --limit says how many are listed`)
      if (options.json === true) return printJson(waiting)
      return printTable(
        ['ID', 'DELIVERY', 'KEY'],
        waiting.map(({ id, deliverAt, key }) => [id, timeText(deliverAt), key ?? '']),
      )
    })

  for (const [verb, description] of [
    ['pause', 'let its times pass'],
    ['resume', 'go on with its next time'],
    ['run', 'deliver its record now'],
  ] as const) {
    sub(`${verb} <name>`, description).action(async (name: string, options: ScheduleOptions) =>
      show(options, await ask<CronView>(options, 'POST', `${pathOf(name)}/${verb}`)),
    )
  }

  sub('delete <name>', 'delete a schedule; what it has delivered stays').action(
    async (name: string, options: ScheduleOptions) => {
      const deleted = await new Remote(options).call('DELETE', pathOf(name))
      return options.json === true ? printJson(deleted) : print(`deleted ${name}\n`)
    },
  )
}

/** What is printed as JSON has the numbers of its records as they were sent. */
function ask<Answer>(options: ScheduleOptions, method: string, path: string, body?: unknown): Promise<Answer> {
  return new Remote(options).call<Answer>(method, path, body, options.json === true ? parseExactly : JSON.parse)
}

/** As many pages of the list as it takes. */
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
  if ((cron === undefined) === (every === undefined)) throw new CommandFailed('give --cron or --every')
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
