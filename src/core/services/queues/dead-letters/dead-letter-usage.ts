// Tells a broker of version 0.5.0 or earlier whether a topic is the dead-letter topic of a local queue.

import { forEachTimeSliced, schema } from '../../../foundation/base/index.ts'
import type { PeerProtocol } from '../../coordinator/index.ts'
import type { Clock } from '../../../foundation/ports/index.ts'
import type { QueueView } from '../machine/commands.ts'

interface CountQueues {
  readonly kind: 'count-dead-letter-queues'
  readonly topic: string
}

interface QueueCount {
  readonly kind: 'dead-letter-queues'
  readonly count: number
}

/** Supported from feature level 8. */
export const DEAD_LETTER_USAGE_PROTOCOL: PeerProtocol<CountQueues> = {
  commands: { 'count-dead-letter-queues': { topic: schema.isString } },
  replies: { 'dead-letter-queues': { count: schema.isCount } },
}

export async function countDeadLetterQueues(
  clock: Clock,
  queues: Iterable<QueueView>,
  { topic }: CountQueues,
): Promise<QueueCount> {
  let count = 0
  await forEachTimeSliced(clock, queues, ({ settings }) => {
    if (settings.deadLetter === topic) count++
  })
  return { kind: 'dead-letter-queues', count }
}
