// Placeholders for the loading, empty and error states of a view.

import type { ComponentChildren } from 'preact'
import { isReportedByBanner } from '../api/polling.ts'
import { ApiError } from '../api/request.ts'

/** A loading indicator. The style sheet delays its appearance, so that fast responses cause no flicker. */
export function LoadingIndicator() {
  return (
    <p class="loading" role="status">
      Loading…
    </p>
  )
}

export function EmptyState({ title, children }: { title: string; children?: ComponentChildren }) {
  return (
    <section class="empty">
      <h2>{title}</h2>
      {children}
    </section>
  )
}

/**
 * Shows an error message. For a broker error, it also shows the problem code and the request ID. The user can search
 * the broker's log for that ID.
 */
export function ErrorNotice({ error, onRetry }: { error: Error | null; onRetry?: () => void }) {
  if (error === null || isReportedByBanner(error)) return null
  const apiError = error instanceof ApiError ? error : null
  const isRetryable = onRetry !== undefined && (apiError === null || apiError.problem.retryable === true)
  return (
    <div class="notice bad" role="alert">
      <p>
        {error.message}
        {apiError !== null && (
          <small>
            {' '}
            <code>{apiError.problem.code}</code>
            {apiError.requestId !== null && <> · request ID {apiError.requestId}</>}
          </small>
        )}
      </p>
      {isRetryable && (
        <button type="button" onClick={onRetry}>
          Retry
        </button>
      )}
    </div>
  )
}
