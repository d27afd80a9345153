// Minimal scenarios for edge cases with voters and observers. Longer scenarios are in `../transcripts/`.

import { describe, expect, test } from 'bun:test'
import { nodeIdOf, replicaIdOf } from '../../../../../src/core/cluster/raft/index.ts'
import { RaftClusterRig, testReplicaIdOf } from '../raft-rig.ts'

describe('Raft membership changes', () => {
  test('removing a voter commits a pending entry if the smaller quorum already has it', () => {
    const bench = new RaftClusterRig(4, { options: { quorumTicks: 99 } })
    bench.elect(1)
    bench.pass(1)
    bench.isolate(3, 4)
    const index = bench.propose(1)
    bench.settle()
    expect(bench.raft(1).commitIndex).toBeLessThan(index)
    expect(bench.raft(1).changeMembership({ kind: 'remove', replica: testReplicaIdOf(4) }).kind).toBe('proposed')
    bench.settle()
    expect(bench.raft(1).commitIndex).toBe(index + 1)
  })

  test('an observer receives an entry only after it is committed', () => {
    const bench = new RaftClusterRig(4, { voters: [1, 2, 3] })
    bench.elect(1)
    bench.pass(13)
    bench.lose = (message) => [2, 3].includes(nodeIdOf(message.to))
    bench.propose(1)
    bench.settle()
    expect([bench.raft(1).lastIndex, bench.raft(4).lastIndex]).toEqual([3, 2])
    bench.heal()
    bench.pass(2)
    expect(bench.raft(4).lastIndex).toBe(3)
  })

  test('the leader drops an unresponsive observer and resumes replication when it reconnects', () => {
    const bench = new RaftClusterRig(4, { voters: [1, 2, 3], options: { observerTicks: 20 } })
    bench.elect(1)
    bench.pass(13)
    expect(bench.raft(1).progressOf(testReplicaIdOf(4))).not.toBeNull()
    bench.isolate(4)
    bench.pass(21)
    expect(bench.raft(1).progressOf(testReplicaIdOf(4))).toBeNull()
    bench.heal()
    bench.propose(1)
    bench.pass(26)
    expect(bench.raft(4).commitIndex).toBe(3)
  })

  test('an observer discovers the leader through a follower', () => {
    const bench = new RaftClusterRig(4, { voters: [1, 2, 3] })
    bench.elect(2)
    bench.pass(40)
    expect([bench.raft(4).leader, bench.raft(4).commitIndex]).toEqual([testReplicaIdOf(2), 2])
  })

  test('the leader replicates to an observer that was registered with observe(), without waiting for a request from that observer', () => {
    const bench = new RaftClusterRig(4, { voters: [1, 2, 3] })
    bench.elect(1)
    bench.raft(1).observe(testReplicaIdOf(4))
    bench.settle()
    expect(bench.raft(4).commitIndex).toBe(2)
  })

  test('an observer does not loop between two replicas that name each other as leader', () => {
    const bench = new RaftClusterRig(3, { voters: [1, 2] })
    bench.raft(3).step({
      from: testReplicaIdOf(1),
      to: testReplicaIdOf(3),
      term: 0,
      kind: 'leader-hint',
      leader: testReplicaIdOf(2),
    })
    bench.raft(3).step({
      from: testReplicaIdOf(2),
      to: testReplicaIdOf(3),
      term: 0,
      kind: 'leader-hint',
      leader: testReplicaIdOf(1),
    })
    expect(bench.work(3).map(({ kind, to }) => [kind, to])).toEqual([['follow', testReplicaIdOf(2)]])
  })

  test("a replica ignores messages addressed to the replica id of its node's previous data folder", () => {
    const bench = new RaftClusterRig(3)
    bench
      .raft(1)
      .step({ from: testReplicaIdOf(2), to: replicaIdOf(1, 'b'), term: 9, kind: 'heartbeat', commit: 0, round: 0 })
    expect(bench.raft(1).term).toBe(1)
  })
})
