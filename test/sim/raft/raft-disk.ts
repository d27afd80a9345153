// The simulated data folder of one replica. Writes stay in the page cache, in order, until a sync makes them durable. A
// process kill loses none of them. A power loss or a failed sync keeps only a prefix of the unsynced writes. The vote
// uses the real state file format, and a copy that is being written may end up old, new or torn.

import { assert } from '../../../src/core/foundation/base/index.ts'
import {
  VOTE_STATE_COPY_BYTES,
  VOTE_STATE_COPY_POSITIONS,
  decodeVoteStateFile,
  encodeVoteState,
  type RaftLogPosition,
  type RaftStorage,
  type ReplicaId,
  VOTE_STATE_FILE_BYTES,
  type VoteState,
} from '../../../src/core/cluster/raft/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import type { SimRandom } from '../random.ts'
import { SimRaftLog, type SimRaftSnapshot } from './log-image.ts'

type LogOperation = (image: SimRaftLog) => void

export class SimRaftDisk {
  readonly replica: ReplicaId
  /** The log including unsynced writes, as a running process reads it. */
  written = new SimRaftLog()
  durable = new SimRaftLog()
  /** The end of the log at the time when entries were lost. It stays set until the replica has recovered them. */
  abstainUntil: RaftLogPosition | null = null
  /** Set by a rollback until the replica has caught up. */
  isRolledBack = false
  vote: VoteState = { term: 0, votedFor: null }
  #unsynced: LogOperation[] = []
  #stateFile = new Uint8Array(VOTE_STATE_FILE_BYTES)
  #sequence = 0
  /** A copy of the state file that has been written but not yet synced. */
  #copyUnderWay: { which: 0 | 1; bytes: Uint8Array } | null = null

  constructor(replica: ReplicaId) {
    this.replica = replica
    for (const which of [0, 1] as const) this.#writeCopy(which, this.#encode(this.vote))
  }

  get unsynced(): number {
    return this.#unsynced.length
  }

  write(operation: LogOperation): void {
    operation(this.written)
    this.#unsynced.push(operation)
  }

  /** Makes the first `count` unsynced operations durable. */
  synced(count: number): void {
    for (const operation of this.#unsynced.splice(0, count)) operation(this.durable)
  }

  /** Writes a snapshot atomically, as a write and rename would, and in order with later writes. */
  compact(snapshot: SimRaftSnapshot, firstIndex: number): void {
    this.write((image) => image.compact(snapshot, firstIndex))
  }

  beginCopy(which: 0 | 1, vote: VoteState): void {
    if (which === 0) this.#sequence++
    this.#copyUnderWay = { which, bytes: this.#encode(vote) }
  }

  copySynced(): void {
    const copy = this.#copyUnderWay
    assert(copy !== null, 'no copy is being written')
    this.#writeCopy(copy.which, copy.bytes)
    this.#copyUnderWay = null
  }

  /** Simulates a power loss. Only a random prefix of the unsynced writes survives. */
  losePower(random: SimRandom): void {
    this.synced(random.int(0, this.#unsynced.length))
    this.#unsynced = []
    this.written = this.durable.copy()
    const copy = this.#copyUnderWay
    this.#copyUnderWay = null
    if (copy === null) return
    // The copy ends up old, new, or torn at a random byte.
    const kept = random.pick([0, VOTE_STATE_COPY_BYTES, random.int(1, VOTE_STATE_COPY_BYTES - 1)])
    this.#stateFile.set(copy.bytes.subarray(0, kept), VOTE_STATE_COPY_POSITIONS[copy.which])
  }

  /** Performs startup recovery: syncs the page cache and repairs the state file. */
  recover(): void {
    this.synced(this.#unsynced.length)
    if (this.#copyUnderWay !== null) this.copySynced()
    const found = decodeVoteStateFile(this.#stateFile, bunCodec)
    assert(found.kind === 'found', 'the state file cannot be read')
    this.#sequence = found.state.sequence
    this.vote = found.state.vote
    for (const which of found.staleCopies) this.#writeCopy(which, this.#encode(this.vote))
  }

  /** Flips a bit in one copy of the state file. Does nothing and returns false unless both copies are intact. */
  rotStateFile(random: SimRandom): boolean {
    const found = decodeVoteStateFile(this.#stateFile, bunCodec)
    if (this.#copyUnderWay !== null || found.kind !== 'found' || found.staleCopies.length > 0) return false
    this.#stateFile[VOTE_STATE_COPY_POSITIONS[random.int(0, 1)] + random.int(0, VOTE_STATE_COPY_BYTES - 1)] ^=
      1 << random.int(0, 7)
    return true
  }

  /** Simulates corruption that destroys the durable entries from `index` onwards. */
  damage(index: number): void {
    const end = { index: this.durable.lastIndex, term: this.durable.lastTerm }
    const before = this.abstainUntil ?? end
    this.abstainUntil = end.term > before.term || (end.term === before.term && end.index > before.index) ? end : before
    this.durable.lose(index)
    this.written = this.durable.copy()
  }

  /** Takes a snapshot of the durable state, and returns a function that rolls the folder back to it. */
  backUp(): () => void {
    const log = this.durable.copy()
    const stateFile = this.#stateFile.slice()
    return () => {
      this.durable = log.copy()
      this.written = log.copy()
      this.#stateFile = stateFile.slice()
      this.#unsynced = []
      this.#copyUnderWay = null
      this.isRolledBack = true
    }
  }

  storage(): RaftStorage {
    const log = this.written
    return {
      vote: () => this.vote,
      snapshot: () => log.snapshot?.head ?? null,
      firstIndex: () => log.firstIndex,
      lastIndex: () => log.lastIndex,
      term: (index) => log.term(index),
      memberships: () => log.memberships(),
      startOf: (index) => log.startOf(index),
      entries: (from, upTo, bytesMax) => log.entries(from, upTo, bytesMax),
    }
  }

  #encode(vote: VoteState): Uint8Array {
    return encodeVoteState({ replica: this.replica, sequence: this.#sequence, vote }, bunCodec)
  }

  #writeCopy(which: 0 | 1, bytes: Uint8Array): void {
    this.#stateFile.set(bytes, VOTE_STATE_COPY_POSITIONS[which])
  }
}
