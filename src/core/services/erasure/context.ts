// The dependencies of the erasure service, and the error with which one of its steps gives up.

import type { ClusterImage, ErasureCommand, ErasureReply, TopicConfigPatch } from '../../cluster/metadata/index.ts'
import type { FetchService } from '../../data/fetch/index.ts'
import type { ProduceService } from '../../data/produce/index.ts'
import type { ReplicaManager } from '../../data/replicas/index.ts'
import type { Clock, Codec, Disk, EventLogger, Random } from '../../foundation/ports/index.ts'
import type { Timers } from '../../foundation/timers/index.ts'
import type { ArchiveService } from '../archive/index.ts'
import type { AttemptHistory } from '../attempts/index.ts'
import type { KeyService } from '../keys/index.ts'
import type { QueueService } from '../queues/index.ts'
import type { ScheduleService } from '../schedules/index.ts'
import type { ErasureCall } from './peer-commands.ts'

export interface ErasureContext {
  readonly nodeId: number
  readonly clock: Clock
  readonly codec: Codec
  readonly disk: Disk
  readonly events: EventLogger
  readonly random: Random
  readonly timers: Timers
  readonly replicas: ReplicaManager
  readonly fetchPath: FetchService
  readonly producePath: ProduceService
  readonly keys: KeyService
  readonly queues: QueueService
  readonly schedules: ScheduleService
  readonly topicDefaults: TopicConfigPatch
  readonly archives: Pick<ArchiveService, 'checkErasure' | 'keepsVersions'>
  readonly attempts: Pick<AttemptHistory, 'eraseTexts'>
  /** Set if no client waits for the searches, which then rest between their steps for as long as it says. */
  readonly searchRestMs?: () => number
  readonly call: ErasureCall
  readonly eraseJournalHalf: (() => Promise<void>) | undefined
  readonly image: () => ClusterImage
  readonly isUpToDate: () => Promise<boolean>
  readonly isController: () => boolean
  readonly submit: (
    command: ErasureCommand,
  ) => Promise<ErasureReply | { readonly kind: 'no-controller' | 'closing' | 'no-space' | 'unknown-outcome' }>
}

/** Ends a step that cannot be made now. The message is a sentence for the receipt, so it must not contain a key. */
export class Obstacle extends Error {}

export async function catchUp({ isUpToDate }: Pick<ErasureContext, 'isUpToDate'>): Promise<void> {
  if (!(await isUpToDate())) throw new Obstacle('The cluster has no controller.')
}
