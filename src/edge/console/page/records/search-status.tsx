// Shows the progress of a search, with buttons to stop or continue it.

import { formatCount, formatCountWithNoun } from '../parts/format.ts'
import { ErrorNotice } from '../parts/notice.tsx'
import type { TopicSearch } from './search.ts'

export function SearchStatus({ search }: { search: TopicSearch }) {
  const state = search.state.value
  const { scannedRecords, leftRecords } = search.progress.value
  const all = scannedRecords + leftRecords
  return (
    <>
      <div class="tools" role="status">
        <span>
          The search found <strong>{formatCountWithNoun(search.rows.value.length, 'result')}</strong> in{' '}
          {state !== 'complete' && leftRecords > 0
            ? `${formatCount(scannedRecords)} of ${formatCountWithNoun(all, 'record')}`
            : formatCountWithNoun(scannedRecords, 'record')}
        </span>
        {state === 'running' && <progress max={Math.max(all, 1)} value={scannedRecords} aria-label="Search progress" />}
        {state === 'running' && (
          <button type="button" onClick={() => search.stop()}>
            Stop
          </button>
        )}
        {state === 'stopped' && (
          <button type="button" onClick={() => search.resume()}>
            Continue search
          </button>
        )}
      </div>
      {state === 'complete' && search.rows.value.length === 0 && (
        <p class="hint">
          The record may be delayed or behind an open transaction, or it may have been deleted.
          {!search.includesExpired && ' This search has omitted the records whose TTL has ended.'}
        </p>
      )}
      <ErrorNotice error={search.problem.value} />
    </>
  )
}
