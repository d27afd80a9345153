// Describes a broker that runs but would hold up the others, and defines which roles it may keep.

import { type Infer, schema } from '../../foundation/base/index.ts'

const { isBoolean, isCount, oneOf, optional } = schema

export const isImpairmentCause = oneOf('disk-hung', 'disk-full', 'disk-slow', 'process-slow', 'flapping')
export const isFenceReason = oneOf('session-expired', 'process-exited', 'stopped')

export const BROKER_CONDITION_SCHEMA = {
  /** Set while the broker is impaired. */
  cause: optional(isImpairmentCause),
  /** True if the cause has ended, and the broker is waiting out its quiet period. */
  isRecovering: isBoolean,
  /** The number of recent impairments and expired sessions. */
  incidents: isCount,
}
export type BrokerCondition = Infer<typeof BROKER_CONDITION_SCHEMA>
export type ImpairmentCause = NonNullable<BrokerCondition['cause']>

/** The explanation of each cause in logs and health findings. */
export const IMPAIRMENT_DESCRIPTIONS: Readonly<Record<ImpairmentCause, string>> = {
  'disk-hung': 'its disk completes no syncs',
  'disk-full': 'its disk is full',
  'disk-slow': 'its disk is much slower than those of the other brokers',
  'process-slow': 'its process stalls much more than the other brokers',
  flapping: 'it repeatedly stops sending heartbeats',
}

/** A broker whose session expires is flapping if that makes this many recent incidents. */
export const FLAPPING_INCIDENTS = 3
const QUIET_PERIOD_MS_MIN = 10_000
const QUIET_PERIOD_MS_MAX = 300_000

/** Returns how long an impaired broker must be free of symptoms. The period doubles with each recent incident. */
export function quietPeriodMs({ cause, incidents }: BrokerCondition): number {
  const repeats = incidents - (cause === 'flapping' ? FLAPPING_INCIDENTS : 1)
  return Math.min(QUIET_PERIOD_MS_MIN * 2 ** repeats, QUIET_PERIOD_MS_MAX)
}

type Conditioned = { readonly condition?: BrokerCondition } | null | undefined

export function isImpaired(broker: Conditioned): boolean {
  return broker?.condition?.cause !== undefined
}

/** Orders brokers by fitness: 0 is healthy, 1 is recovering, 2 is slow, and 3 cannot store records at all. */
export function impairmentRank(broker: Conditioned): number {
  const condition = broker?.condition
  if (condition?.cause === undefined) return 0
  if (condition.isRecovering) return 1
  return condition.cause === 'disk-hung' || condition.cause === 'disk-full' ? 3 : 2
}

export function cannotStore(broker: Conditioned): boolean {
  return impairmentRank(broker) === 3
}

/** Whether a broker is kept out of an ISR, because it is impaired and fitter members make up the minimum. */
export function isDispensable(
  nodeId: number,
  isr: readonly number[],
  minInSync: number,
  brokerOf: (nodeId: number) => Conditioned,
): boolean {
  const rank = impairmentRank(brokerOf(nodeId))
  return rank > 0 && isr.filter((member) => impairmentRank(brokerOf(member)) < rank).length >= minInSync
}
