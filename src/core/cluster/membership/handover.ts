// Lets leaders finish before a planned move. The controller asks them to hold new writes, and decides the move once they
// report that their earlier writes are committed. No request then has an unknown outcome.
//
// The coordinators of queues are first asked to prepare, by a request that holds no partition. All writes continue while
// they finish the requests that take several commits.
//
// Only the absence of errors depends on this exchange, and no stored record does. If a leader does not report in time,
// the move goes ahead like a failover. A hold is a lease. The controller renews it until the move is committed, so a
// slow leader gets enough time, and a failed controller holds up writes only briefly.

import { type Infer, PendingRequests, schema } from '../../foundation/base/index.ts'
import { HANDOVER_WAIT_MS, HOLD_LEASE_MS, HOLD_MS_MAX, type PlannedMove } from '../metadata/index.ts'
import {
  type Clock,
  type EventLogger,
  InvalidPeerMessageError,
  type Peer,
  type PeerListener,
  type PeerNetwork,
  RequestChannel,
} from '../../foundation/ports/index.ts'

const { isCount, isPartitionNumber, isTopicIdField, listOf, objectWith, optional, parseJson } = schema

export const RENEWAL_INTERVAL_MS = 250
/** Together with `HANDOVER_WAIT_MS`, it must stay below the timeout of a forwarded command. */
export const PREPARATION_WAIT_MS = 3_000
/** Keeps a request small enough for the control channel. */
const PARTITIONS_PER_REQUEST = 1_000

export type HeldPartition = Omit<PlannedMove, 'nodeId'>

/** A request has `hold`, and the offset `end` below which the leader must have applied the metadata. A report has neither. */
const MESSAGE_SCHEMA = {
  id: isCount,
  end: optional(isCount),
  hold: optional(
    listOf(
      objectWith({ topicId: isTopicIdField, partition: isPartitionNumber, leaderEpoch: isCount }),
      PARTITIONS_PER_REQUEST,
    ),
  ),
}
const isMessage = objectWith(MESSAGE_SCHEMA)
type HandoverMessage = Infer<typeof MESSAGE_SCHEMA>

export interface LeaderHandoverDeps {
  readonly nodeId: number
  readonly peers: PeerNetwork
  readonly clock: Clock
  readonly events: EventLogger
  /** Whether a broker is neither down nor impaired. The controller waits for no other. */
  isHealthy(nodeId: number): boolean
  /** The end offset of the metadata log. */
  endOffset(): number
  needsPreparation(move: PlannedMove): boolean
  /** Delays new requests that take several commits, and resolves when those in flight have ended. */
  prepare(): Promise<void>
  /** Holds the writes of local leaders, and resolves when their earlier writes have an outcome. */
  hold(partitions: readonly HeldPartition[], end: number): Promise<void>
}

interface HoldRequest {
  readonly to: number
  readonly message: { readonly id: number; readonly end: number; readonly hold: readonly HeldPartition[] }
  /** Resolves when the leader has reported or has failed. */
  readonly ended: Promise<void>
  readonly resolve: () => void
}

const encoder = new TextEncoder()

export class LeaderHandover implements PeerListener {
  readonly #deps: LeaderHandoverDeps
  readonly #channel: RequestChannel<HandoverMessage>
  readonly #pending = new PendingRequests<HoldRequest>(0)
  #askedAtMs = -Infinity

  constructor(deps: LeaderHandoverDeps) {
    this.#deps = deps
    this.#channel = new RequestChannel(deps.peers, {
      subject: 'handover',
      channel: 'control',
      encode: (message) => [encoder.encode(JSON.stringify(message))],
      validate: ([bytes]) => decodeMessage(bytes),
    })
    deps.peers.listen('handover', this)
  }

  /** Whether the controller is moving leaderships of this broker, or has just done so. */
  get isUnderWay(): boolean {
    return this.#deps.clock.monotonic() < this.#askedAtMs + HOLD_LEASE_MS
  }

  /** Calls `decide` once all leaders that `findMoves` returns have finished, or after `HANDOVER_WAIT_MS`. */
  run<Result>(findMoves: () => readonly PlannedMove[], decide: () => Promise<Result>): Promise<Result> {
    const moves = findMoves()
    return moves.length === 0 ? decide() : this.#finishAndDecide(moves, findMoves, decide)
  }

  async #finishAndDecide<Result>(
    moves: readonly PlannedMove[],
    findMoves: () => readonly PlannedMove[],
    decide: () => Promise<Result>,
  ): Promise<Result> {
    const { clock, events } = this.#deps
    let startMs = clock.monotonic()
    const requests: HoldRequest[] = []
    const late = Promise.withResolvers<'late'>()
    const renew = (): void => {
      const nowMs = clock.monotonic()
      if (nowMs >= startMs + HANDOVER_WAIT_MS) late.resolve('late')
      if (nowMs >= startMs + HOLD_MS_MAX) return
      this.#stopWaitingFor((to) => !this.#deps.isHealthy(to))
      for (const request of requests) this.#deliver(request)
      cancelRenewal = clock.wakeAt(nowMs + RENEWAL_INTERVAL_MS, renew)
    }
    let cancelRenewal = clock.wakeAt(startMs + RENEWAL_INTERVAL_MS, renew)
    const preparing = new Set(moves.filter((move) => this.#deps.needsPreparation(move)).map(({ nodeId }) => nodeId))
    if (preparing.size > 0) {
      for (const nodeId of preparing) requests.push(this.#ask(nodeId, []))
      await this.#awaitPreparation(requests)
      startMs = clock.monotonic()
      moves = findMoves()
    }
    const asked = new Set<string>()
    // The metadata can change during the wait, so that the command would move other leaders.
    for (; moves.length > 0; moves = findMoves().filter((move) => !asked.has(keyOf(move)))) {
      for (const move of moves) asked.add(keyOf(move))
      for (const [nodeId, led] of Map.groupBy(moves, (move) => move.nodeId))
        for (let from = 0; from < led.length; from += PARTITIONS_PER_REQUEST)
          requests.push(this.#ask(nodeId, led.slice(from, from + PARTITIONS_PER_REQUEST)))
      if ((await Promise.race([late.promise, Promise.all(requests.map(({ ended }) => ended))])) === 'late') break
    }
    const unanswered = this.#pending.removeLost((_, request) => requests.includes(request))
    for (const nodeId of new Set(unanswered.map(({ to }) => to)))
      events.warn('handover-timed-out', { nodeId, waitedMs: Math.round(clock.monotonic() - startMs) })
    return decide().finally(() => cancelRenewal())
  }

  async #awaitPreparation(requests: readonly HoldRequest[]): Promise<void> {
    const { clock } = this.#deps
    const cancel = clock.wakeAt(clock.monotonic() + PREPARATION_WAIT_MS, () => {
      for (const { to, message } of requests) this.#endWait(to, message.id)
    })
    await Promise.all(requests.map(({ ended }) => ended))
    cancel()
  }

  #ask(to: number, moves: readonly PlannedMove[]): HoldRequest {
    const hold = moves.map(({ topicId, partition, leaderEpoch }) => ({ topicId, partition, leaderEpoch }))
    const id = this.#pending.allocateId()
    const { promise, resolve } = Promise.withResolvers<void>()
    const request = { to, message: { id, end: this.#deps.endOffset(), hold }, ended: promise, resolve }
    this.#pending.add(id, request)
    this.#deliver(request)
    return request
  }

  #deliver({ to, message }: HoldRequest): void {
    const endWait = (): void => this.#endWait(to, message.id)
    if (to === this.#deps.nodeId) void this.#hold(message.hold, message.end).then(endWait)
    else if (this.#channel.send(to, message) !== 'sent') endWait()
  }

  onMessage({ nodeId }: Peer, bytes: Uint8Array): void | Promise<void> {
    const { id, end = 0, hold } = decodeMessage(bytes)
    if (hold === undefined) return this.#endWait(nodeId, id)
    return this.#hold(hold, end).then(() => void this.#channel.send(nodeId, { id }))
  }

  onDown({ nodeId }: Peer): void {
    this.#stopWaitingFor((to) => to === nodeId)
  }

  #endWait(nodeId: number, id: number): void {
    const request = this.#pending.matchResponse(nodeId, id)
    if (request === undefined) return
    this.#pending.remove(id)
    request.resolve()
  }

  #stopWaitingFor(isLost: (nodeId: number) => boolean): void {
    for (const { resolve } of this.#pending.removeLost(isLost)) resolve()
  }

  #hold(partitions: readonly HeldPartition[], end: number): Promise<void> {
    this.#askedAtMs = this.#deps.clock.monotonic()
    return partitions.length === 0 ? this.#deps.prepare() : this.#deps.hold(partitions, end)
  }
}

function decodeMessage(bytes: Uint8Array): HandoverMessage {
  const message = parseJson(bytes)
  if (!isMessage(message)) throw new InvalidPeerMessageError('a handover message is malformed')
  return message
}

function keyOf({ topicId, partition, leaderEpoch }: PlannedMove): string {
  return `${topicId} ${partition} ${leaderEpoch}`
}
