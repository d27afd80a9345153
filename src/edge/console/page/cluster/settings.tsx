// Shows a broker's startup settings and build information. Explicitly configured settings are listed first.

import { useState } from 'preact/hooks'
import type { BrokerList, BrokerSetting, BrokerSettings } from '../../../../../openapi/client/types.gen.ts'
import { withQuery } from '../api/address.ts'
import { useAnswer } from '../api/answer.ts'
import { Figure } from '../parts/figure.tsx'
import { spelt } from '../parts/format.ts'
import { Loading, Refusal } from '../parts/notice.tsx'
import { type Column, Table } from '../parts/table.tsx'
import { go, linkWith, place } from '../place.ts'

/** Settings change only when a broker starts, so they are polled infrequently. */
const EVERY_MS = 30_000

const COLUMNS: readonly Column<BrokerSetting>[] = [
  { title: 'Setting', kind: 'code', cell: ({ flag }) => flag },
  { title: 'Value', kind: 'code wraps', cell: ({ value }) => spelt(value) },
  { title: 'Source', cell: (setting) => <Source setting={setting} /> },
  {
    title: 'Default',
    kind: 'code',
    cell: ({ source, defaultValue }) => source !== 'default' && (defaultValue || 'none'),
  },
  { title: 'Description', kind: 'wraps prose', cell: ({ about }) => about },
]

export function Settings() {
  const [wanted, setWanted] = useState('')
  const broker = place.value.query.get('broker') ?? undefined
  const { answer, problem, reload } = useAnswer<BrokerSettings>(withQuery('v1/settings', { broker }), EVERY_MS)
  const brokers = useAnswer<BrokerList>('v1/brokers', EVERY_MS).answer?.brokers ?? []
  return (
    <>
      <div class="tools">
        {brokers.length > 1 && (
          <label>
            Broker
            <select
              value={broker ?? answer?.broker}
              onChange={({ currentTarget }) => go(linkWith({ broker: currentTarget.value }))}
            >
              {brokers.map(({ id }) => (
                <option key={id}>{id}</option>
              ))}
            </select>
          </label>
        )}
        <input
          type="search"
          class="wide"
          placeholder="Filter by name"
          aria-label="Filter settings by name"
          value={wanted}
          onInput={({ currentTarget }) => setWanted(currentTarget.value)}
        />
      </div>
      <Refusal error={problem} onRetry={reload} />
      {answer === null ? problem === null && <Loading /> : <Told told={answer} wanted={wanted.toLowerCase()} />}
    </>
  )
}

function Told({ told: { build, settings }, wanted }: { told: BrokerSettings; wanted: string }) {
  const rows = settings
    .filter(({ name, flag, variable }) => `${name} ${flag} ${variable}`.toLowerCase().includes(wanted))
    .toSorted((a, b) => Number(a.source === 'default') - Number(b.source === 'default'))
  return (
    <>
      <div class="figures">
        <Figure name="Version" value={build.version} />
        <Figure name="Commit" value={build.commit} />
        <Figure name="Runtime" value={`Bun ${build.bun}`} />
        <Figure name="Platform" value={build.platform} />
      </div>
      <Table label="Settings" columns={COLUMNS} rows={rows} keyOf={({ name }) => name} />
    </>
  )
}

function Source({ setting: { source, variable } }: { setting: BrokerSetting }) {
  if (source === 'default') return <span class="muted">default</span>
  return <strong>{{ flag: 'flag', variable, file: 'config file' }[source]}</strong>
}
