// Follows one job through its states, and loads its record.

import { useEffect, useRef, useState } from 'preact/hooks'
import type { Queue } from '../../../../../../openapi/client/types.gen.ts'
import { usePolledResource } from '../../api/polling.ts'
import { type ConsoleRecord, parseRecordsResponse } from '../../api/record.ts'
import { withQueryParams } from '../../api/urls.ts'
import { fetchShownRecord } from '../../records/merged-reader.ts'
import { queuePath } from '../queue-paths.ts'
import type { JobState } from '../queue-state.tsx'
import type { Job } from './use-jobs.ts'
import { listPreviewSize, useListPreviewFallback } from '../../api/list-preview.ts'

export const JOB_POLL_INTERVAL_MS = 3_000

/** The states of the jobs that a queue holds, by their names in the `records` route, which can select one job. */
const HELD_STATES = [
  ['dead', 'dead'],
  ['leased', 'in-flight'],
  ['waiting', 'retrying'],
  ['ready', 'waiting'],
] as const

interface JobStatus {
  /** `unlisted` means that the queue has read the job and does not hold it. */
  readonly state: JobState | 'unlisted'
  readonly held: Job | null
}

export interface FollowedJob {
  /** Null until it is known. */
  readonly status: JobStatus | null
  /** Undefined while the record is loading, and null if the topic no longer has it. */
  readonly record: ConsoleRecord | null | undefined
  readonly problem: Error | null
  readonly reload: () => void
}

export function useJob(queue: Queue, partition: number, offset: number): FollowedJob {
  const counts = queue.partitions.find((one) => one.partition === partition)
  const polls = HELD_STATES.map(([name, state]) => {
    const path = withQueryParams(`${queuePath(queue)}/records`, {
      state: name,
      partition,
      offset,
      limit: 1,
      preview: listPreviewSize.value,
    })
    const isPossible = (counts?.[name] ?? 0) > 0
    const poll = usePolledResource(isPossible ? path : null, JOB_POLL_INTERVAL_MS, parseRecordsResponse)
    useListPreviewFallback(poll.problem)
    const held = poll.answer?.records.find((record) => record.offset === offset) as Job | undefined
    return { ...poll, state, held, isPending: isPossible && poll.answer === null }
  })
  const status = useRef<JobStatus | null>(null)
  const found = polls.find(({ held }) => held !== undefined)
  if (found !== undefined) status.current = { state: found.state, held: found.held! }
  else if (!polls.some(({ isPending }) => isPending)) {
    status.current = { state: offset >= (counts?.nextOffset ?? 0) ? 'waiting' : 'unlisted', held: null }
  }
  const [read, setRead] = useState<{ record?: ConsoleRecord | null; problem?: Error }>({})
  useEffect(() => {
    fetchShownRecord(queue.topic, partition, offset).then(
      (record) => setRead({ record }),
      (problem: Error) => setRead({ problem }),
    )
  }, [])
  return {
    status: status.current,
    record: read.record,
    problem: read.problem ?? polls.find(({ problem }) => problem !== null)?.problem ?? null,
    reload: () => polls.forEach(({ reload }) => reload()),
  }
}
