// Shows the progress of a search, with buttons to stop or continue it.

import { count, counted } from '../parts/format.ts'
import { Refusal } from '../parts/notice.tsx'
import type { Search } from './search.ts'

export function SearchStanding({ search }: { search: Search }) {
  const state = search.state.value
  const { scannedRecords, leftRecords } = search.progress.value
  const all = scannedRecords + leftRecords
  return (
    <>
      <div class="tools" role="status">
        <span>
          <strong>{count(search.rows.value.length)} found</strong> in {counted(scannedRecords, 'record')}
          {state !== 'complete' && leftRecords > 0 && ` of ${count(all)}`}
        </span>
        {state === 'running' && <progress max={Math.max(all, 1)} value={scannedRecords} aria-label="Search progress" />}
        {state === 'running' && (
          <button type="button" onClick={() => search.stop()}>
            Stop
          </button>
        )}
        {state === 'stopped' && (
          <button type="button" onClick={() => search.goOn()}>
            Continue search
          </button>
        )}
      </div>
      <Refusal error={search.problem.value} />
    </>
  )
}
