// Loads the jobs of a queue page by page. A search can return short or empty pages, so one load may take several
// requests.

import { useEffect, useRef, useState } from 'preact/hooks'
import type { JobList } from '../../../../../../openapi/client/types.gen.ts'
import { type ConsoleRecord, parseRecordsResponse } from '../../api/record.ts'
import { fetchText } from '../../api/request.ts'

export type Job = ConsoleRecord &
  Pick<JobList['jobs'][number], 'id' | 'failedAt' | 'attempts' | 'reason' | 'until' | 'receiver'>

const PAGE_JOBS = 100
const REQUESTS_PER_LOAD_MAX = 20

interface LoadedJobs {
  readonly path: string
  /** Null until the first load has ended. */
  readonly jobs: readonly Job[] | null
  readonly after: string | null
  readonly problem: Error | null
}

export interface JobPages extends LoadedJobs {
  readonly isLoading: boolean
  readonly loadMore: () => void
  readonly reload: () => void
}

/**
 * Lists the jobs at `path`, which must have a query. The list is loaded again when `version` changes, unless it took
 * more than one request.
 */
export function useJobs(path: string, version: string): JobPages {
  const empty: LoadedJobs = { path, jobs: null, after: null, problem: null }
  const [state, setState] = useState(empty)
  const [isLoading, setLoading] = useState(true)
  const loads = useRef({ latest: 0, requests: 0, version }).current
  const loaded = state.path === path ? state : empty
  const load = async (from: LoadedJobs): Promise<void> => {
    const id = ++loads.latest
    const jobs = [...(from.jobs ?? [])]
    const wanted = jobs.length + PAGE_JOBS
    let { after } = from
    if (after === null) Object.assign(loads, { requests: 0, version })
    setLoading(true)
    try {
      for (let left = REQUESTS_PER_LOAD_MAX; left > 0 && jobs.length < wanted; left--) {
        const text = await fetchText(
          `${path}&limit=${PAGE_JOBS}${after === null ? '' : `&after=${encodeURIComponent(after)}`}`,
        )
        if (id !== loads.latest) return
        const page = parseRecordsResponse<{ jobs: Job[]; after: string | null }>(text)
        loads.requests++
        jobs.push(...page.jobs)
        after = page.after
        if (after === null) break
      }
      setState({ path, jobs, after, problem: null })
    } catch (error) {
      if (id !== loads.latest) return
      setState({ ...loaded, problem: error as Error })
    }
    setLoading(false)
  }
  useEffect(() => {
    void load(empty)
    return () => void loads.latest++
  }, [path])
  useEffect(() => {
    if (!isLoading && loads.requests <= 1 && loads.version !== version) void load(empty)
  }, [version, isLoading])
  return { ...loaded, isLoading, loadMore: () => void load(loaded), reload: () => void load(empty) }
}
