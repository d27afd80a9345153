// Keeps the replicas that move to this broker from filling its disk. It covers every kind of move, because the target
// enforces it: rebuilds, drains, balancing, reassignments and a higher replication factor.
//
// No copy takes the free space below the reserve. On a disk that is more than half full, a copy also proceeds only if
// all of it fits. Several partial copies would otherwise use up the space in which one of them could have finished.

import type { TopicImage } from '../../cluster/metadata/index.ts'
import type { Clock } from '../../foundation/ports/index.ts'
import type { DiskSpaceMonitor } from '../../storage/volume/index.ts'
import type { LocalPartition } from '../replicas/index.ts'

export interface MoveSpaceContext {
  readonly nodeId: number
  readonly clock: Pick<Clock, 'monotonic'>
  readonly space: Pick<DiskSpaceMonitor, 'freeBytes' | 'totalBytes' | 'spareBytes'>
  /** Returns the size of each partition's log on its leader. It omits leaders that do not respond. */
  leaderSizes(topic: TopicImage): Promise<ReadonlyMap<number, { readonly bytes: number }>>
  /** Tells the controller about blocked moves of one topic, so that it can choose another broker. */
  declineMoves(partitions: Pick<LocalPartition, 'topicId' | 'partition'>[]): void
}

export interface BlockedMove {
  readonly topic: string
  readonly partition: number
  /** The bytes that remain to be copied. */
  readonly bytes: number
}

interface Move {
  /** The replica fetches only in the state `copying`. */
  state: 'unmeasured' | 'blocked' | 'copying'
  /** The size of the batches that did not fit. */
  readonly refusedBytes: number
  leaderBytes: number
}

/** How often the size of a blocked move is measured again. Retention may have reduced it. */
const MEASURE_INTERVAL_MS = 5_000

export class MoveSpaceGuard {
  readonly #context: MoveSpaceContext
  readonly #resume: (replica: LocalPartition) => void
  readonly #moves = new Map<LocalPartition, Move>()
  /** The time of the last measurement, or infinity while one runs. */
  #measuredAtMs = -Infinity

  constructor(context: MoveSpaceContext, resume: (replica: LocalPartition) => void) {
    this.#context = context
    this.#resume = resume
  }

  get blocked(): BlockedMove[] {
    return this.#inState('blocked').map(([replica, move]) => ({
      topic: replica.topic.name,
      partition: replica.partition,
      bytes: remainingBytes(replica, move),
    }))
  }

  /** Whether a replica may store these fetched bytes. If not, it must stop fetching until it is resumed. */
  admits(replica: LocalPartition, bytes: number): boolean {
    if (bytes === 0 || !this.#isMoving(replica)) return true
    const { freeBytes, totalBytes, spareBytes } = this.#context.space
    const state = this.#moves.get(replica)?.state
    if (state === 'blocked' || state === 'unmeasured') return false
    if (bytes <= spareBytes && (state === 'copying' || 2 * freeBytes > totalBytes)) return true
    this.#moves.set(replica, { state: 'unmeasured', refusedBytes: bytes, leaderBytes: 0 })
    return false
  }

  /** Resumes the moves that fit now. Must be called periodically. */
  async check(): Promise<void> {
    const { clock, space } = this.#context
    for (const [replica, { state }] of this.#moves) {
      if (this.#isMoving(replica)) continue
      this.#moves.delete(replica)
      if (state !== 'copying') this.#resume(replica)
    }
    const isDue = clock.monotonic() - this.#measuredAtMs >= MEASURE_INTERVAL_MS
    const waiting = [...(isDue ? this.#inState('blocked') : []), ...this.#inState('unmeasured')]
    if (waiting.length === 0 || this.#measuredAtMs === Infinity) return
    this.#measuredAtMs = Infinity
    for (const moves of Map.groupBy(waiting, ([{ topicId }]) => topicId).values()) {
      const sizes = await this.#context.leaderSizes(moves[0][0].topic)
      for (const [{ partition }, move] of moves) move.leaderBytes = sizes.get(partition)?.bytes ?? move.leaderBytes
    }
    this.#measuredAtMs = clock.monotonic()
    let { spareBytes } = space
    for (const [replica, move] of this.#inState('copying')) spareBytes -= remainingBytes(replica, move)
    for (const [replica, move] of waiting) {
      move.state = remainingBytes(replica, move) <= spareBytes ? 'copying' : 'blocked'
      if (move.state === 'blocked') continue
      spareBytes -= remainingBytes(replica, move)
      this.#resume(replica)
    }
    const blocked = waiting.flatMap(([{ topicId, partition }, { state }]) =>
      state === 'blocked' ? { topicId, partition } : [],
    )
    for (const partitions of Map.groupBy(blocked, ({ topicId }) => topicId).values())
      this.#context.declineMoves(partitions)
  }

  #isMoving({ isClosed, image }: LocalPartition): boolean {
    return !isClosed && image?.adding.includes(this.#context.nodeId) === true
  }

  #inState(wanted: Move['state']): [LocalPartition, Move][] {
    return [...this.#moves].filter(([, { state }]) => state === wanted)
  }
}

function remainingBytes({ live }: LocalPartition, { leaderBytes, refusedBytes }: Move): number {
  return Math.max(leaderBytes - live.bytes, leaderBytes === 0 ? refusedBytes : Math.min(refusedBytes, leaderBytes))
}
