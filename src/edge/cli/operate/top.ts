// naru top: what goes through a cluster now: its brokers, the busiest topics, the groups that are furthest behind, and what is wrong. It
// draws anew every two seconds on the other screen of the terminal, and leaves nothing behind. Without a terminal it prints once.

import type { Command } from 'commander'
import type { BrokerListView, GroupListView, HealthReportView, StatsView, TopicListView } from '../../wire/index.ts'
import { escaped } from '../../../core/base/index.ts'
import { ageText, bytesText, CommandFailed, EXIT, isTerminal, print, printJson, tableText } from '../output.ts'
import { KEY_FILE, Remote, type RemoteOptions, SERVER_DEFAULT } from '../remote.ts'

interface TopOptions extends RemoteOptions {
  json?: boolean
  once?: boolean
}

const EVERY_MS = 2_000
const ROWS_WITHOUT_TERMINAL = 20
/** What is not of tables: the head, titles, and lines between. */
const OTHER_LINES = 11
const SORTS = ['in', 'out', 'bytes'] as const
const OTHER_SCREEN = '\x1b[?1049h\x1b[?25l'
const FIRST_SCREEN = '\x1b[?25h\x1b[?1049l'

type Sort = (typeof SORTS)[number]

interface Seen {
  readonly health: HealthReportView
  readonly brokers: BrokerListView['brokers']
  readonly stats: StatsView
  readonly topics: TopicListView['topics']
  readonly groups: GroupListView['groups']
}

export function addTopCommand(program: Command): void {
  program
    .command('top')
    .description('what goes through the cluster now: brokers, the busiest topics, the groups that are furthest behind')
    .option('--server <url>', 'any broker of it', SERVER_DEFAULT)
    .option(...KEY_FILE)
    .option('--once', 'print once and end')
    .option('--json', 'print JSON once')
    .addHelpText('after', '\nKeys: s sorts topics by what goes in, out, or is stored; q ends.')
    .action(top)
}

async function top(options: TopOptions): Promise<void> {
  const remote = new Remote(options)
  const seen = await look(remote, 'in', ROWS_WITHOUT_TERMINAL)
  if (options.json === true) return printJson(seen)
  if (options.once === true || !isTerminal || !process.stdin.isTTY) return print(`${textOf(seen, 'in').join('\n')}\n`)
  await watch(remote)
}

async function watch(remote: Remote): Promise<void> {
  let sort: Sort = 'in'
  let wake = (): void => {}
  let isOver = false
  const { stdin } = process
  const onKey = (key: Buffer): void => {
    const text = key.toString()
    if (text === 's') sort = SORTS[(SORTS.indexOf(sort) + 1) % SORTS.length]
    else if (text !== 'q' && text !== '\x03' && text !== '\x1b') return
    else isOver = true
    wake()
  }
  stdin.setRawMode(true)
  stdin.resume()
  stdin.on('data', onKey)
  await print(OTHER_SCREEN)
  try {
    while (!isOver) {
      // A terminal that does not know its size says 0.
      const [rows, columns] = [process.stdout.rows || 24, process.stdout.columns || 80]
      const seen = look(remote, sort, Math.max(3, Math.floor((rows - OTHER_LINES) / 3)))
      const lines = await seen.then((all) => textOf(all, sort), awayText)
      const shown = lines.slice(0, rows - 1).map((line) => `${line.slice(0, columns)}\x1b[K`)
      await print(`\x1b[H${shown.join('\r\n')}\x1b[J`)
      await new Promise<void>((resolve) => {
        const timer = setTimeout(resolve, EVERY_MS)
        wake = () => {
          clearTimeout(timer)
          resolve()
        }
      })
    }
  } finally {
    await print(FIRST_SCREEN)
    stdin.setRawMode(false)
    stdin.pause()
  }
}

/** Who watches a broker that is replaced wants to see it come back. */
function awayText(error: unknown): string[] {
  if (!(error instanceof CommandFailed) || error.exitCode !== EXIT.tryAgain) throw error
  return [escaped(error.message), '', 'It is asked again every two seconds; q ends.']
}

async function look(remote: Remote, sort: Sort, limit: number): Promise<Seen> {
  const [health, { brokers }, stats, { topics }, { groups }] = await Promise.all([
    remote.call<HealthReportView>('GET', '/v1/health'),
    remote.call<BrokerListView>('GET', '/v1/brokers'),
    remote.call<StatsView>('GET', '/v1/stats?since=10s'),
    remote.call<TopicListView>('GET', `/v1/topics?sort=${sort}&limit=${limit}`),
    remote.call<GroupListView>('GET', `/v1/groups?sort=lag&limit=${limit}`),
  ])
  return { health, brokers, stats, topics, groups }
}

function textOf({ health, brokers, stats, topics, groups }: Seen, sort: Sort): string[] {
  const latest = new Map(stats.brokers.map(({ broker, series }) => [broker, latestOf(series)]))
  const [first] = health.findings
  const what = first === undefined ? '' : `: ${escaped(first.what)}`
  const more = health.findings.length > 1 ? ` (and ${health.findings.length - 1} more: naru cluster health)` : ''
  return [
    `${health.status}${what}${more}`,
    '',
    ...tableText(
      ['BROKER', 'STATE', 'LEADS', 'IN/S', 'OUT/S', 'REQUESTS/S', 'P99 ms', 'CPU', 'MEMORY', 'DISK FREE'],
      brokers.map(({ id, state, leads }) => {
        const now = latest.get(id) ?? {}
        return [
          ...[id, state, leads, rate(now['inBytesPerS']), rate(now['outBytesPerS'])],
          ...[whole(now['requestsPerS']), whole(now['produceP99Ms']), now['cpuCores']?.toFixed(2)],
          ...[size(now['memoryBytes']), size(now['diskFreeBytes'])],
        ]
      }),
    ),
    '',
    ...tableText(
      [
        'TOPIC',
        sort === 'in' ? 'IN/S ▾' : 'IN/S',
        sort === 'out' ? 'OUT/S ▾' : 'OUT/S',
        sort === 'bytes' ? 'SIZE ▾' : 'SIZE',
        'HEALTH',
      ],
      topics.map(({ topic, stats: of }) => [
        ...[topic, rate(of?.inBytesPerS), rate(of?.outBytesPerS), size(of?.bytes), of?.health],
      ]),
    ),
    '',
    ...tableText(
      ['GROUP', 'STATE', 'MEMBERS', 'BEHIND', 'FOR'],
      groups.map(({ group, state, members, stats: of }) => [group, state, members, of?.lagRecords, ageText(of?.lagMs)]),
    ),
  ]
}

/** A broker that has just started has none. */
function latestOf(series: StatsView['brokers'][number]['series']): Readonly<Record<string, number>> {
  const known = Object.entries(series).map(
    ([name, values]) => [name, values.findLast((value) => value !== null)] as const,
  )
  return Object.fromEntries(known.filter((one): one is [string, number] => typeof one[1] === 'number'))
}

function whole(value: number | undefined): number | undefined {
  return value === undefined ? undefined : Math.round(value)
}

function size(bytes: number | undefined): string | undefined {
  return bytes === undefined ? undefined : bytesText(Math.round(bytes))
}

const rate = size
