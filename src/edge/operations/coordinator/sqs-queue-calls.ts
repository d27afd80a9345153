// Runs the queue operations that the SQS API needs, on the queue's coordinator.

import type { QueueService, QueueServiceRefusal } from '../../../core/services/queues/index.ts'
import type { CoordinatorCall, QueueAddress } from './call-codec.ts'

export type ConfigureQueueRequest = Extract<CoordinatorCall, { kind: 'configure' }>['request']
type RedriveSettings = Pick<ConfigureQueueRequest, 'attemptsMax' | 'deadLetter'>
/** `redrive` has the settings before the call. */
export type QueueCallResult =
  | { readonly kind: 'done'; readonly redrive?: RedriveSettings; readonly purgedCount?: number | undefined }
  | QueueServiceRefusal
export type QueueCountResult =
  | {
      readonly kind: 'counted'
      readonly visible: number
      readonly inFlight: number
      readonly waiting: number
      readonly redrive: RedriveSettings
    }
  | QueueServiceRefusal

/** An SQS queue keeps neither deleted messages nor dead ones. */
export const SQS_DELETION_SETTINGS = { deleteDone: true, keepDead: false } as const

/** Creates or updates a queue with the settings that make it behave like an SQS queue. */
export async function configureQueue(
  queues: QueueService,
  { isFifo, isFair, attemptsMax, deadLetter, ...request }: ConfigureQueueRequest,
): Promise<QueueCallResult> {
  const put = await queues.put({
    ...request,
    settings: {
      backoffMs: [0],
      attemptsMax,
      deadLetter,
      ...SQS_DELETION_SETTINGS,
      redeliverAlone: false,
      ...(isFifo && { order: 'key' }),
      ...(isFair && { fair: true }),
    },
    deadLetterIfNew: null,
    from: { kind: 'earliest' },
  })
  if ('kind' in put) return put
  const { before } = put
  return {
    kind: 'done',
    ...(before && { redrive: { attemptsMax: before.attemptsMax, deadLetter: before.deadLetter } }),
  }
}

export async function purgeQueue(queues: QueueService, address: QueueAddress): Promise<QueueCallResult> {
  const purged = await queues.purge(address)
  return 'kind' in purged ? purged : { kind: 'done', purgedCount: purged.purgedCount }
}

export async function retryNow(queues: QueueService, address: QueueAddress): Promise<QueueCallResult> {
  // A long operation continues in the background.
  const started = await queues.retryNow(address)
  return 'kind' in started ? started : { kind: 'done' }
}

export async function countRecords(queues: QueueService, address: QueueAddress): Promise<QueueCountResult> {
  const described = await queues.describe(address)
  if ('kind' in described) return described
  let visible = 0
  let inFlight = 0
  let waiting = 0
  for (const { backlog, held } of described.places) {
    if (backlog === null) return { kind: 'unreadable', refusal: { kind: 'loading' } }
    visible += backlog + held.ready
    inFlight += held.leased + held.waiting
    waiting += held.waiting
  }
  const { attemptsMax, deadLetter } = described.settings
  return { kind: 'counted', visible, inFlight, waiting, redrive: { attemptsMax, deadLetter } }
}
