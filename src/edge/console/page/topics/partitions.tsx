// The Partitions tab of a topic, which shows the offsets, leader and replica status of each partition.

import { useState } from 'preact/hooks'
import type { Partition, Topic } from '../../../../../openapi/client/types.gen.ts'
import { mayOnCluster, mayOnTopic } from '../api/access.ts'
import { Chart } from '../charts/chart.tsx'
import { linesOf, useStats } from '../charts/series.ts'
import { count } from '../parts/format.ts'
import { type Column, Table } from '../parts/table.tsx'
import { linkTo } from '../place.ts'
import { AddPartitions } from './add-partitions.tsx'
import { HEALTH } from './topic-columns.tsx'

const COLUMNS: readonly Column<Partition>[] = [
  { title: 'Partition', kind: 'name', cell: ({ partition }) => partition },
  { title: 'Records', kind: 'number', cell: (one) => known(recordsIn(one)) },
  { title: 'Start offset', kind: 'number', cell: ({ logStartOffset }) => logStartOffset ?? '?' },
  { title: 'End offset', kind: 'number', cell: ({ highWatermark }) => highWatermark ?? '?' },
  { title: 'Leader', kind: 'number', cell: ({ leader }) => leader ?? 'none' },
  { title: 'Replicas', cell: (one) => <Replicas partition={one} /> },
  { title: 'Health', cell: (one) => <Health partition={one} /> },
]

interface PartitionsProps {
  readonly topic: Topic
  readonly onChange: () => void
}

export function Partitions({ topic, onChange }: PartitionsProps) {
  const [isAdding, setAdding] = useState(false)
  return (
    <>
      {mayOnCluster('monitor') && <Traffic topic={topic.topic} />}
      <Table
        label="Partitions"
        columns={COLUMNS}
        rows={topic.partitions}
        keyOf={({ partition }) => partition}
        linkOf={({ partition }) => linkTo(['topics', topic.topic], { partition })}
        fills={topic.partitions.length > LONG}
      />
      {mayOnTopic('alter', topic.topic) && (
        <p>
          <button type="button" onClick={() => setAdding(true)}>
            Add partitions…
          </button>
        </p>
      )}
      {isAdding && <AddPartitions topic={topic} onClose={() => setAdding(false)} onDone={onChange} />}
    </>
  )
}

/** Tables with more rows than this are virtualized. */
const LONG = 50

/** Charts the topic's throughput. The broker starts sampling it on the first request. */
function Traffic({ topic }: { topic: string }) {
  const stats = useStats({ topic })
  if (stats === null) return null
  return (
    <div class="charts">
      <Chart
        {...{ title: 'Records/s', names: ['in', 'out'], unit: 'count' }}
        lines={linesOf(stats, { names: ['inRecordsPerS', 'outRecordsPerS'] })}
      />
      <Chart
        {...{ title: 'Bytes/s', names: ['in', 'out'], unit: 'bytes' }}
        lines={linesOf(stats, { names: ['inBytesPerS', 'outBytesPerS'] })}
      />
    </div>
  )
}

function recordsIn({ logStartOffset, highWatermark }: Partition): number | null {
  return logStartOffset === null || highWatermark === null ? null : highWatermark - logStartOffset
}

function known(value: number | null): string {
  return value === null ? '?' : count(value)
}

/** Lists a partition's replicas and highlights those that are out of sync. */
function Replicas({ partition: { replicas, isr, adding } }: { partition: Partition }) {
  return (
    <>
      {replicas.map((broker) => (
        <span
          key={broker}
          class={`broker ${isr.includes(broker) ? '' : 'behind'}`}
          title={isr.includes(broker) ? 'In sync' : adding.includes(broker) ? 'Being added' : 'Out of sync'}
        >
          {broker}
        </span>
      ))}
    </>
  )
}

function Health({ partition: { health, state } }: { partition: Partition }) {
  const [kind, words] = HEALTH[health]
  return (
    <>
      <span class={kind}>{words}</span>
      {state === 'retiring' && <span class="muted">, retiring</span>}
    </>
  )
}
