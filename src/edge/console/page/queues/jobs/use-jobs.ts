// Loads the jobs of a queue page by page. A search can return short or empty pages, so one load may take several
// requests.

import { useEffect, useRef, useState } from 'preact/hooks'
import type { JobList } from '../../../../../../openapi/client/types.gen.ts'
import { type ConsoleRecord, parseRecordsResponse } from '../../api/record.ts'
import { fetchText } from '../../api/request.ts'
import { lastTickAt } from '../../parts/clock.ts'

export type Job = ConsoleRecord &
  Pick<JobList['jobs'][number], 'id' | 'failedAt' | 'attempts' | 'reason' | 'until' | 'receiver' | 'leasedAt'>

const PAGE_JOBS = 100
const REQUESTS_PER_LOAD_MAX = 20
/** A list is refreshed after this time for each request that it takes, so a long list costs no more than a short one. */
const REFRESH_MS_PER_REQUEST = 3_000

interface LoadedJobs {
  readonly path: string
  /** Null until the first load has ended. */
  readonly jobs: readonly Job[] | null
  readonly after: string | null
  /** The number of pages that the user has asked for, and the number of requests that they took. */
  readonly pages: number
  readonly requests: number
  readonly problem: Error | null
}

export interface JobPages extends LoadedJobs {
  readonly isLoading: boolean
  readonly loadMore: () => void
  readonly reload: () => void
}

/**
 * Lists the jobs at `path`, which must have a query, and refreshes all loaded pages periodically. A list that takes one
 * request is also refreshed as soon as `version` changes.
 */
export function useJobs(path: string, version: string): JobPages {
  const empty: LoadedJobs = { path, jobs: null, after: null, pages: 0, requests: 0, problem: null }
  const [state, setState] = useState(empty)
  const [isLoading, setLoading] = useState(true)
  const loads = useRef({ latest: 0, version }).current
  const loaded = state.path === path ? state : empty
  const load = async (from: LoadedJobs, pages = from.pages + 1): Promise<void> => {
    const id = ++loads.latest
    const isCurrent = (): boolean => id === loads.latest
    if (from === empty) loads.version = version
    setLoading(true)
    let list = from
    try {
      do list = await appendPage(list, isCurrent)
      while (list.pages < pages && list.after !== null)
    } catch (error) {
      list = { ...loaded, problem: error as Error }
    }
    if (!isCurrent()) return
    setState(list)
    setLoading(false)
  }
  useEffect(() => {
    void load(empty)
    return () => {
      loads.latest++
    }
  }, [path])
  useEffect(() => {
    if (!isLoading && loaded.requests <= 1 && loads.version !== version) void load(empty)
  }, [version, isLoading])
  useEffect(() => {
    if (isLoading) return
    const dueAt = Date.now() + REFRESH_MS_PER_REQUEST * Math.max(loaded.requests, 1)
    const id = loads.latest
    return lastTickAt.subscribe((now) => {
      if (now >= dueAt && id === loads.latest) void load(empty, loaded.pages)
    })
  }, [state, isLoading])
  return { ...loaded, isLoading, loadMore: () => void load(loaded), reload: () => void load(empty) }
}

/** Returns `list` with one more page. It makes no further request once `isCurrent` returns false. */
async function appendPage(list: LoadedJobs, isCurrent: () => boolean): Promise<LoadedJobs> {
  const jobs = [...(list.jobs ?? [])]
  const wanted = jobs.length + PAGE_JOBS
  let { after, requests } = list
  for (let left = REQUESTS_PER_LOAD_MAX; left > 0 && jobs.length < wanted && isCurrent(); left--) {
    const text = await fetchText(
      `${list.path}&limit=${PAGE_JOBS}${after === null ? '' : `&after=${encodeURIComponent(after)}`}`,
    )
    const page = parseRecordsResponse<{ jobs: Job[]; after: string | null }>(text)
    requests++
    jobs.push(...page.jobs)
    after = page.after
    if (after === null) break
  }
  return { path: list.path, jobs, after, pages: list.pages + 1, requests, problem: null }
}
