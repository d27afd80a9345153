// Connects a produce request to a conditional write. The request validates its records and builds their batch as usual,
// and this writer passes the batch to the leader together with the condition.

import {
  FetchWaitList,
  type KeyCondition,
  type KeyWriteResult,
  type PartitionAppendResult,
  type PartitionWriter,
  type ProduceRefusal,
} from '../../data/contracts/index.ts'
import type { ProduceRequest, SingleKeyTarget } from '../../data/produce/index.ts'
import type { RecordFieldSpans } from '../../storage/record/index.ts'
import type { TopicRoutingTable } from '../../data/replicas/index.ts'

const EMPTY_WAIT_LIST = new FetchWaitList()

export interface KeyPutRequest extends Pick<ProduceRequest, 'author'> {
  readonly topic: string
  readonly key: Uint8Array
  /** Its key is set to `key`. */
  readonly record: RecordFieldSpans
  readonly condition: KeyCondition
  readonly idempotency?: ProduceRequest['idempotency']
  /** True for a job result, which is exempt from the topic's size limit and may be evicted for newer results. */
  readonly isCopy?: boolean
  /** The topics that a job result names besides that of its job. */
  readonly sources?: readonly string[] | undefined
}

type SendBatch = (
  route: TopicRoutingTable,
  partition: number,
  batch: Uint8Array,
) => Promise<KeyWriteResult | ProduceRefusal>

export class KeyWrite implements SingleKeyTarget {
  /** Set once the records are committed. */
  result: KeyWriteResult | null = null
  readonly #send: SendBatch

  constructor(
    /** The key of the records that are added next. */
    public key: Uint8Array,
    send: SendBatch,
  ) {
    this.#send = send
  }

  openWriter(route: TopicRoutingTable, partition: number): PartitionWriter {
    const append = async (batch: Uint8Array): Promise<PartitionAppendResult> => {
      const result = await this.#send(route, partition, batch)
      if (result.kind !== 'written') return { kind: 'refused', refusal: result }
      this.result = result
      return { ...result, kind: 'kept' }
    }
    // `append` resolves only after the commit, so there is nothing else to wait for.
    return {
      partition,
      isLocal: false,
      waitList: EMPTY_WAIT_LIST,
      append,
      isAcknowledged: () => true,
      notifyWhenAcknowledged() {},
      forget() {},
      settled: () => Promise.resolve(),
      refusalOf: () => ({ kind: 'leader-lost', topic: route.topic.name, partition }),
      end() {},
    }
  }
}
