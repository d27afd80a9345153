// A partition writer for transactional requests. It adds the partition to the transaction before the first append, so
// that the transaction marker is certain to reach it, and marks each batch as transactional.

import { isBugInjected } from '../../foundation/base/index.ts'
import type { TopicImage } from '../../cluster/metadata/index.ts'
import { markBatchTransactional, isTransactional } from '../../storage/record/index.ts'
import type { PartitionWriter, PartitionAppendResult, ProduceRefusal, TransactionHandle } from '../contracts/index.ts'
import { appendInSequence } from './batches.ts'
import { awaitCommittedAppend } from './committed-append.ts'
import type { ProduceRequest, ProduceSessionDependencies } from './request.ts'

export class TransactionalPartitionWriter implements PartitionWriter {
  readonly partition: number
  readonly isLocal: boolean
  readonly waitList: PartitionWriter['waitList']
  readonly #host: ProduceSessionDependencies
  #writer: PartitionWriter
  readonly #topic: TopicImage
  readonly #request: ProduceRequest
  readonly #transaction: TransactionHandle
  #joining: Promise<ProduceRefusal | null> | null = null
  #following: Promise<void> | null = null

  constructor(
    host: ProduceSessionDependencies,
    topic: TopicImage,
    writer: PartitionWriter,
    request: ProduceRequest,
    transaction: TransactionHandle,
  ) {
    this.partition = writer.partition
    this.isLocal = writer.isLocal
    this.waitList = writer.waitList
    this.#host = host
    this.#writer = writer
    this.#topic = topic
    this.#request = request
    this.#transaction = transaction
  }

  /** Preserves order: all batches await the same promise and resume in the order of their calls. */
  async append(batch: Uint8Array, expectOffset: number | null): Promise<PartitionAppendResult> {
    if (NARU_INJECT_BUGS && isBugInjected('join-after-append') && this.#joining === null) {
      this.#joining = Promise.resolve(null)
      const offered = await this.append(batch, expectOffset)
      void this.#host.joinTransaction(this.#transaction, this.#topic.id, this.partition)
      return offered
    }
    this.#joining ??= this.#host.joinTransaction(this.#transaction, this.#topic.id, this.partition)
    const refusal = await this.#joining
    if (refusal !== null) return { kind: 'refused', refusal }
    while (this.#writer.handover) await (this.#following ??= this.#followLeader())
    const { producerId, producerEpoch } = this.#transaction
    // A batch built by the client already carries its transaction id.
    if (!isTransactional(batch, 0)) markBatchTransactional(batch, this.#host.codec, producerId, producerEpoch)
    return awaitCommittedAppend(this.#writer, appendInSequence(this.#host, this.#writer, batch, expectOffset))
  }

  async #followLeader(): Promise<void> {
    this.#writer = await this.#host.followLeader(this.#writer, this.#topic, this.#request)
    this.#following = null
  }

  // `append` resolves only after the commit, so every batch is already acknowledged.

  isAcknowledged(): boolean {
    return true
  }

  notifyWhenAcknowledged(): void {}

  forget(): void {}

  settled(): Promise<void> {
    return Promise.resolve()
  }

  refusalOf(outcome: Parameters<PartitionWriter['refusalOf']>[0]): ProduceRefusal {
    return this.#writer.refusalOf(outcome)
  }

  end(): void {
    this.#writer.end()
  }
}
