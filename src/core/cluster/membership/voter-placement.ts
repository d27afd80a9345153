// Decides which brokers should be voters in the metadata quorum. The quorum has one, three or five voters, depending on
// the number of registered brokers. They are spread over racks so that, if possible, the quorum survives the loss of a
// rack. A broker without a rack counts as a rack of its own. Among equally good racks, voters are spread over hosts. A
// broker that is down still counts, so a failure alone never changes the voters.

import { type BrokerLocation, hostOfBroker } from '../metadata/index.ts'
import { majorityQuorumSize } from '../raft/index.ts'

export interface VoterCandidate extends BrokerLocation {
  readonly isFenced: boolean
}

export interface VoterChange {
  readonly kind: 'add-voter' | 'remove-voter'
  readonly nodeId: number
}

/**
 * Returns the number of voters that the cluster should have: one, three or five. It prefers the largest count that
 * survives the loss of any rack or host. For example, three voters in three racks are better than five voters with three in one
 * rack.
 */
export function targetVoterCount(brokers: readonly VoterCandidate[]): number {
  const counts = [5, 3].filter((count) => count <= brokers.length)
  const rackTolerant = counts.filter((count) => rackWithMajority(extend([], brokers, count)) === null)
  const preferred = rackTolerant.length > 0 ? rackTolerant : counts
  return preferred.find((count) => survivesHostLoss(extend([], brokers, count))) ?? preferred[0] ?? 1
}

function survivesHostLoss(voters: readonly VoterCandidate[]): boolean {
  return voters.every((voter) => voters.length - countOnHost(voters, voter) >= majorityQuorumSize(voters.length))
}

/** Returns a rack whose loss would leave no majority of `voters`, or null if there is none. */
export function rackWithMajority(voters: readonly VoterCandidate[]): string | null {
  const critical = voters.find(
    (voter) => voter.rack !== null && voters.length - countInRack(voters, voter) < majorityQuorumSize(voters.length),
  )
  return critical?.rack ?? null
}

/**
 * Returns the next voter change that leads towards the target placement, or null if no change is possible. To move a
 * voter to another rack, a new voter is added before the old one is removed. Brokers in `excluded` are not added.
 */
export function nextVoterChange(
  voterIds: readonly number[],
  brokers: readonly VoterCandidate[],
  excluded: ReadonlySet<number>,
): VoterChange | null {
  const voters = voterIds.map(
    (nodeId) => brokers.find((broker) => broker.nodeId === nodeId) ?? { nodeId, rack: null, isFenced: true },
  )
  const target = targetVoterCount(brokers)
  if (voters.length > target) return { kind: 'remove-voter', nodeId: surplusVoter(voters).nodeId }
  const candidates = brokers.filter(
    ({ nodeId, isFenced }) => !isFenced && !voterIds.includes(nodeId) && !excluded.has(nodeId),
  )
  const nextOddCount = voters.length + (voters.length % 2 === 0 ? 1 : 2)
  const extended = extend(voters, candidates, nextOddCount)
  const next = extended.at(voters.length)
  if (next === undefined) return null
  const add = { kind: 'add-voter', nodeId: next.nodeId } as const
  if (voters.length < target) {
    const losesRackTolerance =
      voters.length === 3 && rackWithMajority(voters) === null && rackWithMajority(extended) !== null
    return extended.length === nextOddCount && !losesRackTolerance ? add : null
  }
  // Moving a voter to another rack temporarily makes the number of voters even, so start a move only if all voters are
  // up.
  if (voters.some(({ isFenced }) => isFenced)) return null
  const fullestRack = Math.max(...voters.map((voter) => countInRack(voters, voter)))
  if (countInRack(voters, next) + 1 < fullestRack) return add
  const withNext = [...voters, next]
  return countOnHost(withNext, next) < countOnHost(voters, surplusVoter(withNext)) ? add : null
}

/**
 * Chooses the voter to remove. Prefers a voter that is down, then a voter in the rack with the most voters, and then a
 * voter on the host with the most voters.
 */
function surplusVoter(voters: readonly VoterCandidate[]): VoterCandidate {
  return voters.toSorted(
    (a, b) =>
      Number(b.isFenced) - Number(a.isFenced) ||
      countInRack(voters, b) - countInRack(voters, a) ||
      countOnHost(voters, b) - countOnHost(voters, a) ||
      b.nodeId - a.nodeId,
  )[0]
}

/** Adds candidates until there are `count` voters, each time from the rack and host with the fewest voters. */
function extend(
  voters: readonly VoterCandidate[],
  candidates: readonly VoterCandidate[],
  count: number,
): VoterCandidate[] {
  const chosen = [...voters]
  const rest = [...candidates]
  while (chosen.length < count && rest.length > 0) {
    rest.sort(
      (a, b) =>
        countInRack(chosen, a) - countInRack(chosen, b) ||
        countOnHost(chosen, a) - countOnHost(chosen, b) ||
        a.nodeId - b.nodeId,
    )
    chosen.push(rest.shift()!)
  }
  return chosen
}

function countInRack(voters: readonly VoterCandidate[], broker: VoterCandidate): number {
  return voters.filter(({ nodeId, rack }) => (rack === null ? nodeId === broker.nodeId : rack === broker.rack)).length
}

function countOnHost(voters: readonly VoterCandidate[], broker: VoterCandidate): number {
  const host = hostOfBroker(broker)
  return voters.filter((voter) => hostOfBroker(voter) === host).length
}
