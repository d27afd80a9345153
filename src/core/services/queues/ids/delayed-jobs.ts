// Asks the coordinator of a topic's delayed records for the jobs of a queue that have certain ids.

import type { TopicId } from '../../../foundation/base/index.ts'
import { coordinatorNodeOf } from '../../../data/contracts/index.ts'
import { DELAYED_JOBS_PER_REPLY, type DelayedJob } from '../../schedules/index.ts'
import type { QueueView } from '../machine/commands.ts'
import type { JobFinderContext } from './job-finder.ts'

const RETRY_TIMEOUT_MS = 3_000
/** It ends the wait for a coordinator that hangs, and is shorter than the timeout of a forwarded request. */
const REPLY_TIMEOUT_MS = 10_000
/** The longest ids then fit in the header of a peer message. */
const IDS_PER_REQUEST = 100
const CONCURRENT_REQUESTS_MAX = 32

/** Repeats a request until its reply has the expected kind. Resolves to null if the coordinator stays unavailable. */
export async function askDelayedJobs<Reply extends { readonly kind: string }, Kind extends Reply['kind']>(
  { schedules, timers, retrier }: JobFinderContext,
  topicId: TopicId,
  expected: Kind,
  attempt: () => Promise<Reply>,
): Promise<Extract<Reply, { kind: Kind }> | null> {
  const asking = retrier.acrossFailovers({
    attempt,
    mayRepeat: ({ kind }) => kind !== expected,
    untilMs: timers.nowMs() + RETRY_TIMEOUT_MS,
    leader: () => coordinatorNodeOf(schedules.remoteCoordinator(topicId)),
  })
  const reply = await timers.within(REPLY_TIMEOUT_MS, asking)
  return reply?.kind === expected ? (reply as Extract<Reply, { kind: Kind }>) : null
}

/** Returns the delayed jobs of each id that has some, newest first. Null if they are unavailable. */
export async function findDelayedJobs(
  context: JobFinderContext,
  { topicId, queue, settings: { tags } }: QueueView,
  ids: readonly string[],
): Promise<Map<string, DelayedJob[]> | null> {
  const found = new Map<string, DelayedJob[]>()
  /** Resolves to those of `others` that may have a job. */
  const find = async (id: string, others: readonly string[], before: number): Promise<readonly string[] | null> => {
    const query = { kind: 'find-delayed-jobs', topicId, queue, tags, id, before, others } as const
    const reply = await askDelayedJobs(context, topicId, 'delayed-jobs', () => context.schedules.serveJobs(query))
    if (reply === null) return null
    const { jobs } = reply
    if (jobs.length > 0) found.getOrInsert(id, []).push(...jobs)
    const mayHaveMore = jobs.length === DELAYED_JOBS_PER_REPLY || jobs.some((job) => job.tags.length > 0)
    return mayHaveMore && (await find(id, [], jobs.at(-1)!.place)) === null ? null : (reply.others ?? others)
  }
  const asked: Promise<readonly string[] | null>[] = []
  for (let at = 0; at < ids.length; at += IDS_PER_REQUEST)
    asked.push(find(ids[at], ids.slice(at + 1, at + IDS_PER_REQUEST), Number.MAX_SAFE_INTEGER))
  const replies = await Promise.all(asked)
  if (replies.includes(null)) return null
  const likely = replies.flatMap((others) => others!)
  for (let at = 0; at < likely.length; at += CONCURRENT_REQUESTS_MAX) {
    const group = likely.slice(at, at + CONCURRENT_REQUESTS_MAX)
    if ((await Promise.all(group.map((id) => find(id, [], Number.MAX_SAFE_INTEGER)))).includes(null)) return null
  }
  return found
}
