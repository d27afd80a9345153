// The table of brokers. Data that only a broker itself has, such as its disk usage, is fetched separately for each row.

import type { Broker, BrokerList } from '../../../../../openapi/client/types.gen.ts'
import { path } from '../api/address.ts'
import { useAnswer } from '../api/answer.ts'
import { bytes, count, span } from '../parts/format.ts'
import { type Column, Table } from '../parts/table.tsx'
import { linkTo } from '../place.ts'

type Row = BrokerList['brokers'][number]

const EVERY_MS = 10_000

const COLUMNS: readonly Column<Row>[] = [
  { title: 'Broker', kind: 'name', cell: ({ id }) => id },
  {
    title: 'State',
    cell: ({ state }) => <span class={state === 'live' ? 'good' : 'bad'}>{state === 'live' ? 'live' : 'down'}</span>,
  },
  { title: 'Role', cell: ({ isController, isVoter }) => (isController ? 'controller' : isVoter ? 'voter' : '') },
  { title: 'Leaders', kind: 'number', cell: ({ leads }) => count(leads) },
  { title: 'Replicas', kind: 'number', cell: ({ replicas }) => count(replicas) },
  { title: 'Disk free', kind: 'number', cell: ({ id }) => <OfProcess id={id} tell={diskText} /> },
  { title: 'Memory', kind: 'number', cell: ({ id }) => <OfProcess id={id} tell={memoryText} /> },
  { title: 'Uptime', kind: 'number', cell: ({ id }) => <OfProcess id={id} tell={uptimeText} /> },
  { title: 'Rack', cell: ({ rack }) => rack },
  { title: 'Address', kind: 'code', cell: ({ address }) => address },
]

export function Brokers({ brokers }: { brokers: readonly Row[] }) {
  return (
    <Table
      label="Brokers"
      columns={COLUMNS}
      rows={brokers}
      keyOf={({ id }) => id}
      linkOf={({ id }) => linkTo(['cluster', id])}
    />
  )
}

type Process = NonNullable<Broker['process']>

/** A cell that shows one process metric of a broker. The cells of a row share a single request. */
function OfProcess({ id, tell }: { id: number; tell: (process: Process) => string }) {
  const { answer } = useAnswer<Broker>(path`v1/brokers/${id}`, EVERY_MS)
  return <>{answer?.process ? tell(answer.process) : ''}</>
}

function diskText({ disk }: Process): string {
  return `${Math.round((100 * disk.freeBytes) / disk.totalBytes)}%`
}

function memoryText({ memoryBytes }: Process): string {
  return memoryBytes === null ? '' : bytes(memoryBytes)
}

function uptimeText({ startedAt }: Process): string {
  return span(Date.now() - Date.parse(startedAt))
}
