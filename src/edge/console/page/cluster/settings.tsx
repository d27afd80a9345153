// Shows a broker's startup settings and build information. Explicitly configured settings are listed first.

import type { BrokerList, BrokerSetting, BrokerSettings } from '../../../../../openapi/client/types.gen.ts'
import { withQueryParams } from '../api/urls.ts'
import { usePolledResource } from '../api/polling.ts'
import { LabeledValue } from '../parts/figure.tsx'
import { escapeBidiControls } from '../parts/format.ts'
import { LoadingIndicator, ErrorNotice } from '../parts/notice.tsx'
import { type TableColumn, DataTable } from '../parts/table.tsx'
import { navigateTo, linkWithQuery, currentRoute, replaceRouteQuery } from '../router.ts'

/** Settings change only when a broker starts, so they are polled infrequently. */
const POLL_INTERVAL_MS = 30_000

const COLUMNS: readonly TableColumn<BrokerSetting>[] = [
  { title: 'Setting', kind: 'code', cell: ({ flag }) => flag },
  { title: 'Value', kind: 'code wraps', cell: ({ value }) => escapeBidiControls(value) },
  { title: 'Source', cell: (setting) => <Source setting={setting} /> },
  {
    title: 'Default',
    kind: 'code',
    cell: ({ source, defaultValue }) => source !== 'default' && (defaultValue || 'none'),
  },
  { title: 'Description', kind: 'wraps prose', cell: ({ about }) => about },
]

export function BrokerSettingsView() {
  const wanted = currentRoute.value.query.get('q') ?? ''
  const broker = currentRoute.value.query.get('broker') ?? undefined
  const { answer, problem, reload } = usePolledResource<BrokerSettings>(
    withQueryParams('v1/settings', { broker }),
    POLL_INTERVAL_MS,
  )
  const brokers = usePolledResource<BrokerList>('v1/brokers', POLL_INTERVAL_MS).answer?.brokers ?? []
  return (
    <>
      <div class="tools">
        {brokers.length > 1 && (
          <label>
            Broker
            <select
              value={broker ?? answer?.broker}
              onChange={({ currentTarget }) => navigateTo(linkWithQuery({ broker: currentTarget.value }))}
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
          onInput={({ currentTarget }) => replaceRouteQuery({ q: currentTarget.value })}
        />
      </div>
      <ErrorNotice error={problem} onRetry={reload} />
      {answer === null ? (
        problem === null && <LoadingIndicator />
      ) : (
        <SettingsDetails response={answer} wanted={wanted.trim().toLowerCase()} />
      )}
    </>
  )
}

function SettingsDetails({ response: { build, settings }, wanted }: { response: BrokerSettings; wanted: string }) {
  const rows = settings
    .filter(({ name, flag, variable }) => `${name} ${flag} ${variable}`.toLowerCase().includes(wanted))
    .toSorted((a, b) => Number(a.source === 'default') - Number(b.source === 'default'))
  return (
    <>
      <div class="figures">
        <LabeledValue name="Version" value={build.version} />
        <LabeledValue name="Commit" value={build.commit} />
        <LabeledValue name="Runtime" value={`Bun ${build.bun}`} />
        <LabeledValue name="Platform" value={build.platform} />
      </div>
      <DataTable label="Settings" columns={COLUMNS} rows={rows} keyOf={({ name }) => name} />
    </>
  )
}

function Source({ setting: { source, variable } }: { setting: BrokerSetting }) {
  if (source === 'default') return <span class="muted">default</span>
  return <strong>{{ flag: 'flag', variable, file: 'config file' }[source]}</strong>
}
