// Lists the partition reassignments in progress and how much data each still has to copy.

import type { Reassignments } from '../../../../../openapi/client/types.gen.ts'
import { usePolledResource } from '../api/polling.ts'
import { formatBytes } from '../parts/format.ts'
import { type TableColumn, DataTable } from '../parts/table.tsx'
import { buildRouteLink } from '../router.ts'

type Move = Reassignments['reassignments'][number]

const COLUMNS: readonly TableColumn<Move>[] = [
  { title: 'Partition', cell: ({ topic, partition }) => `${topic}/${partition}` },
  { title: 'To brokers', kind: 'number', cell: ({ adding }) => adding.join(', ') },
  { title: 'From brokers', kind: 'number', cell: ({ removing }) => removing.join(', ') },
  { title: 'Remaining', kind: 'number', cell: ({ bytesToGo }) => (bytesToGo === null ? '?' : formatBytes(bytesToGo)) },
  { title: 'Progress', cell: (move) => <Progress move={move} /> },
]

export function ReassignmentTable() {
  const { answer } = usePolledResource<Reassignments>('v1/reassignments')
  if (answer === null || answer.reassignments.length === 0) return null
  return (
    <section>
      <h2>Reassignments in progress</h2>
      <DataTable
        label="Reassignments in progress"
        columns={COLUMNS}
        rows={answer.reassignments}
        keyOf={({ topic, partition }) => `${topic}/${partition}`}
        linkOf={({ topic }) => buildRouteLink(['topics', topic, 'partitions'])}
      />
    </section>
  )
}

function Progress({ move }: { move: Move }) {
  const { topic, partition, bytes: all, bytesToGo } = move
  if (all === null || bytesToGo === null) return null
  return (
    <progress max={Math.max(all, 1)} value={all - bytesToGo} aria-label={`Reassignment of ${topic}/${partition}`} />
  )
}
