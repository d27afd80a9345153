// Finds the attempts of a job that has left its queue without a result. Only the attempt history still has them.

import { mayBeLost } from '../../../foundation/base/index.ts'
import type { TopicRouter } from '../../../data/replicas/index.ts'
import type { Timers } from '../../../foundation/timers/index.ts'
import type { AttemptHistory } from '../../attempts/index.ts'
import type { QueueView } from '../machine/commands.ts'
import type { RecordLocation } from '../requests.ts'

export interface FailedAttemptContext {
  readonly attempts: AttemptHistory
  readonly routes: TopicRouter
  readonly timers: Timers
}

const HISTORY_TIMEOUT_MS = 1_000

/** Returns the number of the latest failed attempt, 0 if the history has none, or undefined if it is unavailable. */
export async function findFailedAttempt(
  { attempts, routes, timers }: FailedAttemptContext,
  { topicId, queue: name, createdAt }: QueueView,
  { partition, offset }: RecordLocation,
): Promise<number | undefined> {
  const listing = attempts.list(['attempts'], { topicId, name, createdAt }, { partition, offset, before: [], limit: 1 })
  const page = await timers.within(HISTORY_TIMEOUT_MS, listing)
  if (page === null || 'kind' in page) return undefined
  const { attempt = 0, lossEpoch = 0 } = page.entries.at(0) ?? {}
  return mayBeLost(routes.image.losses(topicId, partition), lossEpoch, offset) ? 0 : attempt
}
