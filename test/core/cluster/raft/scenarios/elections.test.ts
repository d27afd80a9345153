// Minimal scenarios for edge cases in Raft elections. Longer scenarios are in `../transcripts/`.

import { describe, expect, test } from 'bun:test'
import { RaftClusterRig, testReplicaIdOf } from '../raft-rig.ts'

const roles = (bench: RaftClusterRig) => [...bench.replicas.values()].map(({ raft }) => raft.role)
const commits = (bench: RaftClusterRig) => [...bench.replicas.values()].map(({ raft }) => raft.commitIndex)

describe('Raft elections', () => {
  test('a voter campaigns soon after other candidates have started many terms in a short time', () => {
    const bench = new RaftClusterRig(3)
    for (let term = 2; term < 12; term++) {
      const [from, to] = [testReplicaIdOf(2), testReplicaIdOf(1)]
      bench.raft(1).step({ from, to, term, kind: 'vote', lastIndex: 1, lastTerm: 1, transfer: false })
      bench.work(1)
      bench.tick(1)
    }
    bench.tick(1, 4 * bench.options.electionTicks)
    expect(bench.raft(1).role).toBe('pre-candidate')
  })

  test('a candidate that has stepped down stays a follower when the write of its own vote completes late', () => {
    const bench = new RaftClusterRig(3)
    bench.raft(1).campaign()
    bench.work(1)
    bench.at(1).held = true
    bench
      .raft(1)
      .step({ from: testReplicaIdOf(2), to: testReplicaIdOf(1), term: 2, kind: 'pre-vote-reply', granted: true })
    bench.work(1)
    bench
      .raft(1)
      .step({ from: testReplicaIdOf(3), to: testReplicaIdOf(1), term: 2, kind: 'heartbeat', commit: 0, round: 0 })
    bench.at(1).finishVote()
    bench.raft(1).step({ from: testReplicaIdOf(2), to: testReplicaIdOf(1), term: 2, kind: 'vote-reply', granted: true })
    expect([bench.raft(1).role, bench.raft(1).leader]).toEqual(['follower', testReplicaIdOf(3)])
  })

  test('a replica sends a vote response only after the vote is persisted', () => {
    const bench = new RaftClusterRig(3)
    bench.at(1).held = true
    bench.raft(1).step({
      from: testReplicaIdOf(2),
      to: testReplicaIdOf(1),
      term: 2,
      kind: 'vote',
      lastIndex: 1,
      lastTerm: 1,
      transfer: false,
    })
    expect(bench.work(1)).toEqual([])
    bench.at(1).finishVote()
    expect(bench.work(1).map(({ kind }) => kind)).toEqual(['vote-reply'])
    bench.at(1).start()
    expect([bench.raft(1).term, bench.raft(1).votedFor]).toEqual([2, testReplicaIdOf(2)])
  })

  test('a replica sends no message in a new term until that term is persisted', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    bench.at(2).held = true
    bench
      .raft(2)
      .step({ from: testReplicaIdOf(3), to: testReplicaIdOf(2), term: 9, kind: 'heartbeat', commit: 0, round: 4 })
    const ready = bench.process(2)
    expect([ready?.vote, ready?.messages, ready?.writes]).toEqual([{ term: 9, votedFor: null }, [], []])
    bench.at(2).finishVote()
    expect(bench.work(2).map(({ kind, term }) => [kind, term])).toEqual([['heartbeat-reply', 9]])
  })

  test('a follower with a live leader ignores a higher-term vote request unless it is a leadership transfer', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    const request = {
      from: testReplicaIdOf(3),
      to: testReplicaIdOf(2),
      term: 5,
      kind: 'vote',
      lastIndex: 9,
      lastTerm: 4,
    } as const
    bench.raft(2).step({ ...request, transfer: false })
    expect(bench.raft(2).term).toBe(2)
    bench.raft(2).step({ ...request, transfer: true })
    expect([bench.raft(2).term, bench.raft(2).votedFor]).toEqual([5, testReplicaIdOf(3)])
  })

  test('a new leader is elected within a few ticks once all remaining voters know that the leader is down', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    bench.pass(1)
    bench.isolate(1)
    bench.raft(2).reportProcessExit(testReplicaIdOf(1))
    bench.pass(3, [2, 3])
    expect([bench.raft(2).leader, bench.raft(3).leader]).toEqual([null, testReplicaIdOf(1)])
    bench.raft(3).reportProcessExit(testReplicaIdOf(1))
    bench.pass(3, [2, 3])
    expect([bench.raft(2).role, bench.raft(3).role].toSorted()).toEqual(['follower', 'leader'])
  })

  test('with pre-vote, a split vote elects one leader without inflating the term', () => {
    const bench = new RaftClusterRig(4)
    for (const node of [1, 2]) bench.raft(node).campaign()
    bench.settle()
    bench.pass(30)
    expect(roles(bench).filter((role) => role === 'leader')).toHaveLength(1)
    expect(Math.max(...[...bench.replicas.values()].map(({ raft }) => raft.term))).toBeLessThanOrEqual(4)
  })

  test('a lagging replica that rejoins after a network partition does not depose the leader', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    bench.isolate(3)
    bench.pass(60)
    bench.propose(1)
    bench.settle()
    bench.heal()
    bench.pass(30)
    expect([bench.raft(1).role, bench.raft(1).term]).toEqual(['leader', 2])
    expect(commits(bench)).toEqual([3, 3, 3])
  })

  test('a Raft follower ignores a delayed TimeoutNow message from an older term', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    bench.raft(2).step({ from: testReplicaIdOf(3), to: testReplicaIdOf(2), term: 1, kind: 'timeout-now' })
    expect(bench.raft(2).role).toBe('follower')
  })

  test('a single voter remains leader because it never loses its quorum', () => {
    const bench = new RaftClusterRig(1)
    bench.elect(1)
    bench.pass(200)
    expect([bench.raft(1).role, bench.raft(1).term]).toEqual(['leader', 2])
  })
})

test('Raft fails to start if the stored term is older than the log', () => {
  const bench = new RaftClusterRig(1)
  bench.elect(1)
  bench.at(1).vote = { term: 1, votedFor: null }
  expect(() => bench.at(1).start()).toThrow('older than the log')
})
