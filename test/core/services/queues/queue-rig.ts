// A test broker with helpers that create a queue and receive and settle its records.

import type {
  DescribedQueue,
  QueueDelivery,
  QueueServiceRefusal,
  QueueReceiveRequest,
  QueueSettings,
  DeliveryReceipt,
  QueueSettlement,
} from '../../../../src/core/services/queues/index.ts'
import type { Replica } from '../../../../src/core/data/replicas/index.ts'
import { BrokerRig, decodeBatchRecords } from '../../../support/broker-rig.ts'

export interface ReceivedQueueRecord extends DeliveryReceipt {
  attempt: number
  value: string
}

export const JOBS_QUEUE = { topic: 'jobs', queue: 'q' }
const IGNORE_PARK = (): void => {}

export class QueueRig extends BrokerRig {
  put(settings: Partial<QueueSettings> = {}, from: 'earliest' | 'latest' = 'earliest'): this {
    const put = this.run(
      this.broker.queues.put({ ...JOBS_QUEUE, settings, deadLetterIfNew: 'jobs.q.dead', from: { kind: from } }),
    )
    if ('kind' in put) throw new Error(JSON.stringify(put))
    return this
  }

  /** Adds jobs whose value is their key. */
  add(count: number, keyOf: (i: number) => string = () => 'job'): this {
    this.produce(
      'jobs',
      Array.from({ length: count }, (_, i) => ({ key: keyOf(i), value: keyOf(i) })),
    )
    return this
  }

  /** The leader of the first partition of the jobs' topic. */
  get leader(): Replica {
    return this.broker.route(this.broker.image.topicNamed('jobs')!.id)!.replica(0)!
  }

  /** Commits an offset in the first partition for the group `g`. */
  commitAsGroup(nextOffset: number): this {
    const offsets = [{ topicId: this.broker.image.topicNamed('jobs')!.id, partition: 0, nextOffset }]
    this.run(this.broker.groups.commit({ group: 'g', member: null, generation: null, offsets }))
    return this
  }

  describe(): DescribedQueue {
    const described = this.run(this.broker.queues.describe(JOBS_QUEUE))
    if ('kind' in described) throw new Error(described.kind)
    return described
  }

  receiving(
    recordsMax = 100,
    more: Partial<QueueReceiveRequest> & { waitMs?: number } = {},
  ): Promise<QueueDelivery | QueueServiceRefusal> {
    const { waitMs = 0, ...fields } = more
    const deadlineMs = this.broker.monotonicMs() + waitMs
    const ask = { recordsMax, bytesMax: 1 << 20, isDone: false, deadlineMs, onPark: IGNORE_PARK, ...fields }
    return this.broker.queues.receive(JOBS_QUEUE, ask)
  }

  receive(recordsMax = 100, more: Partial<QueueReceiveRequest> & { waitMs?: number } = {}): ReceivedQueueRecord[] {
    return decodeDelivery(this.run(this.receiving(recordsMax, more)))
  }

  /** Applies `settlement` to the receipts. Returns the indexes of the receipts whose lease was lost. */
  settle(receipts: readonly DeliveryReceipt[], settlement: QueueSettlement = { kind: 'ack' }): readonly number[] {
    const settled = this.run(this.broker.queues.settle({ ...JOBS_QUEUE, receipts, settlement }))
    if ('kind' in settled) throw new Error(settled.kind)
    return settled.lost
  }

  /** Formats the queue state of each partition, such as 'next 5 backlog 2 ready 0 leased 3 waiting 0 dead 0'. */
  states(): string[] {
    return this.describe().places.map(({ nextOffset, backlog, held: { ready, leased, waiting, dead } }) => {
      return `next ${nextOffset} backlog ${backlog} ready ${ready} leased ${leased} waiting ${waiting} dead ${dead}`
    })
  }
}

export function decodeDelivery(delivery: QueueDelivery | QueueServiceRefusal): ReceivedQueueRecord[] {
  if (delivery.kind !== 'delivery') throw new Error(JSON.stringify(delivery))
  return delivery.parts.flatMap(({ partition, lease, attempts, batches }) => {
    return batches.flatMap((batch) =>
      decodeBatchRecords(batch, 0).flatMap(({ offset, value }) => {
        const attempt = attempts.get(offset)
        return attempt === undefined ? [] : [{ partition, offset, lease, attempt, value }]
      }),
    )
  })
}
