// Tests which brokers are chosen as Raft voters.

import { expect, test } from 'bun:test'
import {
  nextVoterChange,
  rackWithMajority,
  targetVoterCount,
  type VoterCandidate,
} from '../../../../src/core/cluster/membership/voter-placement.ts'
import { fc } from '../../../fast-check.ts'

/** Builds one broker per character, which is its rack or `-` for none. A capital letter marks a fenced broker. */
function parseBrokerRacks(racks: string): VoterCandidate[] {
  return racks.split('').map((rack, i) => ({
    nodeId: i + 1,
    rack: rack === '-' ? null : rack.toLowerCase(),
    isFenced: rack !== rack.toLowerCase(),
  }))
}

function convergeVoters(start: readonly number[], brokers: readonly VoterCandidate[]): number[] {
  let voters = [...start]
  for (let step = 0; step < 20; step++) {
    const change = nextVoterChange(voters, brokers, new Set())
    if (change === null) return voters.sort((a, b) => a - b)
    voters = change.kind === 'add-voter' ? [...voters, change.nodeId] : voters.filter((id) => id !== change.nodeId)
  }
  throw new Error('the voters keep changing')
}

test.each([
  ['--', [1], [1]],
  ['--', [1, 2], [1]],
  ['----', [1, 2, 3, 4], [1, 2, 3]],
  ['------', [1], [1, 2, 3, 4, 5]],
  ['aabc', [1], [1, 3, 4]],
  ['aabc', [1, 2, 3], [1, 3, 4]],
  ['aaabc', [1, 2, 3, 4, 5], [1, 4, 5]],
  ['aaabbc', [1, 2, 3, 4, 5], [1, 2, 4, 5, 6]],
  ['aaabb', [1], [1, 2, 3, 4, 5]],
  ['aaBc', [1, 2, 3], [1, 2, 3]],
  ['abcaaB', [1, 2, 3], [1, 2, 3]],
  ['aaA', [1], [1]],
  ['aaA', [1, 2], [1, 2]],
])(
  'automatic voter placement with broker racks "%s" (one character per broker) turns the voter set %j into %j',
  (racks, start, expected) => {
    expect(convergeVoters(start, parseBrokerRacks(racks))).toEqual(expected)
  },
)

test('with three or more racks, any voter set converges to one that survives the loss of any rack', async () => {
  const racks = fc.stringMatching(/^[a-d]{3,9}$/).filter((text) => new Set(text).size >= 3)
  await fc.assert(
    fc.property(racks, fc.uniqueArray(fc.nat(8), { minLength: 1, maxLength: 5 }), (text, picks) => {
      const brokers = parseBrokerRacks(text)
      const voters = convergeVoters([...new Set(picks.map((pick) => (pick % brokers.length) + 1))], brokers)
      expect(voters.length).toBe(targetVoterCount(brokers))
      expect(rackWithMajority(brokers.filter(({ nodeId }) => voters.includes(nodeId)))).toBeNull()
    }),
  )
})
