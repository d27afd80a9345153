// The batches of one partition, in order. Up to `inFlightMax` are under way at once. The broker uses their sequence numbers to keep the
// order and to recognise repeats, so a batch whose answer is lost is sent again until its outcome is known.
//
// When a batch is given up, the ones behind it cannot be appended under the same producer id, because their sequence would leave a gap. The
// lane then waits until the outcome of each is known, takes a new producer id, and numbers the remaining batches anew.

import { produceBatches, type Problem } from '../../../openapi/client/index.ts'
import { BatchBuilder, type BatchWriterCodec, identifyBatch, type RecordSpans } from '../../core/record/index.ts'
import { Backoff, sleep } from '../backoff.ts'
import { type Answer, answerOf, type Brokers, textOf } from '../brokers.ts'
import { NaruError } from '../naru-error.ts'
import type { StopSignal } from '../stop.ts'
import { withinMs } from '../within.ts'
import { gzipped } from './codec.ts'
import { PendingBatch } from './pending-batch.ts'

/** What a broker recognises repeats of a producer by. */
export interface Identity {
  readonly producerId: number
  readonly producerEpoch: number
}

export interface LaneSettings {
  readonly lingerMs: number
  readonly batchBytes: number
  readonly isCompressed: boolean
  readonly inFlightMax: number
  readonly deliveryTimeoutMs: number
  readonly requestTimeoutMs: number
  readonly acks: 'all' | '1' | '0'
}

/** What all lanes of a producer share. */
export interface LaneContext {
  readonly settings: LaneSettings
  readonly codec: BatchWriterCodec
  readonly brokers: Brokers
  /** Stops requests when the producer gives up. */
  readonly stopping: StopSignal
  /** Null without idempotence: repeats would not be recognised, so none are sent. */
  freshIdentity(): Promise<Identity | null>
  sent(batch: PendingBatch, isRepeat: boolean): void
  settled(batch: PendingBatch, error: NaruError | null): void
}

const SEQUENCES = 0x1_0000_0000
/** The place of a record with acks 0, for which there is no acknowledgement. */
const UNKNOWN_PLACE = { baseOffset: -1, appendedAt: -1 }
const RETRY_FIRST_MS = 50
const RETRY_LONGEST_MS = 2_000

/** gone: settled. aside: known not to be appended, and numbered anew later. again: to be sent once more. */
type Verdict = 'gone' | 'aside' | 'again'

export class Lane {
  readonly topic: string
  readonly partition: number
  readonly #context: LaneContext
  readonly #builder: BatchBuilder
  #gathering: PendingBatch | null = null
  #linger: ReturnType<typeof setTimeout> | null = null
  /** Batches that are finished and not sent yet, oldest first. */
  #queue: PendingBatch[] = []
  #inFlight: PendingBatch[] = []
  #aside: PendingBatch[] = []
  #identity: Identity | null
  #nextSequence = 0
  #sentCount = 0
  /** Whether the broker has a batch of this producer id. Until it has, one batch at a time is sent. */
  #isKnown: boolean
  #isBroken = false
  /** The leader's URL, as the metadata of the topic or another broker has named it. */
  #leaderUrl: string | null = null

  constructor(
    context: LaneContext,
    topic: string,
    partition: number,
    identity: Identity | null,
    leaderUrl: string | null,
  ) {
    this.#leaderUrl = leaderUrl
    this.topic = topic
    this.partition = partition
    this.#context = context
    this.#identity = identity
    this.#isKnown = identity === null
    this.#builder = new BatchBuilder(context.codec, context.settings.batchBytes)
  }

  /** Adds a record and returns the batch that it is now the last record of. */
  add(record: RecordSpans, nowMs: number): PendingBatch {
    if (this.#gathering !== null && !this.#builder.add(record, nowMs)) this.finish()
    if (this.#gathering === null) {
      this.#builder.add(record, nowMs)
      const deadlineMs = nowMs + this.#context.settings.deliveryTimeoutMs
      this.#gathering = new PendingBatch(this.topic, this.partition, deadlineMs, this.#queue.length > 0)
      this.#linger = setTimeout(() => this.finish(), this.#context.settings.lingerMs)
    }
    this.#gathering.recordCount++
    return this.#gathering
  }

  /** Called with what the topic's metadata says of the leader. */
  ledAt(leaderUrl: string | null): void {
    this.#leaderUrl = this.#context.brokers.reachable(leaderUrl)
  }

  /** Whether a batch is gathering records. */
  get isGathering(): boolean {
    return this.#gathering !== null
  }

  /** Finishes the batch that gathers records, so that it is sent. */
  finish(): void {
    const batch = this.#gathering
    if (batch === null) return
    this.#gathering = null
    clearTimeout(this.#linger!)
    this.#linger = null
    batch.sequence = this.#nextSequence
    this.#nextSequence = (this.#nextSequence + batch.recordCount) % SEQUENCES
    batch.bytes = this.#builder.finish(
      this.#identity === null ? {} : { ...this.#identity, baseSequence: batch.sequence },
    )
    this.#queue.push(batch)
    this.#pump()
  }

  get batches(): readonly PendingBatch[] {
    return [...this.#inFlight, ...this.#aside, ...this.#queue]
  }

  /** The broker recognises repeats of the latest few batches only: none is sent that is further ahead of the oldest unsettled one. */
  #pump(): void {
    const inFlightMax = this.#isKnown && this.#identity !== null ? this.#context.settings.inFlightMax : 1
    while (!this.#isBroken && this.#queue.length > 0) {
      if (this.#inFlight.length > 0 && this.#sentCount - this.#inFlight[0].ordinal >= inFlightMax) return
      const batch = this.#queue.shift()!
      batch.ordinal = this.#sentCount++
      this.#inFlight.push(batch)
      void this.#deliver(batch)
    }
  }

  /** Sends a batch until its outcome is known, or its deadline has passed. */
  async #deliver(batch: PendingBatch): Promise<void> {
    if (this.#context.settings.isCompressed && !batch.isCompressed) {
      batch.bytes = await gzipped(batch.bytes, this.#context.codec)
      batch.isCompressed = true
    }
    const backoff = new Backoff(RETRY_FIRST_MS, RETRY_LONGEST_MS)
    let verdict: Verdict = 'again'
    for (let attempts = 0; verdict === 'again'; attempts++) {
      if (this.#isBroken && !batch.isUncertain) verdict = 'aside'
      else {
        this.#context.sent(batch, attempts > 0)
        verdict = await this.#judge(batch, await this.#attempt(batch), backoff)
      }
    }
    this.#inFlight.splice(this.#inFlight.indexOf(batch), 1)
    if (verdict === 'aside') this.#aside.push(batch)
    if (this.#isBroken && this.#inFlight.length === 0) await this.#beginAnew()
    this.#pump()
  }

  /** One request with the batch, to the leader where it is known. */
  async #attempt(batch: PendingBatch): Promise<Answer<{ baseOffset: number; appendedAt: number }>> {
    const { brokers, settings, stopping } = this.#context
    const url = this.#leaderUrl ?? brokers.url
    const identity = this.#identity
    // A broker that hangs is left only where the batch may be repeated. The repeat has all its time, as it may be the network that is slow.
    const watched = identity === null || batch.isUncertain ? null : brokers.watched(url)
    const send = (signal: AbortSignal) =>
      answerOf(
        produceBatches({
          client: brokers.client(url),
          path: { topic: this.topic, partition: this.partition },
          query: { acks: settings.acks },
          // Bytes are a valid body and are copied less often; the generated type only allows a Blob for binary.
          body: batch.bytes as unknown as Blob,
          signal,
          headers:
            identity === null
              ? {}
              : {
                  'Producer-Id': identity.producerId,
                  'Producer-Epoch': identity.producerEpoch,
                  'Producer-Seq': batch.sequence,
                },
        }),
      )
    const answer = await withinMs(settings.requestTimeoutMs, stopping, send, watched)
    if (answer.kind !== 'done') {
      this.#leaderUrl = answer.kind === 'lost' ? null : brokers.reachable(answer.leaderUrl)
      // A broker that cannot take the batch, and names no other, is not asked again at once.
      if (this.#leaderUrl === null && (answer.kind === 'lost' || answer.problem.retryable)) brokers.failed(url)
      return answer
    }
    this.#leaderUrl = brokers.reachable(answer.leaderUrl) ?? this.#leaderUrl
    const first = answer.data.partitions?.[0]
    if (first !== undefined) return { ...answer, data: first }
    if (settings.acks === '0') return { ...answer, data: UNKNOWN_PLACE }
    return { kind: 'lost', error: new Error('the produce response contains no offsets') }
  }

  /** What an answer, or none, means for the batch. */
  async #judge(batch: PendingBatch, answer: Answer<{ baseOffset: number; appendedAt: number }>, backoff: Backoff) {
    switch (answer.kind) {
      case 'done':
        this.#isKnown = true
        batch.succeed(answer.data)
        this.#context.settled(batch, null)
        return 'gone'
      case 'refused':
        return this.#refused(batch, answer.problem, backoff, answer.retryAfterMs)
      case 'lost': {
        batch.isUncertain = true
        const reason = this.#context.brokers.lost(answer.error)
        if (this.#identity === null) return this.#giveUp(batch, reason)
        return this.#again(batch, reason, backoff.next())
      }
    }
  }

  /** Repeats what may be repeated: with an identity the broker recognises a repeat, without one it would be stored twice. */
  #refused(batch: PendingBatch, problem: Problem, backoff: Backoff, retryAfterMs: number): Verdict | Promise<Verdict> {
    if (this.#identity !== null && (problem.code === 'gap' || isOfNoUse(problem))) {
      return this.#outOfSequence(batch, problem)
    }
    if (problem.outcome !== 'none') batch.isUncertain = true
    const reason = NaruError.of(problem, batch.isUncertain ? 'unknown' : problem.outcome)
    const mayRepeat =
      problem.retryable && this.#context.settings.acks !== '0' && (this.#identity !== null || !batch.isUncertain)
    if (!mayRepeat) return this.#giveUp(batch, reason)
    return this.#again(batch, reason, backoff.next(retryAfterMs))
  }

  /** A sequence gap proves that the batch was not appended. So does an unknown producer id, unless the broker knew it before. */
  async #outOfSequence(batch: PendingBatch, problem: Problem): Promise<Verdict> {
    const before = this.#inFlight[this.#inFlight.indexOf(batch) - 1]
    if (problem.code === 'gap' && isBehind(batch.sequence, Number(problem['expectedSeq']))) {
      return this.#giveUp(batch, NaruError.of(problem, 'unknown'))
    }
    if (before !== undefined) {
      await before.settled
      return this.#isBroken && problem.code === 'gap' ? this.#setAside(batch) : 'again'
    }
    if (isOfNoUse(problem) && batch.isUncertain) {
      return this.#giveUp(batch, NaruError.of(problem, 'unknown'))
    }
    this.#isBroken = true
    return this.#setAside(batch)
  }

  /** It is known not to be stored, and is sent again under a new identity. */
  #setAside(batch: PendingBatch): Verdict {
    batch.isUncertain = false
    return 'aside'
  }

  /** After a wait, unless the deadline of the batch comes first. */
  async #again(batch: PendingBatch, reason: NaruError, waitMs: number): Promise<Verdict> {
    const leftMs = batch.deadlineMs - Date.now()
    if (leftMs > waitMs) await sleep(waitMs, this.#context.stopping)
    if (leftMs <= waitMs || this.#context.stopping.aborted)
      return this.#giveUp(batch, late(batch, reason, this.#context))
    return 'again'
  }

  /** The batch has failed. Later batches would leave a gap in the numbering, so the lane begins anew. */
  #giveUp(batch: PendingBatch, error: NaruError): Verdict {
    if (this.#identity !== null) this.#isBroken = true
    batch.fail(error)
    this.#context.settled(batch, error)
    return 'gone'
  }

  /** Called when the outcome of every batch is known. */
  async #beginAnew(): Promise<void> {
    const aside = this.#aside.sort((a, b) => (isBehind(a.sequence, b.sequence) ? -1 : 1))
    this.#aside = []
    this.#queue.unshift(...aside)
    try {
      this.#identity = await this.#context.freshIdentity()
    } catch (error) {
      const failure = error instanceof NaruError ? error : this.#context.brokers.lost(error)
      const reason = new NaruError(failure.code, failure.message, { outcome: 'none', retryable: true, cause: error })
      for (const batch of this.#queue.splice(0)) this.#giveUp(batch, reason)
    }
    this.#nextSequence = 0
    this.#isKnown = false
    this.#isBroken = false
    for (const batch of this.#queue) {
      batch.sequence = this.#nextSequence
      this.#nextSequence = (this.#nextSequence + batch.recordCount) % SEQUENCES
      identifyBatch(batch.bytes, { ...this.#identity!, baseSequence: batch.sequence }, this.#context.codec)
    }
  }
}

function late(batch: PendingBatch, reason: NaruError, { settings, stopping }: LaneContext): NaruError {
  const why = stopping.aborted
    ? 'The producer was closed before the broker acknowledged'
    : `Timed out after ${settings.deliveryTimeoutMs} ms waiting for the broker to acknowledge`
  const outcome = batch.isUncertain ? 'unknown' : 'none'
  const advice =
    outcome === 'none'
      ? 'The records were not stored, so it is safe to send them again'
      : 'The records may have been stored, so sending them again could create duplicates'
  const about = `${batch.recordCount} records for partition ${batch.partition} of topic "${batch.topic}"`
  return new NaruError(
    stopping.aborted ? 'closed' : 'delivery-timeout',
    `${why} ${about}. ${advice}. Last error: ${textOf(reason)}`,
    { outcome, retryable: true, problem: reason.problem, cause: reason },
  )
}

function isBehind(sequence: number, other: number): boolean {
  const distance = (other - sequence + SEQUENCES) % SEQUENCES
  return distance > 0 && distance < SEQUENCES / 2
}

/** The producer id is forgotten, or was handed out under a key that has been replaced since. */
function isOfNoUse(problem: Problem): boolean {
  return problem.code === 'unknown-producer' || (problem.code === 'not-allowed' && 'producerId' in problem)
}
