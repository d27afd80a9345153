// Checks the invariants of the metadata quorum after every event:
//
//   R1      Each term has at most one leader.
//   R2      The term and the commit index of a replica never decrease, and it votes at most once per term.
//   R3, R7  If two replicas have committed the same index, their entries have the same term.
//
// In addition, brokers that have applied the log up to the same offset must have identical metadata images.

import type { ClusterImage } from '../../../src/core/cluster/metadata/index.ts'
import type { RaftMessage, ReplicaId } from '../../../src/core/cluster/raft/index.ts'
import type { SimQuorumNode } from './sim-node.ts'

interface ObservedRaftState {
  term: number
  life: number
  commit: number
}

export class QuorumInvariantChecker {
  elections = 0
  committed = 0
  readonly #fail: (why: string) => void
  readonly #leaders = new Map<number, ReplicaId>()
  readonly #seen = new Map<ReplicaId, ObservedRaftState>()
  readonly #terms = new Map<number, number>()
  readonly #votes = new Map<string, ReplicaId>()

  constructor(fail: (why: string) => void) {
    this.#fail = fail
  }

  look(node: SimQuorumNode): void {
    const raft = node.metadata?.quorum.raft ?? null
    if (raft === null) return
    const { replica, life } = node
    let seen = this.#seen.get(replica)
    if (seen === undefined) this.#seen.set(replica, (seen = { term: 0, life, commit: 0 }))
    if (raft.term < seen.term) this.#fail(`R2: the term of ${replica} decreased from ${seen.term} to ${raft.term}`)
    if (raft.role === 'leader') this.#noteLeader(replica, raft.term)
    const commitIndex = node.metadata!.quorum.committedEnd - 1
    // After a restart, the commit index may fall back to the snapshot.
    if (seen.life === life && commitIndex < seen.commit)
      this.#fail(`R2: the commit index of ${replica} decreased from ${seen.commit} to ${commitIndex}`)
    if (commitIndex === seen.commit && seen.life === life) return
    seen.life = life
    seen.commit = commitIndex
    const term = raft.termOf(commitIndex)
    if (commitIndex === 0 || term === null) return
    const known = this.#terms.get(commitIndex)
    if (known !== undefined && known !== term)
      this.#fail(
        `R7: ${replica} committed index ${commitIndex} with term ${term}, but other replicas committed it with term ${known}`,
      )
    this.#terms.set(commitIndex, term)
    this.committed = Math.max(this.committed, commitIndex)
  }

  /** Checks R2 for an outgoing message. A term or vote that may not have been persisted counts only once it is sent. */
  onSend(message: RaftMessage): void {
    const { from, to, term, kind } = message
    // A pre-vote names a future term, and a witness message has none.
    if (kind === 'pre-vote' || kind === 'pre-vote-reply' || kind === 'witness') return
    const seen = this.#seen.get(from)
    if (seen !== undefined && term < seen.term) this.#fail(`R2: ${from} sent term ${term} after term ${seen.term}`)
    if (seen !== undefined) seen.term = term
    if (kind === 'vote' || (kind === 'vote-reply' && message.granted)) {
      const candidate = kind === 'vote' ? from : to
      const key = `${term} ${from}`
      const known = this.#votes.get(key) ?? candidate
      if (known !== candidate) this.#fail(`R2: ${from} votes in term ${term} for ${known} and for ${candidate}`)
      this.#votes.set(key, candidate)
    }
  }

  #noteLeader(replica: ReplicaId, term: number): void {
    const known = this.#leaders.get(term)
    if (known === replica) return
    if (known !== undefined) this.#fail(`R1: ${known} and ${replica} both lead term ${term}`)
    this.#leaders.set(term, replica)
    this.elections++
  }
}

/** Serializes a metadata image, so that images can be compared. */
export function serializeClusterImage(image: ClusterImage): string {
  return JSON.stringify([[...image.producerIdEnds], image.nextEpoch, [...image.brokers()], [...image.topics()]])
}
