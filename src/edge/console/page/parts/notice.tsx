// What a view says when it has nothing else to show: that it is loading, that there is nothing yet, or what went wrong and what to do.

import type { ComponentChildren } from 'preact'
import { Refused } from '../api/ask.ts'

/** Shown only when an answer takes a while (style sheet), so that nothing flickers. */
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

/** The broker's own words, and by what to find the request in its log. */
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
