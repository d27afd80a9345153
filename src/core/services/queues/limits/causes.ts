// The causes that can hold the deliveries of a queue back.

/** If several apply, the first is reported. */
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
] as const
export type QueueLimit = (typeof QUEUE_LIMITS)[number]
