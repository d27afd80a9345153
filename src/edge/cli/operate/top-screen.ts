// Fetches the data for `naru top` and renders it as text lines: all lists, one list, or the details of one row.

import { escaped } from '../../../core/base/index.ts'
import type { BrokerListView, HealthReportView, StatsView, TopicListView, TopicView } from '../../wire/index.ts'
import type { BrokerView } from '../../api/replication/index.ts'
import type { GroupListView, GroupShownView } from '../../api/groups/index.ts'
import { lagTable } from '../groups/group.ts'
import { ageText, bytesText, type Cell, type Table, tableText } from '../output.ts'
import { partitionsTable } from '../records/topic.ts'
import type { Remote } from '../remote.ts'
import { type List, markedAt, type Sort, type View } from './top-keys.ts'

interface Seen {
  readonly health: HealthReportView
  readonly brokers: BrokerListView['brokers']
  readonly stats: StatsView
  readonly topics: TopicListView['topics']
  readonly groups: GroupListView['groups']
}

export interface Screen {
  readonly lines: readonly string[]
  /** Names of the selectable rows, in display order. */
  readonly names: readonly string[]
}

const ALL: readonly List[] = ['brokers', 'topics', 'groups']
/** Number of screen lines used by the header, titles and spacing, when showing all lists and when showing one. */
const [OTHER_LINES, OTHER_LINES_OF_ONE] = [11, 3]
const MARK = '> '

export async function look(remote: Remote, { sort, filter }: View, limit: number): Promise<Seen> {
  const only = `limit=${limit}${filter === '' ? '' : `&q=${filter}`}`
  const [health, { brokers }, stats, { topics }, { groups }] = await Promise.all([
    remote.call<HealthReportView>('GET', '/v1/health'),
    remote.call<BrokerListView>('GET', '/v1/brokers'),
    remote.call<StatsView>('GET', '/v1/stats?since=10s'),
    remote.call<TopicListView>('GET', `/v1/topics?sort=${sort}&${only}`),
    remote.call<GroupListView>('GET', `/v1/groups?sort=lag&${only}`),
  ])
  return { health, brokers, stats, topics, groups }
}

/** Renders all lists without a selection marker, for non-interactive output. */
export function onceLines(seen: Seen, sort: Sort, width: number): string[] {
  return [headOf(seen), ...ALL.flatMap((list) => ['', ...tableText(...tableOf(seen, list, sort), width)])]
}

/** Fetches the data for `view` and renders the screen. If all lists are shown, only topics are selectable. */
export async function screenOf(remote: Remote, view: View, height: number, width: number): Promise<Screen> {
  const markable = view.list ?? 'topics'
  if (view.isOpen && view.marked !== null) {
    const detail = tableText(...(await detailOf(remote, markable, view.marked)), width)
    return { lines: [`${markable.slice(0, -1)} ${escaped(view.marked)}`, '', ...detail], names: [] }
  }
  const limit = view.list === null ? Math.floor((height - OTHER_LINES) / 2) : height - OTHER_LINES_OF_ONE
  const all = await look(remote, view, Math.min(Math.max(3, limit), 100))
  const brokers = all.brokers.filter(({ id }) => view.list === null || String(id).includes(view.filter))
  const seen = { ...all, brokers }
  const names = tableOf(seen, markable, view.sort)[1].map(([name]) => String(name))
  const linesOf = (list: List): string[] => {
    const at = list === markable ? markedAt(view, names) + 1 : -1
    const lines = tableText(...tableOf(seen, list, view.sort), width - MARK.length)
    return ['', ...lines.map((line, row) => (row === at ? MARK : ' '.repeat(MARK.length)) + line)]
  }
  return { lines: [headOf(seen), ...(view.list === null ? ALL : [view.list]).flatMap(linesOf)], names }
}

function headOf({ health }: Seen): string {
  const { status } = health
  const findings = health.causes ?? health.findings
  const what = findings.length === 0 ? '' : `: ${escaped(findings[0].what)}`
  const more = findings.length > 1 ? ` (and ${findings.length - 1} more: naru cluster health)` : ''
  return `${status}${what}${more}`
}

function tableOf({ brokers, stats, topics, groups }: Seen, list: List, sort: Sort): Table {
  if (list === 'groups') {
    return [
      ['GROUP', 'STATE', 'MEMBERS', 'LAG', 'LAG TIME'],
      groups.map(({ group, state, members, stats: of }) => [group, state, members, of?.lagRecords, ageText(of?.lagMs)]),
    ]
  }
  if (list === 'topics') {
    const title = (text: string, by: Sort): string => (by === sort ? `${text} ▾` : text)
    return [
      ['TOPIC', title('IN/S', 'in'), title('OUT/S', 'out'), title('SIZE', 'bytes'), 'HEALTH'],
      topics.map(({ topic, stats: of }) => [
        topic,
        size(of?.inBytesPerS),
        size(of?.outBytesPerS),
        size(of?.bytes),
        of?.health,
      ]),
    ]
  }
  const latest = new Map(stats.brokers.map(({ broker, series }) => [broker, latestOf(series)]))
  return [
    ['BROKER', 'STATE', 'LEADS', 'IN/S', 'OUT/S', 'REQ/S', 'P99 ms', 'CPU', 'MEMORY', 'DISK FREE'],
    brokers.map(({ id, state, leads }) => {
      const now = latest.get(id) ?? {}
      return [
        id,
        state,
        leads,
        size(now['inBytesPerS']),
        size(now['outBytesPerS']),
        whole(now['requestsPerS']),
        whole(now['produceP99Ms']),
        now['cpuCores']?.toFixed(2),
        size(now['memoryBytes']),
        size(now['diskFreeBytes']),
      ]
    }),
  ]
}

async function detailOf(remote: Remote, list: List, name: string): Promise<Table> {
  const path = `/v1/${list}/${encodeURIComponent(name)}`
  if (list === 'topics') return partitionsTable(await remote.call<TopicView>('GET', path))
  if (list === 'groups') return lagTable(await remote.call<GroupShownView>('GET', path))
  const {
    state,
    address,
    rack,
    drains,
    leads,
    replicas,
    moving,
    process: of,
  } = await remote.call<BrokerView>('GET', path)
  const told: Record<string, Cell> = {
    address,
    rack,
    drains,
    leads,
    replicas,
    moving,
    version: of?.version,
    started: of?.startedAt,
    descriptors: of && `${of.openDescriptors ?? '?'} of ${of.descriptorsMax ?? '?'}`,
    disk: of && `${of.disk.state}, ${size(of.disk.freeBytes)} of ${size(of.disk.totalBytes)} free`,
  }
  return [['state', state], Object.entries(told)]
}

/** Returns the latest non-null value of each series. A broker that has just started has no values. */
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
