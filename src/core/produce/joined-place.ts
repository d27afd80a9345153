// A partition writer for transactional requests. It adds the partition to the transaction before the first append, so
// that the transaction marker is certain to reach it, and marks each batch as transactional.

import { isPlanted, type TopicId } from '../base/index.ts'
import { intoTransaction, isTransactional } from '../record/index.ts'
import type { AppendPlace, Offered, ProduceRefusal, TransactionHandle } from '../contracts/index.ts'
import { appendPatiently } from './batches.ts'
import { keptAppend } from './kept-append.ts'
import type { ProduceHost } from './request.ts'

export class JoinedPlace implements AppendPlace {
  readonly partition: number
  readonly isHere: boolean
  readonly room: AppendPlace['room']
  readonly #host: ProduceHost
  readonly #place: AppendPlace
  readonly #topicId: TopicId
  readonly #transaction: TransactionHandle
  #joining: Promise<ProduceRefusal | null> | null = null

  constructor(host: ProduceHost, topicId: TopicId, place: AppendPlace, transaction: TransactionHandle) {
    this.partition = place.partition
    this.isHere = place.isHere
    this.room = place.room
    this.#host = host
    this.#place = place
    this.#topicId = topicId
    this.#transaction = transaction
  }

  /** Preserves order: all batches await the same promise and resume in the order of their calls. */
  async append(batch: Uint8Array, expectOffset: number | null): Promise<Offered> {
    if (NARU_PLANTS && isPlanted('join-after-append') && this.#joining === null) {
      this.#joining = Promise.resolve(null)
      const offered = await this.append(batch, expectOffset)
      void this.#host.joinTransaction(this.#transaction, this.#topicId, this.partition)
      return offered
    }
    this.#joining ??= this.#host.joinTransaction(this.#transaction, this.#topicId, this.partition)
    const refusal = await this.#joining
    if (refusal !== null) return { kind: 'refused', refusal }
    const { producerId, producerEpoch } = this.#transaction
    // A batch built by the client already carries its transaction id.
    if (!isTransactional(batch, 0)) intoTransaction(batch, this.#host.codec, producerId, producerEpoch)
    return keptAppend(this.#place, appendPatiently(this.#host, this.#place, batch, expectOffset))
  }

  // `append` resolves only after the commit, so every batch is already acknowledged.

  isAcknowledged(): boolean {
    return true
  }

  tellAcknowledged(): void {}

  forget(): void {}

  settled(): Promise<void> {
    return Promise.resolve()
  }

  refusalOf(fate: Parameters<AppendPlace['refusalOf']>[0]): ProduceRefusal {
    return this.#place.refusalOf(fate)
  }

  end(): void {
    this.#place.end()
  }
}
