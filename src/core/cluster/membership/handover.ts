// Lets leaders finish before a planned move. The controller asks them to hold new writes, and decides the move once they
// report that their earlier writes are committed. No request then has an unknown outcome.
//
// Only the absence of errors depends on this exchange, and no stored record does. If a leader does not report in time,
// the move goes ahead like a failover. If no move follows, the leader ends its hold by itself.

import { PendingRequests, schema } from '../../foundation/base/index.ts'
import type { PlannedMove } from '../metadata/index.ts'
import {
  type Clock,
  InvalidPeerMessageError,
  type Peer,
  type PeerListener,
  type PeerNetwork,
} from '../../foundation/ports/index.ts'

const { isCount, isPartitionNumber, isTopicIdField, listOf, objectWith, optional, parseJson } = schema

/** How long the controller delays one command for its leaders. */
const HANDOVER_WAIT_MS = 1_000
/** Keeps a request small enough for the control channel. */
const PARTITIONS_PER_REQUEST = 1_000

export type HeldPartition = Omit<PlannedMove, 'nodeId'>

/** A request has `hold`, and the offset `end` below which the leader must have applied the metadata. A report has neither. */
const isMessage = objectWith({
  id: isCount,
  end: optional(isCount),
  hold: optional(
    listOf(
      objectWith({ topicId: isTopicIdField, partition: isPartitionNumber, leaderEpoch: isCount }),
      PARTITIONS_PER_REQUEST,
    ),
  ),
})

export interface LeaderHandoverDeps {
  readonly nodeId: number
  readonly peers: PeerNetwork
  readonly clock: Clock
  /** The end offset of the metadata log. */
  endOffset(): number
  /** Holds the writes of local leaders, and resolves when their earlier writes have an outcome. */
  hold(partitions: readonly HeldPartition[], end: number): Promise<void>
}

const encoder = new TextEncoder()

export class LeaderHandover implements PeerListener {
  readonly #deps: LeaderHandoverDeps
  readonly #pending = new PendingRequests<{ readonly to: number; readonly resolve: () => void }>(0)

  constructor(deps: LeaderHandoverDeps) {
    this.#deps = deps
    deps.peers.listen('handover', this)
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
    const { clock } = this.#deps
    const late = Promise.withResolvers<'late'>()
    const cancel = clock.wakeAt(clock.monotonic() + HANDOVER_WAIT_MS, () => late.resolve('late'))
    const asked = new Set<string>()
    // The metadata can change during the wait, so that the command would move other leaders.
    for (; moves.length > 0; moves = findMoves().filter((move) => !asked.has(keyOf(move)))) {
      for (const move of moves) asked.add(keyOf(move))
      const reports = [...Map.groupBy(moves, ({ nodeId }) => nodeId)].flatMap(([nodeId, led]) =>
        Array.from({ length: Math.ceil(led.length / PARTITIONS_PER_REQUEST) }, (_, i) =>
          this.#ask(nodeId, led.slice(i * PARTITIONS_PER_REQUEST, (i + 1) * PARTITIONS_PER_REQUEST), late.promise),
        ),
      )
      if ((await Promise.race([late.promise, Promise.all(reports)])) === 'late') break
    }
    cancel()
    return decide()
  }

  async #ask(to: number, moves: readonly PlannedMove[], late: Promise<unknown>): Promise<void> {
    const hold = moves.map(({ topicId, partition, leaderEpoch }) => ({ topicId, partition, leaderEpoch }))
    const end = this.#deps.endOffset()
    if (to === this.#deps.nodeId) return this.#deps.hold(hold, end)
    const id = this.#pending.allocateId()
    const reported = new Promise<void>((resolve) => this.#pending.add(id, { to, resolve }))
    if (this.#send(to, { id, end, hold })) await Promise.race([reported, late])
    this.#pending.remove(id)
  }

  onMessage({ nodeId }: Peer, bytes: Uint8Array): void | Promise<void> {
    const message = parseJson(bytes)
    if (!isMessage(message)) throw new InvalidPeerMessageError('a handover message is malformed')
    const { id, end = 0, hold } = message
    if (hold === undefined) return this.#pending.matchResponse(nodeId, id)?.resolve()
    return this.#deps.hold(hold, end).then(() => void this.#send(nodeId, { id }))
  }

  onDown({ nodeId }: Peer): void {
    for (const { resolve } of this.#pending.removeLost((to) => to === nodeId)) resolve()
  }

  #send(to: number, message: object): boolean {
    return this.#deps.peers.send(to, 'control', 'handover', [encoder.encode(JSON.stringify(message))])
  }
}

function keyOf({ topicId, partition, leaderEpoch }: PlannedMove): string {
  return `${topicId} ${partition} ${leaderEpoch}`
}
