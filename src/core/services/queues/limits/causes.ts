// The causes that can hold the deliveries of a queue back.

/** If several apply, the first is reported. Among those of `IDLE_CAUSES`, the one with the most jobs is. */
export const QUEUE_LIMITS = [
  'paused',
  'purging',
  'reordering',
  'partition',
  'results',
  'endpoint',
  'backoff',
  'transaction',
  'no-receivers',
  'silent-workers',
  'failing',
  'hoarding',
  'priority',
  'in-flight',
  'rate',
  'memory',
  'key-order',
  'key-rate',
  'key-in-flight',
  'workers',
  'batch',
] as const
export type QueueLimit = (typeof QUEUE_LIMITS)[number]

/** The causes of jobs that no worker could get now. They hold back different jobs, and none that counts as waiting. */
export const IDLE_CAUSES = ['backoff', 'transaction', 'batch'] as const
export type IdleCause = (typeof IDLE_CAUSES)[number]

/** A limit that makes a receiver wait although the queue has jobs. */
export type DeliveryHold = 'rate' | 'in-flight' | 'keys'

/** A receiver that has sent no request in this time counts as silent, unless its jobs usually take half as long or more. */
export const SILENT_MS_MAX = 15_000
