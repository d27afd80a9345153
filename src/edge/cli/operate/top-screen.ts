// Fetches the data for `naru top` and renders it as text lines: all lists, one list, or the details of one row.

import { escapeControlChars } from '../../../core/foundation/base/index.ts'
import type {
  BrokerListView,
  HealthReportView,
  StatsView,
  TopicListView,
  TopicView,
  GroupListView,
  GroupDetailsView,
} from '../../wire/index.ts'
import type { BrokerView } from '../../frontends/api/replication/index.ts'
import { buildGroupLagTable } from '../groups/group.ts'
import { formatAge, formatBytes, type TableCell, type TableData, formatTable } from '../output.ts'
import { buildPartitionsTable } from '../records/topic.ts'
import type { ApiClient } from '../api-client.ts'
import { type TopListKind, selectedRowIndex, type TopSortOrder, type TopViewState } from './top-keys.ts'

interface TopSnapshot {
  readonly health: HealthReportView
  readonly brokers: BrokerListView['brokers']
  readonly stats: StatsView
  readonly topics: TopicListView['topics']
  readonly groups: GroupListView['groups']
}

export interface TopScreen {
  readonly lines: readonly string[]
  /** Names of the selectable rows, in display order. */
  readonly names: readonly string[]
}

const ALL_LISTS: readonly TopListKind[] = ['brokers', 'topics', 'groups']
/**
 * Number of screen lines that the header, titles and spacing occupy. The first value applies if all lists are shown,
 * and the second if only one is.
 */
const [OTHER_LINES, OTHER_LINES_OF_ONE] = [11, 3]
const SELECTION_MARKER = '> '

export async function fetchTopSnapshot(
  remote: ApiClient,
  { sort, filter }: TopViewState,
  limit: number,
): Promise<TopSnapshot> {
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
export function renderTopSnapshot(snapshot: TopSnapshot, sort: TopSortOrder, width: number): string[] {
  return [
    formatHealthLine(snapshot),
    ...ALL_LISTS.flatMap((list) => ['', ...formatTable(...buildListTable(snapshot, list, sort), width)]),
  ]
}

/** Fetches the data for `view` and renders the screen. If all lists are shown, only topics are selectable. */
export async function renderTopScreen(
  remote: ApiClient,
  view: TopViewState,
  height: number,
  width: number,
): Promise<TopScreen> {
  const markable = view.list ?? 'topics'
  if (view.isOpen && view.selected !== null) {
    const detail = formatTable(...(await fetchDetailTable(remote, markable, view.selected)), width)
    return { lines: [`${markable.slice(0, -1)} ${escapeControlChars(view.selected)}`, '', ...detail], names: [] }
  }
  const limit = view.list === null ? Math.floor((height - OTHER_LINES) / 2) : height - OTHER_LINES_OF_ONE
  const all = await fetchTopSnapshot(remote, view, Math.min(Math.max(3, limit), 100))
  const brokers = all.brokers.filter(({ id }) => view.list === null || String(id).includes(view.filter))
  const snapshot = { ...all, brokers }
  const names = buildListTable(snapshot, markable, view.sort)[1].map(([name]) => String(name))
  const linesOf = (list: TopListKind): string[] => {
    const at = list === markable ? selectedRowIndex(view, names) + 1 : -1
    const lines = formatTable(...buildListTable(snapshot, list, view.sort), width - SELECTION_MARKER.length)
    return [
      '',
      ...lines.map((line, row) => (row === at ? SELECTION_MARKER : ' '.repeat(SELECTION_MARKER.length)) + line),
    ]
  }
  return {
    lines: [formatHealthLine(snapshot), ...(view.list === null ? ALL_LISTS : [view.list]).flatMap(linesOf)],
    names,
  }
}

function formatHealthLine({ health }: TopSnapshot): string {
  const { status } = health
  const findings = health.causes
  const what = findings.length === 0 ? '' : `: ${escapeControlChars(findings[0].what)}`
  const more = findings.length > 1 ? ` (and ${findings.length - 1} more: naru cluster health)` : ''
  return `${status}${what}${more}`
}

function buildListTable(
  { brokers, stats, topics, groups }: TopSnapshot,
  list: TopListKind,
  sort: TopSortOrder,
): TableData {
  if (list === 'groups') {
    return [
      ['GROUP', 'STATE', 'MEMBERS', 'LAG', 'LAG TIME'],
      groups.map(({ group, state, members, stats: of }) => [
        group,
        state,
        members,
        of?.lagRecords,
        formatAge(of?.lagMs),
      ]),
    ]
  }
  if (list === 'topics') {
    const title = (text: string, by: TopSortOrder): string => (by === sort ? `${text} ▾` : text)
    return [
      ['TOPIC', title('IN/S', 'in'), title('OUT/S', 'out'), title('SIZE', 'bytes'), 'HEALTH'],
      topics.map(({ topic, stats: of }) => [
        topic,
        formatOptionalBytes(of?.inBytesPerS),
        formatOptionalBytes(of?.outBytesPerS),
        formatOptionalBytes(of?.bytes),
        of?.health,
      ]),
    ]
  }
  const latest = new Map(stats.brokers.map(({ broker, series }) => [broker, latestValues(series)]))
  return [
    ['BROKER', 'STATE', 'LEADS', 'IN/S', 'OUT/S', 'REQ/S', 'P99 ms', 'CPU', 'MEMORY', 'DISK FREE'],
    brokers.map(({ id, state, leads }) => {
      const now = latest.get(id) ?? {}
      return [
        id,
        state,
        leads,
        formatOptionalBytes(now['inBytesPerS']),
        formatOptionalBytes(now['outBytesPerS']),
        roundOptional(now['requestsPerS']),
        roundOptional(now['produceP99Ms']),
        now['cpuCores']?.toFixed(2),
        formatOptionalBytes(now['memoryBytes']),
        formatOptionalBytes(now['diskFreeBytes']),
      ]
    }),
  ]
}

async function fetchDetailTable(remote: ApiClient, list: TopListKind, name: string): Promise<TableData> {
  const path = `/v1/${list}/${encodeURIComponent(name)}`
  if (list === 'topics') return buildPartitionsTable(await remote.call<TopicView>('GET', path))
  if (list === 'groups') return buildGroupLagTable(await remote.call<GroupDetailsView>('GET', path))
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
  const details: Record<string, TableCell> = {
    address,
    rack,
    drains,
    leads,
    replicas,
    moving,
    version: of?.version,
    started: of?.startedAt,
    descriptors: of && `${of.openDescriptors ?? '?'} of ${of.descriptorsMax ?? '?'}`,
    disk:
      of &&
      `${of.disk.state}, ${formatOptionalBytes(of.disk.freeBytes)} of ${formatOptionalBytes(of.disk.totalBytes)} free`,
  }
  return [['state', state], Object.entries(details)]
}

/** Returns the latest non-null value of each series. A broker that has just started has no values. */
function latestValues(series: StatsView['brokers'][number]['series']): Readonly<Record<string, number>> {
  const known = Object.entries(series).map(
    ([name, values]) => [name, values.findLast((value) => value !== null)] as const,
  )
  return Object.fromEntries(known.filter((one): one is [string, number] => typeof one[1] === 'number'))
}

function roundOptional(value: number | undefined): number | undefined {
  return value === undefined ? undefined : Math.round(value)
}

function formatOptionalBytes(bytes: number | undefined): string | undefined {
  return bytes === undefined ? undefined : formatBytes(Math.round(bytes))
}
