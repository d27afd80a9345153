// Forwards the batches of one produce request to the remote leader of one partition.
//
// Batches are pipelined, and the leader accepts them only in order. Each resolves as stored, rejected, or unknown if
// the leader was lost after the send. A batch is idempotent if it has a producer sequence or an Idempotency-Key, or is
// a transaction marker. Idempotent batches are resent in order after a connection failure or a leader change. Other
// batches are resent only if the leader confirms that it did not append them.

import { isPlanted, type TopicId } from '../base/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import type { TimerHandle, Timers } from '../timers/index.ts'
import { BATCH_HEADER_BYTES, findMeta, isMarker, isNumbered, metaBytesOf, MetaType } from '../record/index.ts'
import { WaitingRoom, type AppendPlace, type Offered, type ProduceRefusal } from '../contracts/index.ts'
import type { AppendWindows, WindowTurn } from './append-windows.ts'
import type { Locator, Mover } from './locator.ts'
import type { AnswerItem, PipePlace } from './message.ts'
import type { PlacePeers } from './place-peers.ts'

/** Interval between attempts to find a leader. */
const AGAIN_MS = 50
/** How long a batch waits for a leader, unless the client's timeout is shorter. */
const REACH_MS = 5_000
/** How long a batch waits for a response if the client sets no timeout. */
const ANSWER_MS = 15_000
/** Extra time for the response of a leader that waits for the client's full timeout. */
const GRACE_MS = 250
/** After a leader change, how long the old leader has to report the outcome of a batch that cannot be resent. */
const LAST_WORD_MS = 1_000
/** An empty wait list shared by all pipes. An out-of-sequence batch waits at the leader, not on this broker. */
const NOBODY_WAITS = new WaitingRoom()

export interface AppendPipeContext {
  readonly peers: PlacePeers
  readonly locator: Locator
  readonly timers: Timers
  readonly windows: AppendWindows
}

export interface PipeAsk {
  readonly acks: 'all' | '1' | '0'
  readonly timeoutMs: number | null
}

class Forwarded {
  id = -1
  to = -1
  state: 'waiting' | 'sent' | 'over' = 'waiting'
  /** True if the batch was sent to a leader that was lost before it responded. */
  mayBeIn = false
  /** True if the batch's leader was replaced and the shorter `OLD_LEADER_TIMEOUT_MS` applies. */
  isLast = false
  turn: WindowTurn | null = null
  timer: TimerHandle | null = null
  readonly bytes: Uint8Array
  readonly expectOffset: number | null
  readonly sinceMs: number
  readonly settle: (offered: Offered) => void

  constructor(bytes: Uint8Array, expectOffset: number | null, sinceMs: number, settle: (offered: Offered) => void) {
    this.bytes = bytes
    this.expectOffset = expectOffset
    this.sinceMs = sinceMs
    this.settle = settle
  }

  /** Whether the leader can deduplicate a retry of this batch. */
  get hasIdentity(): boolean {
    const metaEnd = BATCH_HEADER_BYTES + metaBytesOf(this.bytes, 0)
    return (
      (NARU_PLANTS && isPlanted('repeat-blindly')) ||
      isNumbered(this.bytes, 0) ||
      isMarker(this.bytes, 0) ||
      findMeta(this.bytes, BATCH_HEADER_BYTES, metaEnd, MetaType.idempotency) >= 0
    )
  }
}

export class AppendPipe implements AppendPlace, Mover {
  readonly topicId: TopicId
  readonly partition: number
  readonly isHere = false
  readonly room = NOBODY_WAITS
  readonly #context: AppendPipeContext
  readonly #topic: string
  readonly #ask: PipeAsk
  /** The batches that have no response yet, in order. */
  readonly #batches: Forwarded[] = []
  /**
   * The id of the current sequence of batches at the leader. Negative before the first send and after an interruption.
   */
  #pipeId = -1
  #pipeTo = -1
  #nextNumber = 0
  #retry: TimerHandle | null = null
  /** True after a batch was rejected or lost. No later batch is sent. */
  #isBroken = false
  #isEnded = false

  constructor(context: AppendPipeContext, { id, name }: TopicImage, partition: number, ask: PipeAsk) {
    this.#context = context
    this.topicId = id
    this.#topic = name
    this.partition = partition
    this.#ask = ask
    context.locator.attend(this)
  }

  append(batch: Uint8Array, expectOffset: number | null): Promise<Offered> {
    return new Promise((resolve) => {
      const forwarded = new Forwarded(batch, expectOffset, this.#context.timers.nowMs(), resolve)
      if (this.#isBroken) return resolve(this.#notEntered())
      this.#batches.push(forwarded)
      this.#pump()
      if (forwarded.state === 'waiting') this.#awaitLeader(forwarded)
    })
  }

  // `append` resolves only after the leader's acknowledgement, so there is no commit to wait for.

  isAcknowledged(): boolean {
    return true
  }

  tellAcknowledged(): void {}

  forget(): void {}

  settled(): Promise<void> {
    return Promise.resolve()
  }

  refusalOf(): ProduceRefusal {
    return this.#leaderLost()
  }

  /** Closes the pipe once all outstanding batches have an outcome. */
  end(): void {
    if (this.#isEnded) return
    this.#isEnded = true
    if (this.#batches.length === 0) this.#close()
  }

  #close(): void {
    const { locator, timers } = this.#context
    this.#endPipe()
    locator.leave(this)
    if (this.#retry !== null) timers.cancel(this.#retry)
    this.#retry = null
  }

  #endPipe(): void {
    if (this.#pipeId >= 0) this.#context.peers.sendUnhurried(this.#pipeTo, { kind: 'end-pipe', pipe: this.#pipeId })
    this.#pipeId = -1
  }

  topicChanged(): void {
    const first = this.#batches[0]
    if (first === undefined) return
    if (first.state === 'waiting') return this.#pump()
    const location = this.#locate()
    const hasMoved = location.kind !== 'led' || location.nodeId !== first.to
    // Idempotent batches can be resent to the new leader. For other batches, only the old leader knows the outcome.
    if (!hasMoved) return
    if (this.#canRepeat) this.#repeat()
    else for (const batch of this.#batches) if (batch.state === 'sent') this.#expireWithin(batch, LAST_WORD_MS)
  }

  // --- Sending ---

  #pump(): void {
    if (this.#isBroken) return
    for (const batch of [...this.#batches]) if (batch.state === 'waiting' && !this.#send(batch)) return
  }

  /** Sends a batch. Returns false if it cannot be sent now, which also blocks all later batches. */
  #send(batch: Forwarded): boolean {
    const { peers, windows } = this.#context
    const location = this.#locate()
    if (location.kind === 'gone') {
      this.#refuse(batch, location.refusal)
      return false
    }
    const to = location.kind === 'led' && peers.isUp(location.nodeId) ? location.nodeId : null
    if (to === null || to !== this.#pipeTo || this.#pipeId < 0) {
      // A new sequence starts only when no batch of the previous one is in flight.
      if (this.#batches.some(({ state }) => state === 'sent')) return false
      if (to === null) {
        this.#later()
        return false
      }
      this.#endPipe()
      this.#pipeId = peers.newId()
      this.#pipeTo = to
      this.#nextNumber = 0
    }
    batch.turn ??= windows.take(to, batch.bytes.length, () => this.#pump())
    if (!batch.turn.isTaken) return false
    batch.state = 'sent'
    batch.to = to
    batch.id = peers.ask(to, {
      onAnswer: (item) => this.#answered(batch, item),
      onLost: () => this.#lost(),
    })
    const { acks } = this.#ask
    const pipe: PipePlace = { id: this.#pipeId, number: this.#nextNumber++ }
    const { topicId, partition } = this
    const { expectOffset } = batch
    const timeoutMs = this.#rearm(batch)
    peers.send(
      to,
      { kind: 'append', id: batch.id, topicId, partition, acks, timeoutMs, expectOffset, pipe },
      batch.bytes,
    )
    return true
  }

  /** Starts the timer that rejects an unappended batch if no leader is found in time. */
  #awaitLeader(batch: Forwarded): void {
    const { timers } = this.#context
    const { timeoutMs } = this.#ask
    const reachMs = timeoutMs === null ? REACH_MS : Math.min(REACH_MS, timeoutMs * 0.75)
    if (batch.timer !== null) timers.cancel(batch.timer)
    batch.timer = timers.at(batch.sinceMs + reachMs, { expire: () => this.#expired(batch) })
  }

  /** Starts the response timer, and returns the time in milliseconds that remains for the leader to commit. */
  #rearm(batch: Forwarded): number {
    const { timers } = this.#context
    if (batch.timer !== null) timers.cancel(batch.timer)
    batch.isLast = false
    // The deadline counts from the first attempt, so sending the batch again never moves it.
    const byMs = batch.sinceMs + (this.#ask.timeoutMs ?? ANSWER_MS)
    batch.timer = timers.at(byMs + GRACE_MS, { expire: () => this.#expired(batch) })
    return Math.max(0, Math.floor(byMs - timers.nowMs()))
  }

  #expireWithin(batch: Forwarded, ms: number): void {
    const { timers } = this.#context
    if (batch.isLast) return
    batch.isLast = true
    if (batch.timer !== null) timers.cancel(batch.timer)
    batch.timer = timers.at(timers.nowMs() + ms, { expire: () => this.#expired(batch) })
  }

  #later(): void {
    if (this.#retry !== null) return
    const { timers } = this.#context
    this.#retry = timers.at(timers.nowMs() + AGAIN_MS, {
      expire: () => {
        this.#retry = null
        this.#pump()
      },
    })
  }

  // --- Responses ---

  #answered(batch: Forwarded, item: AnswerItem): void {
    if (batch.state !== 'sent') return
    if (item.kind === 'kept') {
      const { baseOffset, lastOffset, count, appendedAt } = item
      return this.#settle(batch, { kind: 'kept', baseOffset, lastOffset, count, appendedAt })
    }
    if (item.kind !== 'refused') return
    const { refusal } = item
    if (refusal.kind === 'not-leader' || refusal.kind === 'loading' || refusal.kind === 'closing') {
      // The leader did not append this batch, and will reject the later ones in the same way.
      if (this.#isBroken) return this.#settle(batch, this.#notEntered())
      this.#unsend(batch)
      if (!batch.mayBeIn) this.#awaitLeader(batch)
      this.#endPipe()
      return this.#later()
    }
    if (refusal.kind === 'commit-unknown' && refusal.reason === 'lead-ended' && this.#canRepeat && !this.#isBroken) {
      return this.#repeat()
    }
    this.#refuse(batch, batch.mayBeIn && isUnjudged(refusal) ? this.#leaderLost() : refusal)
  }

  /** Handles a lost connection. Batches without a response may have been appended. */
  #lost(): void {
    if (this.#batches.length === 0) return
    if (this.#canRepeat) return this.#repeat()
    const first = this.#batches.find(({ state }) => state === 'sent')
    if (first !== undefined) this.#refuse(first, this.#leaderLost())
  }

  get #canRepeat(): boolean {
    return this.#batches.every(({ state, hasIdentity }) => state !== 'sent' || hasIdentity)
  }

  /** Resends all batches that have no response, in order. */
  #repeat(): void {
    for (const batch of this.#batches) {
      if (batch.state !== 'sent') continue
      batch.mayBeIn = true
      this.#unsend(batch)
    }
    this.#endPipe()
    this.#later()
  }

  #unsend(batch: Forwarded): void {
    const { peers } = this.#context
    peers.forget(batch.id)
    batch.turn?.end()
    batch.turn = null
    batch.state = 'waiting'
  }

  #expired(batch: Forwarded): void {
    batch.timer = null
    const mayBeIn = batch.mayBeIn || batch.state === 'sent'
    this.#refuse(batch, mayBeIn ? this.#leaderLost() : this.#notEntered().refusal)
  }

  /** Fails a batch, together with all later batches that have not been sent. */
  #refuse(batch: Forwarded, refusal: ProduceRefusal): void {
    this.#isBroken = true
    const at = this.#batches.indexOf(batch)
    const behind = at < 0 ? [] : this.#batches.slice(at + 1)
    this.#settle(batch, { kind: 'refused', refusal })
    for (const other of behind) {
      // Batches that were sent will get their own response, unless the leader is lost.
      if (other.state === 'waiting') this.#settle(other, this.#notEntered())
      else if (refusal.kind === 'leader-lost') this.#settle(other, { kind: 'refused', refusal })
    }
  }

  #settle(batch: Forwarded, offered: Offered): void {
    if (batch.state === 'over') return
    const { peers, timers } = this.#context
    if (batch.timer !== null) timers.cancel(batch.timer)
    if (batch.id >= 0) peers.forget(batch.id)
    batch.turn?.end()
    batch.state = 'over'
    const at = this.#batches.indexOf(batch)
    if (at >= 0) this.#batches.splice(at, 1)
    if (this.#isEnded && this.#batches.length === 0) this.#close()
    batch.settle(offered)
  }

  #notEntered(): { kind: 'refused'; refusal: ProduceRefusal } {
    return { kind: 'refused', refusal: this.#context.locator.notLed(this.topicId, this.#topic, this.partition) }
  }

  #leaderLost(): ProduceRefusal {
    return { kind: 'leader-lost', topic: this.#topic, partition: this.partition }
  }

  #locate(): ReturnType<Locator['locate']> {
    return this.#context.locator.locate(this.topicId, this.#topic, this.partition)
  }
}

/** Whether the leader returns this error before it checks for duplicates. */
function isUnjudged({ kind }: ProduceRefusal): boolean {
  return kind === 'busy' || kind === 'disk-low' || kind === 'damaged' || kind === 'not-enough-replicas'
}
