import { describe, expect, test } from 'bun:test'
import { fc } from '../../../../fast-check.ts'
import type { TopicId } from '../../../../../src/core/foundation/base/index.ts'
import { PartitionSet } from '../../../../../src/core/services/groups/machine/partition-set.ts'
import { rangeAssignment } from '../../../../../src/core/services/groups/machine/assign/range.ts'
import { type AssignorMember, stickyAssignment } from '../../../../../src/core/services/groups/machine/assign/sticky.ts'
import type { Assignment } from '../../../../../src/core/services/groups/index.ts'
import { topicIdFromLetter } from './group-machine-rig.ts'

type AssignmentsByMember = ReadonlyMap<string, Assignment>

const numbers = (count: number): number[] => Array.from({ length: count }, (_, i) => i)
const topicOf = (letter: string, partitions: number) => ({
  id: topicIdFromLetter(letter),
  partitions: numbers(partitions),
})
const load = (part: Assignment): number => part.reduce((sum, { partitions }) => sum + partitions.length, 0)
const loads = (division: AssignmentsByMember): number[] => [...division.values()].map(load)

function* partitionKeys(part: Assignment): Iterable<string> {
  for (const { topicId: id, partitions } of part) for (const partition of partitions) yield `${id}/${partition}`
}

/** Maps each partition to its member. Fails if a partition is assigned to two members. */
function ownersOf(division: AssignmentsByMember): Map<string, string> {
  const owners = new Map<string, string>()
  for (const [member, part] of division) {
    for (const pair of partitionKeys(part)) {
      expect(owners.has(pair)).toBe(false)
      owners.set(pair, member)
    }
  }
  return owners
}

function expectCompleteAssignment(members: readonly AssignorMember[], division: AssignmentsByMember): void {
  expect([...division.keys()].sort()).toEqual(members.map(({ member }) => member).sort())
  const owners = ownersOf(division)
  const topics = new Map(members.flatMap(({ topics: of }) => of.map((topic) => [topic.id, topic])))
  let count = 0
  for (const { id, partitions } of topics.values()) {
    count += partitions.length
    for (const partition of partitions) {
      const owner = members.find(({ member }) => member === owners.get(`${id}/${partition}`))
      expect(owner?.topics.some((topic) => topic.id === id)).toBe(true)
    }
  }
  expect(owners.size).toBe(count)
}

// Generators for topics, subscriptions and previous assignments.

interface SubscriptionLayout {
  topics: number[]
  /** One bit mask per member, with a bit set for each subscribed topic. */
  subscriptions: number[]
}

const TOPIC_LETTERS = 'opqrst'

/** Builds the members with their previous assignments, which may include partitions and topics that no longer exist. */
function membersOf(
  { topics, subscriptions }: SubscriptionLayout,
  before: ReadonlyMap<string, Assignment> = new Map(),
): AssignorMember[] {
  return subscriptions.map((bits, i) => ({
    member: `m${i}`,
    topics: topics.flatMap((partitions, t) => ((bits >> t) & 1 ? [topicOf(TOPIC_LETTERS[t], partitions)] : [])),
    previous: before.get(`m${i}`) ?? [],
  }))
}

const mixedSubscriptions = fc.record({
  topics: fc.array(fc.integer({ min: 1, max: 9 }), { minLength: 1, maxLength: 5 }),
  subscriptions: fc.array(fc.integer({ min: 1, max: 31 }), { minLength: 1, maxLength: 7 }),
})
const identicalSubscriptions = fc
  .record({
    topics: fc.array(fc.integer({ min: 1, max: 40 }), { minLength: 1, maxLength: 4 }),
    members: fc.integer({ min: 1, max: 12 }),
  })
  .map(({ topics, members }): SubscriptionLayout => ({
    topics,
    subscriptions: Array.from({ length: members }, () => 31),
  }))

/** Returns a pseudo-random assignment in which each partition has at most one owner. */
function randomAssignment(shape: SubscriptionLayout, seed: number): Map<string, Assignment> {
  const sets = shape.subscriptions.map(() => new PartitionSet())
  let state = seed
  shape.topics.forEach((partitions, t) => {
    for (let partition = 0; partition < partitions; partition++) {
      state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 0
      const member = (state >>> 8) % (sets.length + 1)
      if (member < sets.length) sets[member].add(topicIdFromLetter(TOPIC_LETTERS[t]), partition)
    }
  })
  return new Map(sets.map((set, i) => [`m${i}`, set.toAssignment()]))
}

// Simple reference implementations that the assignors are checked against.

/**
 * Returns the minimum sum of squared member loads over all possible assignments, by exhaustive search. The partitions
 * of a topic are treated as interchangeable.
 */
function leastSquares({ topics, subscriptions }: SubscriptionLayout): number {
  let reached = new Set([subscriptions.map(() => 0).join()])
  topics.forEach((partitions, t) => {
    const able = subscriptions.flatMap((bits, i) => ((bits >> t) & 1 ? [i] : []))
    if (able.length === 0) return
    for (let partition = 0; partition < partitions; partition++) {
      const next = new Set<string>()
      for (const vector of reached) {
        const counts = vector.split(',').map(Number)
        for (const member of able) next.add(counts.map((count, i) => (i === member ? count + 1 : count)).join())
      }
      reached = next
    }
  })
  const squares = [...reached].map((vector) => vector.split(',').reduce((sum, count) => sum + Number(count) ** 2, 0))
  return Math.min(...squares)
}

/**
 * Returns the minimum number of partitions that must move so that member loads differ by at most one. Assumes that all
 * members have the same subscription.
 */
function fewestMoves(kept: readonly number[], partitions: number): number {
  const quota = Math.floor(partitions / kept.length)
  let higher = partitions % kept.length
  let moves = 0
  for (const count of [...kept].sort((a, b) => b - a)) {
    const may = count > quota && higher > 0 ? quota + 1 : quota
    if (may > quota) higher--
    moves += Math.max(0, count - may)
  }
  return moves
}

function movesBetween(before: AssignmentsByMember, after: AssignmentsByMember): number {
  const owners = ownersOf(after)
  let moves = 0
  for (const [member, part] of before) for (const pair of partitionKeys(part)) if (owners.get(pair) !== member) moves++
  return moves
}

describe('sticky assignor', () => {
  test('the sticky assignor assigns every partition to a subscribed member, with the best possible balance', async () => {
    const small = fc.record({
      topics: fc.array(fc.integer({ min: 1, max: 4 }), { minLength: 1, maxLength: 4 }),
      subscriptions: fc.array(fc.integer({ min: 1, max: 15 }), { minLength: 1, maxLength: 4 }),
    })
    await fc.assert(
      fc.property(small, fc.nat(), (shape, seed) => {
        const members = membersOf(shape, randomAssignment(shape, seed))
        const division = stickyAssignment(members)
        expectCompleteAssignment(members, division)
        const squares = loads(division).reduce((sum, count) => sum + count ** 2, 0)
        expect(squares).toBe(leastSquares(shape))
      }),
      { numRuns: 300 },
    )
  })

  test('the sticky assignor moves no partition if members and topics are unchanged', async () => {
    await fc.assert(
      fc.property(mixedSubscriptions, fc.nat(), (shape, seed) => {
        const division = stickyAssignment(membersOf(shape, randomAssignment(shape, seed)))
        expect(stickyAssignment(membersOf(shape, division))).toEqual(division)
      }),
      { numRuns: 300 },
    )
  })

  test('moves the minimum number of partitions if all members have the same subscription', async () => {
    await fc.assert(
      fc.property(identicalSubscriptions, fc.nat(), (shape, seed) => {
        const before = randomAssignment(shape, seed)
        const division = stickyAssignment(membersOf(shape, before))
        const total = shape.topics.reduce((sum, partitions) => sum + partitions, 0)
        expect(Math.max(...loads(division)) - Math.min(...loads(division))).toBeLessThanOrEqual(1)
        expect(movesBetween(before, division)).toBe(fewestMoves(loads(before), total))
      }),
      { numRuns: 500 },
    )
  })

  test('when a member joins or leaves, the sticky assignor moves at most (partitions of that member) x (group size) partitions', async () => {
    await fc.assert(
      fc.property(mixedSubscriptions, fc.nat(), (shape, seed) => {
        const before = stickyAssignment(membersOf(shape, randomAssignment(shape, seed)))
        const fewer: SubscriptionLayout = { ...shape, subscriptions: shape.subscriptions.slice(0, -1) }
        const kept = new Map([...before].slice(0, -1))
        if (kept.size === 0) return
        const after = stickyAssignment(membersOf(fewer, kept))
        // If subscriptions differ, restoring the balance may require moving partitions along a chain of members.
        const chain = shape.subscriptions.length
        expect(movesBetween(kept, after)).toBeLessThanOrEqual(load([...before.values()].at(-1)!) * chain)
        const back = stickyAssignment(membersOf(shape, after))
        expect(movesBetween(after, back)).toBeLessThanOrEqual(load(back.get(`m${chain - 1}`)!) * chain)
      }),
      { numRuns: 300 },
    )
  })

  test('if two members both report owning a partition, the sticky assignor gives it to the member that is listed first', () => {
    const claim = [{ topicId: topicIdFromLetter('o'), partitions: [0, 1] }]
    const topics = [topicOf('o', 4)]
    const division = stickyAssignment([
      { member: 'later', topics, previous: claim },
      { member: 'earlier', topics, previous: claim },
    ])
    expect(division.get('later')).toEqual(claim)
  })

  test('balances 10,000 partitions over 1,000 members and moves only 9 when another member joins', () => {
    const topics = numbers(10).map((i) => ({
      id: TOPIC_LETTERS[0].repeat(19).concat(String.fromCodePoint(97 + i)) as TopicId,
      partitions: numbers(1_000),
    }))
    const member = (i: number): AssignorMember => ({ member: `m${i}`, topics, previous: [] })
    const first = stickyAssignment(numbers(1_000).map(member))
    expect(new Set(loads(first))).toEqual(new Set([10]))
    const joined = stickyAssignment(numbers(1_001).map((i) => ({ ...member(i), previous: first.get(`m${i}`) ?? [] })))
    expect(movesBetween(first, joined)).toBe(9)
  })
})

describe('range assignor', () => {
  test('splits each topic into contiguous ranges of nearly equal size, in order of member name', async () => {
    await fc.assert(
      fc.property(mixedSubscriptions, (shape) => {
        const members = membersOf(shape)
        const division = rangeAssignment(members)
        expectCompleteAssignment(members, division)
        for (const [t, partitions] of shape.topics.entries()) {
          const runs = members
            .filter(({ topics }) => topics.some(({ id }) => id === topicIdFromLetter(TOPIC_LETTERS[t])))
            .map(
              ({ member }) =>
                division.get(member)!.find(({ topicId: id }) => id === topicIdFromLetter(TOPIC_LETTERS[t]))
                  ?.partitions ?? [],
            )
          if (runs.length === 0) continue
          expect(runs.flat()).toEqual(numbers(partitions))
          const lengths = runs.map((run) => run.length)
          expect(lengths).toEqual([...lengths].sort((a, b) => b - a))
          expect(lengths[0] - lengths.at(-1)!).toBeLessThanOrEqual(1)
        }
      }),
      { numRuns: 200 },
    )
  })

  test('assigns the same partition numbers to a member for topics with equal partition counts', () => {
    const topics = [topicOf('o', 6), topicOf('p', 6)]
    const members = ['a', 'b', 'c'].map((member) => ({ member, topics, previous: [] }))
    for (const part of rangeAssignment(members).values()) expect(part[0].partitions).toEqual(part[1].partitions)
  })
})
