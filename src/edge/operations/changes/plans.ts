// Plans changes on behalf of a caller, who learns only the names that its grants let it list.

import {
  type Effect,
  keepAdvice,
  type Usage,
  type Use,
  type PartitionChange,
  type PlanOptions,
  type QueueChange,
  type TopicState,
} from '../../../core/services/changes/index.ts'
import type { QueuePreview } from '../../../core/services/queues/index.ts'
import type { AuthenticatedCaller } from '../../auth/index.ts'
import type { Broker } from '../broker.ts'
import type { ChangeWatch } from '../rules/audited-changes.ts'
import { retentionPeriodMs } from '../../../core/cluster/metadata/index.ts'

export interface ChangeRequest {
  readonly caller: AuthenticatedCaller
  readonly topic: string
  readonly isDryRun: boolean
  readonly watch?: ChangeWatch
}

function maySee(caller: AuthenticatedCaller, topic: string, use: Use): boolean {
  if (use.kind === 'group' || use.kind === 'retries') return caller.mayOnGroup('describe', use.name!)
  const isDescribed = use.kind === 'webhook' || (use.name === undefined && use.kind !== 'delayed')
  return caller.mayOnTopic(isDescribed ? 'describe' : 'read', use.topic ?? topic)
}

export function planOptionsOf({ caller, topic, isDryRun }: ChangeRequest): PlanOptions {
  return { isDryRun, maySee: (use) => maySee(caller, topic, use) }
}

export function planFor(
  { changes }: Broker,
  request: ChangeRequest,
  change: PartitionChange | QueueChange,
): Promise<Effect[]> {
  return changes.plan({ ...change, topic: changes.stateOf(request.topic) }, planOptionsOf(request))
}

export async function planQueueUpdate(
  broker: Broker,
  request: ChangeRequest,
  { before, queue }: QueuePreview,
  { startsLate = false, namesDeleteDone = false } = {},
): Promise<Effect[]> {
  const state = broker.changes.stateOf(request.topic)
  // A new queue gives its topic the default of `keep`.
  const takesDefault =
    before === null && !state.isSqs && broker.image.topicNamed(request.topic)?.config.keep === undefined
  const topic = { ...state, keep: (takesDefault ? broker.queueKeep : null) ?? state.keep }
  const effects = await broker.changes.plan(
    { kind: 'queue', topic, queue: queue.queue, before, after: queue.settings, startsLate, namesDeleteDone },
    planOptionsOf(request),
  )
  return before === null && queue.settings.paused ? [...effects, ...planPause(topic)] : effects
}

export async function listUses({ changes }: Broker, caller: AuthenticatedCaller, topic: string): Promise<Usage> {
  const usage = await changes.survey.collect(topic)
  const hide = ({ kind, count, deletesDone, isKeyless }: Use): Use => ({
    kind,
    count: count && 1,
    deletesDone,
    isKeyless,
  })
  return { ...usage, uses: usage.uses.map((use) => (maySee(caller, topic, use) ? use : hide(use))) }
}

/** Returns an effect that is known only once the change has been made. */
export function observedEffect(code: string, message: string): Effect {
  return { kind: 'note', code, subject: { kind: 'topic' }, isCertain: true, isImplied: false, message }
}

export function lateRetryWarning(topic: string): string {
  return `The retention of topic "${topic}" may delete a job before its next attempt is due. ${keepAdvice(topic)}`
}

/** Warns if a pause can outlast the retention of the queue's jobs. `ageMs` is the age of the oldest job at its end. */
export function planPause(topic: TopicState, ageMs = Infinity): Effect[] {
  if (ageMs <= retentionPeriodMs(topic)) return []
  const advice = topic.isSqs ? '' : ` ${keepAdvice(topic.name)}`
  return [
    observedEffect(
      'pause-outlasts-retention',
      `The retention of topic "${topic.name}" also deletes the jobs of a paused queue.${advice}`,
    ),
  ]
}
