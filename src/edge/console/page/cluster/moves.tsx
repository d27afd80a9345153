// Lists the partition reassignments in progress and how much data each still has to copy.

import type { Reassignments } from '../../../../../openapi/client/types.gen.ts'
import { useAnswer } from '../api/answer.ts'
import { bytes } from '../parts/format.ts'
import { type Column, Table } from '../parts/table.tsx'
import { linkTo } from '../place.ts'

type Move = Reassignments['reassignments'][number]

const COLUMNS: readonly Column<Move>[] = [
  { title: 'Partition', cell: ({ topic, partition }) => `${topic}/${partition}` },
  { title: 'To brokers', kind: 'number', cell: ({ adding }) => adding.join(', ') },
  { title: 'From brokers', kind: 'number', cell: ({ removing }) => removing.join(', ') },
  { title: 'Remaining', kind: 'number', cell: ({ bytesToGo }) => (bytesToGo === null ? '?' : bytes(bytesToGo)) },
  { title: 'Progress', cell: (move) => <Progress move={move} /> },
]

export function Moves() {
  const { answer } = useAnswer<Reassignments>('v1/reassignments')
  if (answer === null || answer.reassignments.length === 0) return null
  return (
    <section>
      <h2>Reassignments in progress</h2>
      <Table
        label="Reassignments in progress"
        columns={COLUMNS}
        rows={answer.reassignments}
        keyOf={({ topic, partition }) => `${topic}/${partition}`}
        linkOf={({ topic }) => linkTo(['topics', topic, 'partitions'])}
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
