// Tests the rules of "In Search of an Understandable Consensus Algorithm". Test titles cite the section of the paper.

import { describe, expect, test } from 'bun:test'
import type { RaftEntry, RaftMessage, RaftMessageBody, RaftMessageOf } from '../../../../src/core/cluster/raft/index.ts'
import { RaftClusterRig, testReplicaIdOf } from './raft-rig.ts'

const noop = (index: number, term: number): RaftEntry => ({ index, count: 1, term, body: { kind: 'noop' } })

/** Injects a message from `from` directly into the Raft instance of `to`. */
function send(bench: RaftClusterRig, from: number, to: number, term: number, body: RaftMessageBody): void {
  bench.raft(to).step({ from: testReplicaIdOf(from), to: testReplicaIdOf(to), term, ...body })
}

/** Runs `node` until it is idle and returns the messages that it sent, without delivering them. */
function drainSentMessages(bench: RaftClusterRig, node: number): RaftMessage[] {
  const sent: RaftMessage[] = []
  for (let ready = bench.at(node).process(); ready !== null; ready = bench.at(node).process())
    sent.push(...ready.messages)
  return sent
}

function filterByKind<Kind extends RaftMessageBody['kind']>(
  messages: readonly RaftMessage[],
  kind: Kind,
): RaftMessageOf<Kind>[] {
  return messages.filter((message): message is RaftMessageOf<Kind> => message.kind === kind)
}

const heartbeat: RaftMessageBody = { kind: 'heartbeat', commit: 0, round: 0 }
const vote = (lastIndex: number, lastTerm: number): RaftMessageBody => ({
  kind: 'vote',
  lastIndex,
  lastTerm,
  transfer: false,
})

/**
 * Restarts `node` in term `term` with one entry per element of `terms`, starting at index 2. The cluster must be new.
 */
function restartWithLog(bench: RaftClusterRig, node: number, terms: readonly number[], term: number): void {
  const replica = bench.at(node)
  if (terms.length > 0) replica.log.append(terms.map((it, i) => noop(i + 2, it)))
  replica.vote = { term, votedFor: null }
  replica.start()
}

describe('§5.1 terms', () => {
  test.each(['follower', 'pre-candidate', 'leader'] as const)(
    'a %s adopts a higher term and becomes a follower',
    (role) => {
      const bench = new RaftClusterRig(3)
      if (role === 'pre-candidate') bench.raft(1).campaign()
      if (role === 'leader') bench.elect(1)
      expect(bench.raft(1).role).toBe(role)
      send(bench, 2, 1, 7, { kind: 'append', prevIndex: 0, prevTerm: 0, entries: [], commit: 0 })
      expect([bench.raft(1).role, bench.raft(1).term, bench.raft(1).leader]).toEqual([
        'follower',
        7,
        testReplicaIdOf(2),
      ])
    },
  )

  test('a leader ignores an append from an older term and replies with its current term', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    send(bench, 3, 1, 1, { kind: 'append', prevIndex: 0, prevTerm: 0, entries: [noop(1, 1)], commit: 1 })
    expect(bench.raft(1).role).toBe('leader')
    expect(drainSentMessages(bench, 1)).toEqual([
      { from: testReplicaIdOf(1), to: testReplicaIdOf(3), term: 2, kind: 'newer-term' },
    ])
  })
})

describe('§5.2 elections', () => {
  test('every replica starts as a follower', () => {
    const bench = new RaftClusterRig(3)
    expect([...bench.replicas.values()].map(({ raft }) => raft.role)).toEqual(['follower', 'follower', 'follower'])
  })

  test('a leader sends a heartbeat to every follower after heartbeatTicks', () => {
    const bench = new RaftClusterRig(3, { options: { heartbeatTicks: 3, electionTicks: 9 } })
    bench.elect(1)
    bench.tick(1, 2)
    expect(filterByKind(drainSentMessages(bench, 1), 'heartbeat')).toEqual([])
    bench.tick(1)
    expect(filterByKind(drainSentMessages(bench, 1), 'heartbeat').map(({ to }) => to)).toEqual([
      testReplicaIdOf(2),
      testReplicaIdOf(3),
    ])
  })

  test('after an election timeout, a follower increments its term, votes for itself and requests votes from all peers', () => {
    const bench = new RaftClusterRig(3)
    bench.tick(1, 9)
    drainSentMessages(bench, 1)
    send(bench, 2, 1, 2, { kind: 'pre-vote-reply', granted: true })
    const requests = filterByKind(drainSentMessages(bench, 1), 'vote')
    expect([bench.raft(1).term, bench.raft(1).votedFor]).toEqual([2, testReplicaIdOf(1)])
    expect(requests.map(({ to, term }) => [to, term])).toEqual([
      [testReplicaIdOf(2), 2],
      [testReplicaIdOf(3), 2],
    ])
  })

  test.each([
    [1, [], 'leader'],
    [3, [], 'candidate'],
    [3, [2], 'leader'],
    [3, [2, 3], 'leader'],
    [5, [2], 'candidate'],
    [5, [2, 4], 'leader'],
  ] as const)('with %i voters and votes from itself and %j, a candidate ends up as %s', (voters, granting, role) => {
    const bench = new RaftClusterRig(voters)
    bench.raft(1).campaign()
    drainSentMessages(bench, 1)
    for (let node = 2; node <= voters; node++) send(bench, node, 1, 2, { kind: 'pre-vote-reply', granted: true })
    drainSentMessages(bench, 1)
    for (const node of granting) send(bench, node, 1, 2, { kind: 'vote-reply', granted: true })
    expect(bench.raft(1).role).toBe(role)
  })

  test('a candidate becomes a follower if a majority rejects it', () => {
    const bench = new RaftClusterRig(3)
    bench.raft(1).campaign()
    drainSentMessages(bench, 1)
    for (const node of [2, 3]) send(bench, node, 1, 2, { kind: 'pre-vote-reply', granted: true })
    drainSentMessages(bench, 1)
    for (const node of [2, 3]) send(bench, node, 1, 2, { kind: 'vote-reply', granted: false })
    expect([bench.raft(1).role, bench.raft(1).term]).toEqual(['follower', 2])
  })

  test('a replica votes only for the first candidate in a term, and repeats that vote on a retry', () => {
    const bench = new RaftClusterRig(3)
    const answers = [2, 3, 2].map((candidate) => {
      send(bench, candidate, 1, 2, vote(1, 1))
      return filterByKind(drainSentMessages(bench, 1), 'vote-reply')[0].granted
    })
    expect(answers).toEqual([true, false, true])
  })

  test('a candidate becomes a follower when it receives a heartbeat for its term', () => {
    const bench = new RaftClusterRig(3)
    bench.raft(1).campaign()
    drainSentMessages(bench, 1)
    send(bench, 2, 1, 2, { kind: 'pre-vote-reply', granted: true })
    drainSentMessages(bench, 1)
    expect(bench.raft(1).role).toBe('candidate')
    send(bench, 2, 1, 2, heartbeat)
    expect([bench.raft(1).role, bench.raft(1).leader, bench.raft(1).votedFor]).toEqual([
      'follower',
      testReplicaIdOf(2),
      testReplicaIdOf(1),
    ])
  })

  test('election timeouts are spread between one and two times electionTicks', () => {
    const bench = new RaftClusterRig(9, { voters: [1, 2, 3, 4, 5, 6, 7, 8, 9] })
    const waits = [...bench.replicas.keys()].map((node) => {
      for (let ticks = 1; ; ticks++) {
        bench.tick(node)
        if (bench.raft(node).role !== 'follower') return ticks
      }
    })
    expect(waits).toEqual([9, 10, 11, 12, 13, 14, 15, 16, 17])
  })

  test('if a vote is split, a later election elects a leader', () => {
    const bench = new RaftClusterRig(3)
    bench.raft(1).campaign()
    bench.raft(2).campaign()
    bench.isolate(3)
    bench.settle([1, 2])
    expect([1, 2].map((node) => bench.raft(node).role)).not.toContain('leader')
    bench.heal()
    bench.pass(20)
    expect([1, 2, 3].filter((node) => bench.raft(node).role === 'leader')).toHaveLength(1)
  })
})

describe('§5.3 log replication', () => {
  test('a leader sends a proposal with the previous index and term, and commits it once a majority acknowledges', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    const index = bench.propose(1)
    const appends = filterByKind(drainSentMessages(bench, 1), 'append')
    expect(appends.map(({ to, prevIndex, prevTerm, entries }) => [to, prevIndex, prevTerm, entries.length])).toEqual([
      [testReplicaIdOf(2), 2, 2, 1],
      [testReplicaIdOf(3), 2, 2, 1],
    ])
    expect(bench.raft(1).commitIndex).toBe(2)
    send(bench, 2, 1, 2, { kind: 'append-reply', matchIndex: index })
    expect(bench.raft(1).commitIndex).toBe(index)
  })

  test.each([
    [1, [], true],
    [3, [], false],
    [3, [2], true],
    [5, [2], false],
    [5, [2, 5], true],
  ] as const)(
    'with %i voters, an entry acknowledged by followers %j is committed: %p',
    (voters, acknowledging, committed) => {
      const bench = new RaftClusterRig(voters)
      bench.elect(1)
      const index = bench.propose(1)
      drainSentMessages(bench, 1)
      for (const node of acknowledging) send(bench, node, 1, 2, { kind: 'append-reply', matchIndex: index })
      expect(bench.raft(1).commitIndex >= index).toBe(committed)
    },
  )

  test('committing an entry also commits all earlier entries, including those from previous terms', () => {
    const bench = new RaftClusterRig(3)
    restartWithLog(bench, 1, [1, 2, 2], 2)
    bench.elect(1)
    expect(bench.at(1).applied.map(({ index, term }) => [index, term])).toEqual([
      [1, 1],
      [2, 1],
      [3, 2],
      [4, 2],
      [5, 3],
    ])
  })

  test('followers learn the commit index and apply entries in order', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    for (const text of ['a', 'b', 'c']) bench.propose(1, text)
    bench.settle()
    for (const node of [2, 3]) expect(bench.at(node).applied).toEqual(bench.at(1).applied)
    expect(bench.at(2).applied).toHaveLength(5)
  })

  test('a follower does not advance its commit index beyond the last entry that the append verified', () => {
    const bench = new RaftClusterRig(3)
    restartWithLog(bench, 1, [1, 1], 1)
    send(bench, 2, 1, 2, { kind: 'append', prevIndex: 1, prevTerm: 1, entries: [noop(2, 1)], commit: 3 })
    expect(bench.raft(1).commitIndex).toBe(2)
  })

  test.each([
    [3, 2, true],
    [1, 1, true],
    [3, 1, false],
    [4, 2, false],
  ] as const)(
    'a follower checks prevIndex %i and prevTerm %i against its log (accepted: %p)',
    (prevIndex, prevTerm, accepted) => {
      const bench = new RaftClusterRig(3)
      restartWithLog(bench, 1, [1, 2], 2)
      send(bench, 2, 1, 3, { kind: 'append', prevIndex, prevTerm, entries: [], commit: 0 })
      const answers = drainSentMessages(bench, 1)
      expect([filterByKind(answers, 'append-reply').length, filterByKind(answers, 'append-refused').length]).toEqual(
        accepted ? [1, 0] : [0, 1],
      )
    },
  )

  test.each([
    [1, 1, [noop(2, 3)], [1, 3]],
    [2, 1, [noop(3, 3), noop(4, 3)], [1, 1, 3, 3]],
    [1, 1, [noop(2, 1)], [1, 1, 2]],
    [3, 2, [noop(4, 3)], [1, 1, 2, 3]],
    [0, 0, [noop(1, 1), noop(2, 1)], [1, 1, 2]],
  ] as const)(
    'an append with prevIndex %i and prevTerm %i replaces only conflicting entries',
    (prevIndex, prevTerm, entries, terms) => {
      const bench = new RaftClusterRig(3)
      restartWithLog(bench, 1, [1, 2], 2)
      send(bench, 2, 1, 3, { kind: 'append', prevIndex, prevTerm, entries, commit: 0 })
      const { raft } = bench.at(1)
      expect(Array.from({ length: raft.lastIndex }, (_, i) => raft.termOf(i + 1))).toEqual([...terms])
    },
  )

  // Figure 7 of the paper: the leader for term 8, and followers with missing entries, extra entries or both.
  const figure7 = [1, 1, 4, 4, 5, 5, 6, 6, 6]
  test.each([
    ['a', [1, 1, 4, 4, 5, 5, 6, 6]],
    ['b', [1, 1]],
    ['c', [...figure7, 6]],
    ['d', [...figure7, 7, 7]],
    ['e', [1, 1, 4, 4, 4, 4]],
    ['f', [1, 1, 2, 2, 2, 3, 3, 3, 3, 3]],
  ] as const)(
    'the log of a follower converges to the log of the leader in scenario (%s) of figure 7 in the Raft paper',
    (_, terms) => {
      const bench = new RaftClusterRig(3)
      restartWithLog(bench, 1, figure7, 7)
      restartWithLog(bench, 2, terms, 7)
      restartWithLog(bench, 3, [1], 7)
      bench.isolate(2)
      bench.elect(1)
      bench.heal()
      bench.pass(2)
      const logOf = (node: number) =>
        Array.from({ length: bench.raft(node).lastIndex }, (__, i) => bench.raft(node).termOf(i + 1))
      expect(logOf(2)).toEqual(logOf(1))
      expect(logOf(1)).toEqual([1, ...figure7, 8])
    },
  )
})

describe('§5.4 safety', () => {
  test.each([
    [3, 2, true],
    [4, 2, true],
    [2, 3, true],
    [2, 2, false],
    [9, 1, false],
  ] as const)(
    '§5.4.1 a vote requires an up-to-date log (last index %i, last term %i, granted: %p)',
    (lastIndex, lastTerm, granted) => {
      const bench = new RaftClusterRig(3)
      restartWithLog(bench, 1, [1, 2], 2)
      send(bench, 2, 1, 4, vote(lastIndex, lastTerm))
      expect(filterByKind(drainSentMessages(bench, 1), 'vote-reply')[0].granted).toBe(granted)
    },
  )

  test.each([
    [2, 0],
    [3, 0],
    [4, 4],
  ] as const)(
    '§5.4.2 a leader counts replicas only for entries of its own term (match index %i, commit index %i)',
    (matchIndex, committed) => {
      const bench = new RaftClusterRig(3)
      restartWithLog(bench, 1, [1, 2], 2)
      bench.isolate(1)
      bench.raft(1).campaign()
      drainSentMessages(bench, 1)
      send(bench, 2, 1, 3, { kind: 'pre-vote-reply', granted: true })
      drainSentMessages(bench, 1)
      send(bench, 2, 1, 3, { kind: 'vote-reply', granted: true })
      drainSentMessages(bench, 1)
      send(bench, 2, 1, 3, { kind: 'append-reply', matchIndex })
      expect(bench.raft(1).commitIndex).toBe(committed)
    },
  )
})
