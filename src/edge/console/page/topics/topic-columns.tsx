// Column definitions for tables of topics.

import type { TopicList, TopicStats } from '../../../../../openapi/client/types.gen.ts'
import { bytes, count, rate } from '../parts/format.ts'
import type { SortedColumn } from '../parts/long-list.tsx'
import { Ago } from '../parts/time.tsx'

type TopicRow = TopicList['topics'][number]

export const HEALTH: Readonly<Record<TopicStats['health'], readonly [kind: string, words: string]>> = {
  ok: ['muted', 'healthy'],
  'under-replicated': ['warn', 'under-replicated'],
  'under-min-isr': ['bad', 'below min ISR'],
  offline: ['bad', 'offline (no leader)'],
  damaged: ['bad', 'corrupt records'],
}

const COLUMNS = {
  partitions: { title: 'Partitions', kind: 'number', cell: ({ partitions }) => partitions },
  records: { title: 'Records', by: 'records', kind: 'number', cell: ({ stats }) => stats && count(stats.records) },
  bytes: { title: 'Size', by: 'bytes', kind: 'number', cell: ({ stats }) => stats && bytes(stats.bytes) },
  in: { title: 'Records in/s', by: 'in', kind: 'number', cell: ({ stats }) => stats && rate(stats.inRecordsPerS) },
  out: { title: 'Records out/s', by: 'out', kind: 'number', cell: ({ stats }) => stats && rate(stats.outRecordsPerS) },
  last: {
    title: 'Last record',
    cell: ({ stats }) => stats?.lastAppendedAt && <Ago at={stats.lastAppendedAt} />,
  },
  health: {
    title: 'Health',
    cell: ({ stats }) => {
      if (stats === undefined) return null
      const [kind, words] = HEALTH[stats.health]
      return <span class={kind}>{words}</span>
    },
  },
} satisfies Readonly<Record<string, SortedColumn<TopicRow>>>

export function topicColumns(names: readonly (keyof typeof COLUMNS)[]): readonly SortedColumn<TopicRow>[] {
  return [
    { title: 'Topic', by: 'name', kind: 'name', cell: ({ topic }) => topic },
    ...names.map((name) => COLUMNS[name]),
  ]
}
