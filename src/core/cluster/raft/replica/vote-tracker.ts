// Majority calculations. Three values are each computed as the highest value that a majority of voters has reached: the
// commit index, the time of the last quorum response and the confirmed read round.

import { assert } from '../../../foundation/base/index.ts'

export function majorityQuorumSize(voters: number): number {
  return (voters >> 1) + 1
}

/** Returns the highest value that a majority has reached. `values` has one element per voter and is sorted in place. */
export function highestValueReachedByMajority(values: number[]): number {
  assert(values.length > 0, 'a quorum without voters')
  for (let i = 1; i < values.length; i++) {
    const value = values[i]
    let at = i
    for (; at > 0 && values[at - 1] < value; at--) values[at] = values[at - 1]
    values[at] = value
  }
  return values[majorityQuorumSize(values.length) - 1]
}

export type ElectionResult = 'won' | 'lost' | 'open'

/** Counts the votes of one campaign. Only the first response of each voter counts, and non-voters are ignored. */
export class VoteTracker<Voter> {
  readonly #voters: readonly Voter[]
  readonly #votes = new Map<Voter, boolean>()

  constructor(voters: readonly Voter[]) {
    this.#voters = voters
  }

  record(voter: Voter, granted: boolean): ElectionResult {
    if (!this.#votes.has(voter)) this.#votes.set(voter, granted)
    return this.tally()
  }

  tally(): ElectionResult {
    let granted = 0
    let refused = 0
    for (const voter of this.#voters) {
      const vote = this.#votes.get(voter)
      if (vote === true) granted++
      else if (vote === false) refused++
    }
    const needed = majorityQuorumSize(this.#voters.length)
    if (granted >= needed) return 'won'
    return this.#voters.length - refused < needed ? 'lost' : 'open'
  }
}
