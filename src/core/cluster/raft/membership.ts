// Tracks the voter sets in the log. A set takes effect when its entry is appended, even if it is uncommitted, and is
// reverted if the entry is truncated. Only one replica is added or removed at a time, so the majorities of consecutive
// sets overlap. To preserve this across leaders, a leader must first commit an entry of its own term (Ongaro, raft-dev
// 2015).

import { assert } from '../../foundation/base/index.ts'
import { nodeIdOf, type ReplicaId } from './replica-id.ts'
import type { RaftEntry } from './log/entry.ts'

export interface RaftMembership {
  /** The index of the entry or snapshot that defines this set, or 0 if there are no voters yet. */
  readonly index: number
  readonly voters: readonly ReplicaId[]
}

/** The voter sets in the log, oldest first. The first one comes from the snapshot. */
export class MembershipHistory {
  #sets: RaftMembership[]

  constructor(base: RaftMembership) {
    this.#sets = [base]
  }

  /** The effective voter set, which is the newest one in the log. */
  get current(): RaftMembership {
    return this.#sets[this.#sets.length - 1]
  }

  /** The voter set that preceded `current`. */
  get before(): RaftMembership {
    return this.#sets[Math.max(0, this.#sets.length - 2)]
  }

  /** Returns the voter set in effect at `index`, for a snapshot that ends there. */
  at(index: number): RaftMembership {
    for (let i = this.#sets.length - 1; i > 0; i--) if (this.#sets[i].index <= index) return this.#sets[i]
    return this.#sets[0]
  }

  append(index: number, voters: readonly ReplicaId[]): void {
    const before = this.current
    assert(index > before.index, 'memberships go up the log')
    assert(
      before.voters.length === 0 || voterSetDistance(before.voters, voters) <= 1,
      'a change of more than one voter',
    )
    this.#sets.push({ index, voters })
  }

  /**
   * Validates the voter changes in a leader's entries after `prevIndex`. Returns an error message if a set is empty or
   * changes more than one voter, and null otherwise.
   */
  validateChanges(prevIndex: number, entries: readonly RaftEntry[]): string | null {
    let before = this.at(prevIndex).voters
    for (const { body } of entries) {
      if (body.kind !== 'voters') continue
      if (body.voters.length === 0) return 'a quorum without voters'
      if (before.length > 0 && voterSetDistance(before, body.voters) > 1) return 'a change of more than one voter'
      before = body.voters
    }
    return null
  }

  truncate(from: number): void {
    while (this.#sets.length > 1 && this.current.index >= from) this.#sets.pop()
    assert(this.current.index < from, 'a cut below the snapshot')
  }

  reset(base: RaftMembership): void {
    this.#sets = [base]
  }

  /**
   * Called after a snapshot was taken at `index`. Drops the voter sets that a newer set replaced at or before that
   * index.
   */
  forgetBefore(index: number): void {
    while (this.#sets.length > 1 && this.#sets[1].index <= index) this.#sets.shift()
  }
}

/** Returns the number of voters added plus the number removed. */
export function voterSetDistance(a: readonly ReplicaId[], b: readonly ReplicaId[]): number {
  let differing = 0
  for (const voter of a) if (!b.includes(voter)) differing++
  for (const voter of b) if (!a.includes(voter)) differing++
  return differing
}

export type MembershipChange =
  { readonly kind: 'add'; readonly replica: ReplicaId } | { readonly kind: 'remove'; readonly replica: ReplicaId }

export type VoterChangeRefusal =
  | { readonly kind: 'already-voter' }
  | { readonly kind: 'not-a-voter' }
  /** Another data folder of the same node is a voter and must be removed first. */
  | { readonly kind: 'node-id-in-use'; readonly by: ReplicaId }
  | { readonly kind: 'last-voter' }

/** Returns the voters after `change`, or a refusal if the change is invalid. */
export function applyMembershipChange(
  voters: readonly ReplicaId[],
  change: MembershipChange,
): readonly ReplicaId[] | VoterChangeRefusal {
  if (change.kind === 'remove') {
    if (!voters.includes(change.replica)) return { kind: 'not-a-voter' }
    if (voters.length === 1) return { kind: 'last-voter' }
    return voters.filter((voter) => voter !== change.replica)
  }
  if (voters.includes(change.replica)) return { kind: 'already-voter' }
  const twin = voters.find((voter) => nodeIdOf(voter) === nodeIdOf(change.replica))
  if (twin !== undefined) return { kind: 'node-id-in-use', by: twin }
  return [...voters, change.replica].sort()
}
