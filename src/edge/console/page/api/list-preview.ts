// Asks for previews of long values, so that polling a list does not download large records again and again.

import { signal } from '@preact/signals'
import { useEffect } from 'preact/hooks'
import { ApiError } from './request.ts'

/**
 * The `preview` parameter of the lists of jobs and delayed records. Undefined once a coordinator before 0.7.0, which has
 * no large records, rejects it.
 */
export const listPreviewSize = signal<string | undefined>('64KiB')

/** Drops the parameter if it may have caused `error`. */
export function useListPreviewFallback(error: Error | null): void {
  useEffect(() => {
    if (error instanceof ApiError && error.problem.code === 'unknown-parameter') listPreviewSize.value = undefined
  }, [error])
}
