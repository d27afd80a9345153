// Handles batches that other brokers forward to partitions led by this broker. Each batch is validated and appended in
// order, and the response is sent once the outcome is known.
//
// The sender has already validated the records. This side verifies the frame and the checksum, so that the stored bytes
// are the bytes that the sender built. The batches of one pipe are accepted in sequence and within one leader epoch.
// After one batch is rejected, all later batches of the pipe are rejected too, so a request never leaves a gap.

import { Budget, limits } from '../../base/index.ts'
import type { CommitFate, CommitWaiter } from '../../partition/index.ts'
import type { TimerHandle, Timers } from '../../timers/index.ts'
import { PeerMessageRefused } from '../../ports/index.ts'
import {
  batchBytesOf,
  frameFault,
  isBodyGood,
  isControl,
  isMarker,
  lastOffsetDeltaOf,
  recordCountOf,
} from '../../record/index.ts'
import type { Offered, ProduceRefusal } from '../../contracts/index.ts'
import { appendPatiently, refusalOfOffer, type ProduceHost } from '../../produce/index.ts'
import type { Replica, TopicRoute, TopicRoutes } from '../../replicas/index.ts'
import type { AnswerItem, AppendItem, PlacePeers } from '../../remote/index.ts'

export interface ServedAppendsContext {
  readonly peers: PlacePeers
  readonly routes: TopicRoutes
  readonly host: ProduceHost
  readonly timers: Timers
  /** Returns true between the end of startup and the start of shutdown. */
  isReady(): boolean
  readonly onFailure: (error: unknown) => void
}

/** The leader's state for one pipe (an ordered stream of forwarded batches). */
interface Pipe {
  nextNumber: number
  readonly leaderEpoch: number
  isBroken: boolean
  /** Set while a batch waits for its predecessor in the producer's sequence. Later batches wait for this promise. */
  tail: Promise<void> | null
}

const NOT_LED: ProduceRefusal = { kind: 'not-leader', topic: '', leader: null }

export class ServedAppends {
  readonly #context: ServedAppendsContext
  readonly #budget = new Budget('batches forwarded here', limits.PLACE_SERVED_BYTES_MAX)
  /** The open pipes, keyed by broker id and then by pipe id. */
  readonly #pipes = new Map<number, Map<number, Pipe>>()

  constructor(context: ServedAppendsContext) {
    this.#context = context
  }

  get usedBytes(): number {
    return this.#budget.used
  }

  take(from: number, item: AppendItem, bytes: Uint8Array): void {
    const { routes, host } = this.#context
    if (!isSealed(bytes, host)) throw new PeerMessageRefused('a forwarded batch is incomplete or corrupt')
    const route = this.#context.isReady() ? routes.route(item.topicId) : null
    const replica = route?.replica(item.partition) ?? null
    if (route === null || replica === null) return this.#refuse(from, item, NOT_LED)
    // Ignore a duplicate: the first copy of the batch gets the response.
    if (this.#hasTaken(from, item)) return
    const pipe = this.#pipeOf(from, item, replica)
    if (pipe === null) return this.#refuse(from, item, NOT_LED)
    pipe.nextNumber++
    if (!this.#budget.tryTake(bytes.length)) {
      pipe.isBroken = true
      return this.#refuse(from, item, { kind: 'busy', topic: route.topic.name })
    }
    const onAnswered = (): void => this.#budget.release(bytes.length)
    const append = new ServedAppend(this.#context, { from, item, bytes, route, replica, pipe }, onAnswered)
    const running = pipe.tail === null ? append.start() : pipe.tail.then(() => append.start())
    if (running !== null) pipe.tail = this.#tailOf(pipe, running)
  }

  endPipe(from: number, id: number): void {
    this.#pipes.get(from)?.delete(id)
  }

  lost(from: number): void {
    this.#pipes.delete(from)
  }

  #tailOf(pipe: Pipe, running: Promise<void | null>): Promise<void> {
    const tail = running.then(() => {
      if (pipe.tail === tail) pipe.tail = null
    })
    return tail
  }

  #hasTaken(from: number, { pipe: place }: AppendItem): boolean {
    const pipe = place === null ? undefined : this.#pipes.get(from)?.get(place.id)
    return pipe !== undefined && place!.number < pipe.nextNumber
  }

  /** Finds or creates the batch's pipe. Returns null if the batch is out of order or the pipe cannot be used. */
  #pipeOf(from: number, { pipe: place }: AppendItem, { leaderEpoch }: Replica): Pipe | null {
    if (place === null) return { nextNumber: 0, leaderEpoch, isBroken: false, tail: null }
    let pipes = this.#pipes.get(from)
    if (pipes === undefined) this.#pipes.set(from, (pipes = new Map()))
    let pipe = pipes.get(place.id)
    if (pipe === undefined && place.number === 0 && pipes.size < limits.PLACE_PIPES_MAX) {
      pipes.set(place.id, (pipe = { nextNumber: 0, leaderEpoch, isBroken: false, tail: null }))
    }
    if (pipe === undefined || pipe.isBroken) return null
    if (pipe.nextNumber === place.number && pipe.leaderEpoch === leaderEpoch) return pipe
    pipe.isBroken = true
    return null
  }

  #refuse(from: number, { id }: AppendItem, refusal: ProduceRefusal): void {
    this.#context.peers.send(from, { kind: 'refused', id, refusal })
  }
}

interface Asked {
  readonly from: number
  readonly item: AppendItem
  readonly bytes: Uint8Array
  readonly route: TopicRoute
  readonly replica: Replica
  readonly pipe: Pipe
}

/** Tracks one forwarded batch from its arrival, through its commit, to the response. */
class ServedAppend implements CommitWaiter {
  lastOffset = -1
  readonly #context: ServedAppendsContext
  readonly #asked: Asked
  readonly #onAnswered: () => void
  #timer: TimerHandle | null = null
  /** The success response. Set once the batch is appended. */
  #kept: AnswerItem | null = null
  #isAnswered = false

  constructor(context: ServedAppendsContext, asked: Asked, onAnswered: () => void) {
    this.#context = context
    this.#asked = asked
    this.#onAnswered = onAnswered
  }

  /**
   * Appends the batch. Returns a promise if it must first wait for its predecessor in the producer's sequence. Later
   * batches of the pipe wait for that promise.
   */
  start(): Promise<void> | null {
    try {
      return this.#start()?.catch((error: unknown) => this.#failed(error)) ?? null
    } catch (error) {
      this.#failed(error)
      return null
    }
  }

  /** Handles an unexpected exception: reports an unknown outcome for this batch and fails the rest of the pipe. */
  #failed(error: unknown): void {
    const { route, replica, pipe } = this.#asked
    pipe.isBroken = true
    this.#context.onFailure(error)
    this.#refuse({ kind: 'leader-lost', topic: route.topic.name, partition: replica.partition })
  }

  #start(): Promise<void> | null {
    const { host } = this.#context
    const { item, bytes, route, replica, pipe } = this.#asked
    const refusal = pipe.isBroken
      ? NOT_LED
      : (route.acksRefusal(item.acks, item.partition) ?? (isControl(bytes, 0) ? null : host.appendRefusal(replica)))
    if (refusal !== null) {
      pipe.isBroken = true
      this.#refuse(refusal)
      return null
    }
    const appended = replica.append(bytes, item.expectOffset)
    if (appended.kind !== 'sequence-gap' || !appended.isAhead) {
      this.#appended(appended)
      return null
    }
    return appendPatiently(host, replica, bytes, item.expectOffset).then((late) => this.#appended(late))
  }

  settle(fate: CommitFate): void {
    if (fate === 'committed') return this.#answerKept()
    this.#refuse(this.#asked.replica.refusalOf(fate))
  }

  #appended(appended: Offered): void {
    const { timers } = this.#context
    const { item, route, replica, pipe } = this.#asked
    if (appended.kind !== 'appended' && appended.kind !== 'duplicate') {
      pipe.isBroken = true
      const refusal = refusalOfOffer(appended, route.topic, replica.partition)
      // The error reveals log state, which must be durable before the error is sent.
      replica.settled().then(() => this.#refuse(refusal), this.#context.onFailure)
      return
    }
    const { baseOffset, lastOffset, count, appendedAt } = appended
    this.lastOffset = lastOffset
    this.#kept = { kind: 'kept', id: item.id, baseOffset, lastOffset, count, appendedAt }
    if (item.acks === '0' || replica.isAcknowledged(lastOffset, item.acks)) return this.#answerKept()
    replica.tellAcknowledged(this, item.acks)
    this.#timer = timers.at(timers.nowMs() + item.timeoutMs, {
      expire: () => {
        this.#timer = null
        replica.forget(this, item.acks)
        this.#refuse({ kind: 'ack-timeout', timeoutMs: item.timeoutMs })
      },
    })
  }

  #answerKept(): void {
    if (this.#mayAnswer()) this.#context.peers.send(this.#asked.from, this.#kept!)
  }

  #refuse(refusal: ProduceRefusal): void {
    if (!this.#mayAnswer()) return
    const { from, item } = this.#asked
    this.#context.peers.send(from, { kind: 'refused', id: item.id, refusal })
  }

  #mayAnswer(): boolean {
    if (this.#isAnswered) return false
    this.#isAnswered = true
    if (this.#timer !== null) this.#context.timers.cancel(this.#timer)
    this.#onAnswered()
    return true
  }
}

function isSealed(bytes: Uint8Array, { codec }: ProduceHost): boolean {
  return (
    frameFault(bytes, 0, bytes.length) === null &&
    batchBytesOf(bytes, 0) === bytes.length &&
    isBodyGood(bytes, 0, codec) &&
    // The only control batches accepted are transaction markers, which the transaction coordinator sends.
    (!isControl(bytes, 0) || isMarker(bytes, 0)) &&
    recordCountOf(bytes, 0) > 0 &&
    lastOffsetDeltaOf(bytes, 0) === recordCountOf(bytes, 0) - 1
  )
}
