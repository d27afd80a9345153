// Lists who has deleted or changed what, in the whole cluster or for one topic, queue or group.

import type { Change, ChangePage } from '../../../../../openapi/client/types.gen.ts'
import { isAllowedOnCluster } from '../api/access.ts'
import { usePolledResource } from '../api/polling.ts'
import { ApiError } from '../api/request.ts'
import { withQueryParams } from '../api/urls.ts'
import { buildRouteLink, currentRoute, linkWithQuery, replaceRouteQuery } from '../router.ts'
import { escapeBidiControls, formatDateTime } from './format.ts'
import { ErrorNotice, LoadingIndicator } from './notice.tsx'
import { DataTable, type TableColumn } from './table.tsx'

type ChangeScope = Readonly<Partial<Record<'topic' | 'queue' | 'group', string>>>

const COLUMNS: readonly TableColumn<Change>[] = [
  { title: 'Time', cell: ({ time }) => formatDateTime(Date.parse(time)).slice(0, -4) },
  {
    title: 'Who',
    cell: ({ keyName, principalName, principal }) => (
      <span title={principal}>{escapeBidiControls(keyName ?? principalName ?? principal)}</span>
    ),
  },
  {
    title: 'Resource',
    kind: 'prose',
    cell: ({ resource }) =>
      escapeBidiControls(
        Object.entries(resource)
          .map((field) => field.join(' '))
          .join(', '),
      ) || 'cluster',
  },
  { title: 'Change', kind: 'prose', cell: ({ summary }) => escapeBidiControls(summary) },
  { title: 'From', cell: ({ address, transport }) => `${address} (${transport})` },
]

export function ChangeTable({ of = {} }: { of?: ChangeScope }) {
  if (!isAllowedOnCluster('operate'))
    return <p class="muted">Your key may not see who has changed what. That needs operate on the cluster.</p>
  const words = currentRoute.value.query.get('changed') ?? ''
  return (
    <>
      <div class="tools">
        <input
          type="search"
          class="wide"
          placeholder="Filter changes"
          aria-label="Filter changes"
          value={words}
          onInput={({ currentTarget }) => replaceRouteQuery({ changed: currentTarget.value, older: null })}
        />
      </div>
      <ChangeRows of={of} q={words.trim() || undefined} />
    </>
  )
}

function ChangeRows({ of, q }: { of: ChangeScope; q: string | undefined }) {
  const after = currentRoute.value.query.get('older') ?? undefined
  const { answer, problem, reload } = usePolledResource<ChangePage>(withQueryParams('v1/changes', { ...of, q, after }))
  if (answer === null) return problem === null ? <LoadingIndicator /> : <ErrorNotice error={problem} onRetry={reload} />
  return (
    <>
      {answer.changes.length === 0 ? (
        <p class="muted">
          {q === undefined
            ? 'No deletions or changes of settings are on record.'
            : `No ${answer.after === null ? '' : 'recent '}change matches the filter.`}
        </p>
      ) : (
        <DataTable label="Changes" columns={COLUMNS} rows={answer.changes} keyOf={(change) => JSON.stringify(change)} />
      )}
      {answer.after !== null && (
        <p>
          <a href={linkWithQuery({ older: answer.after })}>Older changes</a>
        </p>
      )}
      {Object.keys(of).length === 0 && !isAllowedOnCluster('access') && (
        <p class="hint">Your key may not see the changes of API keys. That needs access on the cluster.</p>
      )}
    </>
  )
}

/** Shows who may have deleted a resource, if `problem` says that it does not exist. */
export function ChangesOfMissing({ of, problem }: { of: ChangeScope; problem: Error | null }) {
  const isMissing = problem instanceof ApiError && problem.problem.code.startsWith('unknown-')
  return isMissing ? <ChangeTable of={of} /> : null
}

/** Leads from a search that has found no resource to the changes that mention the name. */
export function DeletionSearchLink({ name, onClick }: { name: string; onClick?: () => void }) {
  return isAllowedOnCluster('operate') ? (
    <a href={buildRouteLink(['cluster', 'changes'], { changed: name })} onClick={onClick}>
      See whether it was deleted
    </a>
  ) : null
}
