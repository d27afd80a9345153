// Column definitions for tables of topics.

import type { TopicList, TopicStats } from '../../../../../openapi/client/types.gen.ts'
import { formatBytes, formatCount, formatRate } from '../parts/format.ts'
import type { SortableColumn } from '../parts/paged-list.tsx'
import { SampledTime } from '../parts/time.tsx'

type TopicRow = TopicList['topics'][number]

export const TOPIC_HEALTH_LABELS: Readonly<Record<TopicStats['health'], readonly [kind: string, words: string]>> = {
  ok: ['muted', 'healthy'],
  'under-replicated': ['warn', 'under-replicated'],
  'under-min-isr': ['bad', 'below min ISR'],
  offline: ['bad', 'offline (no leader)'],
  damaged: ['bad', 'corrupt records'],
}

const COLUMNS = {
  partitions: { title: 'Partitions', kind: 'number', cell: ({ partitions }) => partitions },
  records: {
    title: 'Records',
    by: 'records',
    kind: 'number',
    cell: ({ stats }) => stats && `${stats.isEstimate ? '~' : ''}${formatCount(stats.records)}`,
  },
  bytes: { title: 'Size', by: 'bytes', kind: 'number', cell: ({ stats }) => stats && formatBytes(stats.bytes) },
  in: {
    title: 'Records in/s',
    by: 'in',
    kind: 'number',
    cell: ({ stats }) => stats && formatRate(stats.inRecordsPerS),
  },
  out: {
    title: 'Records out/s',
    by: 'out',
    kind: 'number',
    cell: ({ stats }) => stats && formatRate(stats.outRecordsPerS),
  },
  last: {
    title: 'Last record',
    cell: ({ stats }) => stats?.lastAppendedAt && <SampledTime at={stats.lastAppendedAt} />,
  },
  health: {
    title: 'Health',
    cell: ({ stats }) => {
      if (stats === undefined) return null
      const [kind, words] = TOPIC_HEALTH_LABELS[stats.health]
      return <span class={kind}>{words}</span>
    },
  },
} satisfies Readonly<Record<string, SortableColumn<TopicRow>>>

export function topicColumns(names: readonly (keyof typeof COLUMNS)[]): readonly SortableColumn<TopicRow>[] {
  return [
    { title: 'Topic', by: 'name', kind: 'name', cell: ({ topic }) => topic },
    ...names.map((name) => COLUMNS[name]),
  ]
}
