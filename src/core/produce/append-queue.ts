// The append queue of one produce request: it appends the sealed batches of the lanes in order, up to the first refusal, and knows of
// each whether it was committed. An append is synchronous, unless the sequence of a producer has to wait for its predecessor. What a
// refusal reveals is durable before the request ends.

import { limits } from '../base/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import type { CommitFate, CommitWaiter } from '../partition/index.ts'
import { batchBytesOf } from '../record/index.ts'
import { type Offered, joinResults, type PartitionResult, type ProduceRefusal } from '../contracts/index.ts'
import { appendPatiently, refusalOfOffer } from './batches.ts'
import type { Lane } from './lanes.ts'
import type { AppendedBatch, ProduceHost, ProduceRequest } from './request.ts'

/** Waits for a commit, which decides about the records from `firstRecord` on. */
interface Unsettled {
  readonly firstRecord: number
  /** Its place among those that wait, kept by the queue. */
  at: number
  /** Waits no more: the request has timed out. */
  forget(): void
}

export class AppendQueue {
  refusal: ProduceRefusal | null = null
  /** Told of each batch once it is committed, in order of append within a partition. */
  onBatch: ((batch: AppendedBatch) => void) | null = null
  /** Records that were kept by this request. */
  keptCount = 0
  hasAppended = false
  readonly #host: ProduceHost
  readonly #request: ProduceRequest
  readonly #topic: TopicImage
  readonly #lanes: Lane[]
  /** Of the next batch: each begins where the one before it ended. */
  #expectOffset: number | null
  /** In no order. A long stream holds no more of them than its window. */
  readonly #unsettled: Unsettled[] = []
  #onSettled: (() => void) | null = null
  #backlogBytes = 0
  #firstUnaccepted = Number.POSITIVE_INFINITY
  /** Null: every append so far was synchronous, as nearly all are. */
  #appended: Promise<void> | null = null
  #isAppending = false

  constructor(host: ProduceHost, request: ProduceRequest, topic: TopicImage, lanes: Lane[]) {
    this.#host = host
    this.#request = request
    this.#topic = topic
    this.#lanes = lanes
    this.#expectOffset = request.expectOffset
  }

  /** Appended but not committed yet. */
  get backlogBytes(): number {
    return this.#backlogBytes
  }

  /** Ordinal of the first record that was refused; infinite where none was. */
  get firstUnaccepted(): number {
    return this.#firstUnaccepted
  }

  /**
   * The first refusal stays, unless a later one leaves it open what became of a batch: then that is what the request is told. Everything
   * from the lowest `firstRecord` on was not kept, as far as is known.
   */
  refuse(refusal: ProduceRefusal, firstRecord: number): void {
    if (this.refusal === null || (leavesOpen(refusal) && !leavesOpen(this.refusal))) this.refusal = refusal
    this.#firstUnaccepted = Math.min(this.#firstUnaccepted, firstRecord)
  }

  /** Refuses whatever would be refused now, before any partition has taken its share. A repeat may have nothing to append. */
  checkLanes(): void {
    for (const lane of this.#lanes) {
      if (lane.builder.recordCount === 0 && lane.batches === null) continue
      const refusal = this.#host.appendRefusal(lane.place)
      if (refusal !== null) {
        this.refuse(refusal, 0)
        return
      }
    }
  }

  /** A numbered request is sent again when its answer is lost, and must then be found whole. */
  checkRepeatable(): void {
    const batchesMax = limits.PRODUCER_BATCHES_KEPT
    for (const { batches } of this.#lanes) {
      if (batches === null || batches.length <= batchesMax) continue
      this.refuse({ kind: 'too-many-batches', batches: batches.length, batchesMax }, 0)
    }
  }

  /** Appends what the lanes have sealed. */
  start(): void {
    for (const lane of this.#lanes) {
      while (lane.batches !== null && lane.batches.length > 0) {
        if (this.#isAppending) return
        const refusal = this.refusal ?? this.#host.appendRefusal(lane.place)
        if (refusal !== null) {
          this.refuse(refusal, lane.firstRecords![0])
          lane.batches.length = 0
          lane.firstRecords!.length = 0
          break
        }
        const batch = lane.batches[0]
        const appended = lane.place.append(batch, this.#expectOffset)
        if (appended instanceof Promise) {
          if (this.#forward(lane, batch, appended)) continue
          return
        }
        if (appended.kind === 'sequence-gap' && appended.isAhead) {
          this.#isAppending = true
          this.#appended = this.#appendAfterGap(lane, batch).then(() => {
            this.#isAppending = false
            this.start()
            return this.#isAppending ? this.#appended! : undefined
          })
          return
        }
        this.#took(lane, batch, appended)
      }
    }
  }

  /** Resolves when everything given so far is appended and committed, or refused. */
  async drained(): Promise<void> {
    await this.#appended
    await this.#whenSettled()
  }

  /**
   * Resolves when the request may be answered: everything is appended and acknowledged as it asks, or its time is over. Null where that
   * is so already. Nearly every request waits here once, for its commit, and makes no other promise for that.
   */
  acknowledged(): Promise<void> | null {
    const { acks, timeoutMs } = this.#request
    if (this.#isAppending) return this.#appendedAndAcknowledged()
    if (acks === '0' || this.#unsettled.length === 0) return null
    return timeoutMs === null ? this.#whenSettled() : this.#settledWithin(timeoutMs)
  }

  async #appendedAndAcknowledged(): Promise<void> {
    await this.#appended
    await this.acknowledged()
  }

  async #settledWithin(timeoutMs: number): Promise<void> {
    if (await this.#host.expired(this.#whenSettled(), timeoutMs)) {
      const firstRecords = this.#unsettled.map(({ firstRecord }) => firstRecord)
      this.refuse({ kind: 'ack-timeout', timeoutMs }, Math.min(...firstRecords))
      for (const unsettled of this.#unsettled) unsettled.forget()
    }
  }

  /**
   * The batch is on its way to its leader. True: others follow it at once. False: they wait, as the next offset that is expected is known
   * only once this one is kept.
   */
  #forward(lane: Lane, batch: Uint8Array, offering: Promise<Offered>): boolean {
    const firstRecord = lane.firstRecords!.shift()!
    lane.batches!.shift()
    const bytes = batchBytesOf(batch, 0)
    this.#backlogBytes += bytes
    const unsettled: Unsettled = { firstRecord, at: 0, forget: () => {} }
    this.#await(unsettled)
    const offered = offering.then((told) => {
      this.#backlogBytes -= bytes
      this.#arrived(lane, firstRecord, told)
      this.#settled(unsettled)
    })
    if (this.#expectOffset === null) return true
    this.#isAppending = true
    this.#appended = offered.then(() => {
      this.#isAppending = false
      this.start()
      return this.#isAppending ? this.#appended! : undefined
    })
    return false
  }

  #arrived(lane: Lane, firstRecord: number, offered: Offered): void {
    if (offered.kind !== 'kept') {
      this.refuse(refusalOfOffer(offered, this.#topic, lane.place.partition), firstRecord)
      return
    }
    this.hasAppended = true
    const { baseOffset, lastOffset, count, appendedAt } = offered
    if (this.#expectOffset !== null) this.#expectOffset = lastOffset + 1
    this.#keep(lane, { partition: lane.place.partition, baseOffset, lastOffset, count, appendedAt }, firstRecord)
  }

  async #appendAfterGap(lane: Lane, batch: Uint8Array): Promise<void> {
    this.#took(lane, batch, await appendPatiently(this.#host, lane.place, batch, this.#expectOffset))
  }

  #took(lane: Lane, batch: Uint8Array, appended: Offered): void {
    const firstRecord = lane.firstRecords!.shift()!
    lane.batches!.shift()
    if (appended.kind !== 'appended' && appended.kind !== 'duplicate') {
      this.refuse(refusalOfOffer(appended, this.#topic, lane.place.partition), firstRecord)
      const unsettled: Unsettled = { firstRecord, at: 0, forget: () => {} }
      this.#await(unsettled)
      void lane.place.settled().then(() => this.#settled(unsettled))
      return
    }
    this.hasAppended = true
    const { baseOffset, lastOffset, count, appendedAt } = appended
    if (this.#expectOffset !== null) this.#expectOffset = lastOffset + 1
    const result = { partition: lane.place.partition, baseOffset, lastOffset, count, appendedAt }
    const { acks } = this
    if (lane.place.isAcknowledged(lastOffset, acks)) {
      this.#keep(lane, result, firstRecord)
      return
    }
    if (acks === '0') return
    const wait = new CommitWait(this, lane, result, firstRecord, batchBytesOf(batch, 0))
    this.#backlogBytes += wait.bytes
    this.#await(wait)
    lane.place.tellAcknowledged(wait, acks)
  }

  get acks(): ProduceRequest['acks'] {
    return this.#request.acks
  }

  /** Called once for each batch that waits: it is committed, or was not kept. */
  decided(wait: CommitWait, fate: CommitFate): void {
    const { lane, result, firstRecord, bytes } = wait
    this.#backlogBytes -= bytes
    if (fate === 'committed') this.#keep(lane, result, firstRecord)
    else this.refuse(lane.place.refusalOf(fate), firstRecord)
    this.#settled(wait)
  }

  #keep(lane: Lane, result: PartitionResult, firstRecord: number): void {
    this.keptCount += result.count
    lane.result = lane.result === null ? result : joinResults(lane.result, result)
    this.onBatch?.({ ...result, firstRecord })
  }

  #await(unsettled: Unsettled): void {
    unsettled.at = this.#unsettled.push(unsettled) - 1
  }

  /** Called once for each that waits. The last of the list takes its place. */
  #settled({ at }: Unsettled): void {
    const last = this.#unsettled.pop()!
    if (last.at !== at) {
      this.#unsettled[at] = last
      last.at = at
    }
    if (this.#unsettled.length === 0) this.#onSettled?.()
  }

  #whenSettled(): Promise<void> {
    if (this.#unsettled.length === 0) return Promise.resolve()
    return new Promise((resolve) => {
      this.#onSettled = resolve
    })
  }
}

/** One appended batch that is not committed yet. Every request makes one, so it is one object, without closures. */
class CommitWait implements CommitWaiter, Unsettled {
  readonly lane: Lane
  readonly result: PartitionResult
  readonly firstRecord: number
  readonly bytes: number
  at = 0
  readonly #queue: AppendQueue

  constructor(queue: AppendQueue, lane: Lane, result: PartitionResult, firstRecord: number, bytes: number) {
    this.#queue = queue
    this.lane = lane
    this.result = result
    this.firstRecord = firstRecord
    this.bytes = bytes
  }

  get lastOffset(): number {
    return this.result.lastOffset
  }

  settle(fate: CommitFate): void {
    this.#queue.decided(this, fate)
  }

  forget(): void {
    this.lane.place.forget(this, this.#queue.acks)
  }
}

/** The batch may have been kept, or may yet be. */
function leavesOpen({ kind }: ProduceRefusal): boolean {
  return kind === 'leader-lost' || kind === 'commit-unknown' || kind === 'ack-timeout'
}
