// Placeholders for the loading, empty and error states of a view.

import type { ComponentChildren } from 'preact'
import { Refused } from '../api/ask.ts'

/** A loading indicator. The style sheet delays its appearance, so that fast responses cause no flicker. */
export function Loading() {
  return (
    <p class="loading" role="status">
      Loading…
    </p>
  )
}

export function Empty({ title, children }: { title: string; children?: ComponentChildren }) {
  return (
    <section class="empty">
      <h2>{title}</h2>
      {children}
    </section>
  )
}

/**
 * Shows an error message. For a broker error, adds the problem code and the request ID for searching the broker's log.
 */
export function Refusal({ error, onRetry }: { error: Error | null; onRetry?: () => void }) {
  if (error === null) return null
  const refused = error instanceof Refused ? error : null
  const isRetryable = onRetry !== undefined && (refused === null || refused.problem.retryable === true)
  return (
    <div class="notice bad" role="alert">
      <p>
        {error.message}
        {refused !== null && (
          <small>
            {' '}
            <code>{refused.problem.code}</code>
            {refused.requestId !== null && <> · request ID {refused.requestId}</>}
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
