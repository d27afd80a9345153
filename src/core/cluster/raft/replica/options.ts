// Raft timeouts in ticks and limits in bytes. The driver sets the tick duration, and the defaults assume 50 ms.

import { assert } from '../../../foundation/base/index.ts'

export interface RaftOptions {
  /** The minimum election timeout. Each actual timeout is chosen randomly from [electionTicks, 2 × electionTicks). */
  readonly electionTicks: number
  readonly heartbeatTicks: number
  /** A leader that has not heard from a majority for this long steps down. */
  readonly quorumTicks: number
  /**
   * The leader stops tracking an observer that has not responded for this long. The observer requests the log again
   * when it returns.
   */
  readonly observerTicks: number
  /** A snapshot is offered again if it gets no acknowledgement or progress report for this long. */
  readonly snapshotTicks: number
  /**
   * If a sole voter starts on a copied data folder, it waits this long for other voters before it becomes the leader.
   * The wait exceeds the longest reconnection delay.
   */
  readonly copiedSoleVoterTicks: number
  /** Maximum size of the entries in one append. A single larger entry is still sent. */
  readonly appendBytesMax: number
  /** Maximum number of in-flight appends per follower. */
  readonly inflightMax: number
  readonly inflightBytesMax: number
  /**
   * Maximum total size of the uncommitted proposals. Further proposals are rejected. A proposal is always accepted if
   * no other is pending.
   */
  readonly uncommittedBytesMax: number
  /** Maximum size of the committed entries in one `RaftReady`. */
  readonly applyBytesMax: number
  readonly observersMax: number
}

const MIB = 1024 * 1024

/**
 * With 50 ms ticks, the defaults are a heartbeat interval of 100 ms, an election timeout of 400 to 800 ms and a
 * CheckQuorum timeout of 1.5 s.
 */
export const defaultRaftOptions: RaftOptions = {
  electionTicks: 8,
  heartbeatTicks: 2,
  quorumTicks: 30,
  observerTicks: 200,
  snapshotTicks: 200,
  copiedSoleVoterTicks: 140,
  appendBytesMax: MIB / 4,
  inflightMax: 64,
  inflightBytesMax: 4 * MIB,
  uncommittedBytesMax: 16 * MIB,
  applyBytesMax: MIB,
  observersMax: 1_000,
}

export function checkRaftOptions(options: RaftOptions): void {
  assert(options.heartbeatTicks >= 1, 'heartbeatTicks must be at least 1')
  assert(options.electionTicks > options.heartbeatTicks, 'electionTicks must exceed heartbeatTicks')
  assert(options.quorumTicks >= options.electionTicks, 'quorumTicks must be at least electionTicks')
  assert(options.inflightMax >= 1, 'inflightMax must be at least 1')
}
