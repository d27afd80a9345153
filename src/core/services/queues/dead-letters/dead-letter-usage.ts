// Finds out whether a topic is the dead-letter topic of a queue. Only the settings of the queue say so, so every broker is
// asked about the queues that it coordinates.

import { forEachTimeSliced, schema } from '../../../foundation/base/index.ts'
import { type ClusterImage, hasFeature } from '../../../cluster/metadata/index.ts'
import type { CoordinatorRefusal, PeerProtocol, RemoteCoordinatorCall } from '../../coordinator/index.ts'
import type { Clock } from '../../../foundation/ports/index.ts'
import type { Timers } from '../../../foundation/timers/index.ts'
import type { QueueView } from '../machine/commands.ts'

const REPLY_TIMEOUT_MS = 2_000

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

interface DeadLetterUsageOptions {
  readonly nodeId: number
  readonly clock: Clock
  readonly timers: Timers
  readonly queues: { localQueues(): Iterable<QueueView> }
  readonly image: () => ClusterImage
  readonly callRemoteBroker: RemoteCoordinatorCall<
    CountQueues,
    { 'count-dead-letter-queues': QueueCount | CoordinatorRefusal }
  >
}

export class DeadLetterUsage {
  readonly #options: DeadLetterUsageOptions

  constructor(options: DeadLetterUsageOptions) {
    this.#options = options
  }

  /** Whether a queue copies its dead records to the topic. It overlooks the queues of a broker that does not respond. */
  async isUsed(topic: string): Promise<boolean> {
    const { nodeId, image, timers, callRemoteBroker } = this.#options
    const command = { kind: 'count-dead-letter-queues', topic } as const
    const brokers = !hasFeature(image(), 'deadLetterUsage') ? [] : [...image().liveBrokers()]
    const requests = brokers
      .filter((broker) => broker.nodeId !== nodeId)
      .map((leader) => timers.within(REPLY_TIMEOUT_MS, callRemoteBroker({ kind: 'not-coordinator', leader }, command)))
    const replies = await Promise.all([this.countLocalQueues(command), ...requests])
    return replies.some((reply) => reply?.kind === 'dead-letter-queues' && reply.count > 0)
  }

  async countLocalQueues({ topic }: CountQueues): Promise<QueueCount> {
    const { clock, queues } = this.#options
    let count = 0
    await forEachTimeSliced(clock, queues.localQueues(), ({ settings }) => {
      if (settings.deadLetter === topic) count++
    })
    return { kind: 'dead-letter-queues', count }
  }
}
