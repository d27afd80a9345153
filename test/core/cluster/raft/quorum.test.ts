import { describe, expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import {
  VoteTracker,
  majorityQuorumSize,
  highestValueReachedByMajority,
  type ElectionResult,
} from '../../../../src/core/cluster/raft/replica/vote-tracker.ts'

/** Reference implementation that tries every value and counts the voters that have reached it. */
function referenceMajorityIndex(values: readonly number[]): number {
  const reached = values.filter((value) => values.filter((other) => other >= value).length * 2 > values.length)
  return Math.max(...reached)
}

/**
 * Reference implementation that checks whether the granted votes, with or without the outstanding ones, form a
 * majority.
 */
function referenceTally(voters: readonly number[], votes: ReadonlyMap<number, boolean>): ElectionResult {
  const granted = voters.filter((voter) => votes.get(voter) === true).length
  const open = voters.filter((voter) => !votes.has(voter)).length
  if (granted * 2 > voters.length) return 'won'
  return (granted + open) * 2 > voters.length ? 'open' : 'lost'
}

describe('Raft quorum', () => {
  test.each([
    [1, 1],
    [2, 2],
    [3, 2],
    [4, 3],
    [5, 3],
  ])('the majority of %i voters is %i', (voters, needed) => expect(majorityQuorumSize(voters)).toBe(needed))

  test.each([
    [[7], 7],
    [[3, 9], 3],
    [[0, 5, 9], 5],
    [[9, 0, 0], 0],
    [[1, 2, 3, 4], 2],
    [[8, 8, 1, 1, 8], 8],
  ] as [number[], number][])('for match indices %j, the highest index reached by a majority is %i', (values, reached) =>
    expect(highestValueReachedByMajority(values)).toBe(reached),
  )

  test('highestValueReachedByMajority agrees with the reference implementation for random match indices', async () => {
    const values = fc.array(fc.integer({ min: 0, max: 12 }), { minLength: 1, maxLength: 9 })
    await fc.assert(fc.property(values, (it) => highestValueReachedByMajority([...it]) === referenceMajorityIndex(it)))
  })

  test('highestValueReachedByMajority throws if there are no voters', () =>
    expect(() => highestValueReachedByMajority([])).toThrow('without voters'))

  test('VoteTracker computes the same election result as the reference implementation despite reordered, duplicate and non-voter responses', async () => {
    const answers = fc.array(fc.tuple(fc.integer({ min: 0, max: 8 }), fc.boolean()), { maxLength: 14 })
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 7 }), answers, (count, given) => {
        const voters = Array.from({ length: count }, (_, i) => i)
        const ballot = new VoteTracker(voters)
        const first = new Map<number, boolean>()
        for (const [voter, granted] of given) {
          if (!first.has(voter)) first.set(voter, granted)
          expect(ballot.record(voter, granted)).toBe(referenceTally(voters, first))
        }
      }),
    )
  })
})
