// The batches of one produce request for one partition that another broker leads, on their way there.
//
// They go in order and several at a time; the leader takes each only behind the one before it. What a batch comes to is what its promise
// resolves to: kept, refused, or unknown because the leader was lost after it was sent. A batch without an identity (a producer's
// number, an Idempotency-Key, or the end of a transaction) is sent once. It is sent again only when the leader has said that it did not
// enter. Batches with an identity are sent again, in order, also after the link broke, and to the next leader.

import { isPlanted, type TopicId } from '../base/index.ts'
import type { TopicImage } from '../cluster/index.ts'
import type { TimerHandle, Timers } from '../timers/index.ts'
import { BATCH_HEADER_BYTES, findMeta, isMarker, isNumbered, metaBytesOf, MetaType } from '../record/index.ts'
import { WaitingRoom, type AppendPlace, type Offered, type ProduceRefusal } from '../contracts/index.ts'
import type { AppendWindows, WindowTurn } from './append-windows.ts'
import type { Locator, Mover } from './locator.ts'
import type { AnswerItem, PipePlace } from './message.ts'
import type { PlacePeers } from './place-peers.ts'

/** While the leader is away it is looked for this often. */
const AGAIN_MS = 50
/** How long a batch waits for a leader to be there, where the client gives no less. */
const REACH_MS = 5_000
/** How long an answer is waited for where the client sets no limit. */
const ANSWER_MS = 15_000
/** The answer of a leader that gives up at the client's own limit still comes within this. */
const GRACE_MS = 250
/** Once another broker leads, the one before still has so long to say what became of a batch that cannot be sent again. */
const LAST_WORD_MS = 1_000
/** All pipes share a room that stays empty: a batch that is ahead of its producer's sequence waits at the leader, not here. */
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
  /** It was sent to a leader that was lost before it answered. */
  mayBeIn = false
  /** Its leader leads no more, and is waited for no longer than for a last word. */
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

  /** A repeat is recognised by it. */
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
  /** In order, from the first that has no answer. */
  readonly #batches: Forwarded[] = []
  /** Of the stretch of batches that a leader takes behind each other; below 0 before the first, and after a break. */
  #pipeId = -1
  #pipeTo = -1
  #nextNumber = 0
  #retry: TimerHandle | null = null
  /** A batch was refused, or lost: nothing behind it is sent any more. */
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

  // What it resolves to is settled: nothing of it waits for a commit here.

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

  /** The request is over. What has no answer yet is still told what became of it. */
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
    // With an identity a repeat is recognised, wherever the batch went. Without, only the old leader can tell what became of it.
    if (!hasMoved) return
    if (this.#canRepeat) this.#repeat()
    else for (const batch of this.#batches) if (batch.state === 'sent') this.#expireWithin(batch, LAST_WORD_MS)
  }

  // --- sending ---------------------------------------------------------------------------------------------------------

  #pump(): void {
    if (this.#isBroken) return
    for (const batch of [...this.#batches]) if (batch.state === 'waiting' && !this.#send(batch)) return
  }

  /** False: it cannot be sent now, nor any behind it. */
  #send(batch: Forwarded): boolean {
    const { peers, windows } = this.#context
    const location = this.#locate()
    if (location.kind === 'gone') {
      this.#refuse(batch, location.refusal)
      return false
    }
    const to = location.kind === 'led' && peers.isUp(location.nodeId) ? location.nodeId : null
    if (to === null || to !== this.#pipeTo || this.#pipeId < 0) {
      // A new stretch begins when nothing of the one before is under way.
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

  /** The batch has entered nowhere, and is refused if it finds no leader in time. */
  #awaitLeader(batch: Forwarded): void {
    const { timers } = this.#context
    const { timeoutMs } = this.#ask
    const reachMs = timeoutMs === null ? REACH_MS : Math.min(REACH_MS, timeoutMs * 0.75)
    if (batch.timer !== null) timers.cancel(batch.timer)
    batch.timer = timers.at(batch.sinceMs + reachMs, { expire: () => this.#expired(batch) })
  }

  /** From here on the batch waits for its answer. Returns what the leader has for its commit. */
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

  // --- answers ---------------------------------------------------------------------------------------------------------

  #answered(batch: Forwarded, item: AnswerItem): void {
    if (batch.state !== 'sent') return
    if (item.kind === 'kept') {
      const { baseOffset, lastOffset, count, appendedAt } = item
      return this.#settle(batch, { kind: 'kept', baseOffset, lastOffset, count, appendedAt })
    }
    if (item.kind !== 'refused') return
    const { refusal } = item
    if (refusal.kind === 'not-leader' || refusal.kind === 'loading' || refusal.kind === 'closing') {
      // It did not enter, and neither did those behind it, whose answers say so too.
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

  /** The link broke: what was sent and not answered may have entered. */
  #lost(): void {
    if (this.#batches.length === 0) return
    if (this.#canRepeat) return this.#repeat()
    const first = this.#batches.find(({ state }) => state === 'sent')
    if (first !== undefined) this.#refuse(first, this.#leaderLost())
  }

  get #canRepeat(): boolean {
    return this.#batches.every(({ state, hasIdentity }) => state !== 'sent' || hasIdentity)
  }

  /** All from the first without an answer are sent again, in order. */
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

  /** The batch is refused, or its fate unknown; what is behind it and was not sent does not go. */
  #refuse(batch: Forwarded, refusal: ProduceRefusal): void {
    this.#isBroken = true
    const at = this.#batches.indexOf(batch)
    const behind = at < 0 ? [] : this.#batches.slice(at + 1)
    this.#settle(batch, { kind: 'refused', refusal })
    for (const other of behind) {
      // Those that were sent have an answer of their own to come, unless the leader is lost.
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

/** The leader has refused the batch before it looked whether it has it already. */
function isUnjudged({ kind }: ProduceRefusal): boolean {
  return kind === 'busy' || kind === 'disk-low' || kind === 'damaged' || kind === 'not-enough-replicas'
}
