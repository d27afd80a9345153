// Minimal scenarios for edge cases with snapshots. Longer scenarios are in `../transcripts/`.

import { describe, expect, test } from 'bun:test'
import { RaftClusterRig, testReplicaIdOf } from '../raft-rig.ts'

describe('Raft snapshots', () => {
  test('a snapshot carries the voter set, and a replica outside that set stays an observer', () => {
    const bench = new RaftClusterRig(4, { voters: [1, 2, 3] })
    bench.elect(1)
    bench.propose(1)
    bench.settle()
    bench.at(1).compact(3)
    bench.pass(13)
    expect(bench.at(4).restored).toEqual([{ index: 3, term: 2, voters: [1, 2, 3].map(testReplicaIdOf) }])
    expect(bench.raft(4).voters).toEqual([1, 2, 3].map(testReplicaIdOf))
    bench.tick(4, 50)
    expect(bench.raft(4).role).toBe('follower')
  })

  test('a follower keeps its log instead of installing a snapshot whose last entry it already has', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    bench.propose(1)
    bench.lose = (message) => message.kind === 'append' && message.entries.length === 0
    bench.settle()
    expect([bench.raft(2).lastIndex, bench.raft(2).commitIndex]).toEqual([3, 2])
    const head = { index: 3, term: 2, voters: [1, 2, 3].map(testReplicaIdOf) }
    bench.raft(2).step({ from: testReplicaIdOf(1), to: testReplicaIdOf(2), term: 2, kind: 'install', head })
    bench.settle()
    expect([bench.at(2).restored, bench.raft(2).commitIndex, bench.at(2).log.lastIndex]).toEqual([[], 3, 3])
  })

  test('a leader ignores a request to install a snapshot', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    const head = { index: 90, term: 2, voters: [testReplicaIdOf(2)] }
    bench.raft(1).step({ from: testReplicaIdOf(2), to: testReplicaIdOf(1), term: 2, kind: 'install', head })
    expect([bench.raft(1).role, bench.raft(1).lastIndex]).toEqual(['leader', 2])
  })

  test('a replica does not campaign while a snapshot installation is pending', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    bench.at(2).held = true
    const head = { index: 90, term: 2, voters: [1, 2, 3].map(testReplicaIdOf) }
    bench.raft(2).step({ from: testReplicaIdOf(1), to: testReplicaIdOf(2), term: 2, kind: 'install', head })
    bench.work(2)
    bench.raft(2).campaign()
    expect(bench.raft(2).role).toBe('follower')
    bench.at(2).finishStorage()
    bench.raft(2).campaign()
    expect(bench.raft(2).role).toBe('pre-candidate')
  })

  test('the leader resends a snapshot after the transfer is reported as failed', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    bench.isolate(3)
    bench.propose(1)
    bench.settle()
    bench.at(1).compact(3)
    bench.heal()
    bench.lose = (message) => message.kind === 'install'
    bench.pass(2)
    expect(bench.raft(1).progressOf(testReplicaIdOf(3))?.state).toBe('snapshot')
    bench.heal()
    bench.pass(5)
    expect(bench.raft(3).commitIndex).toBe(2)
    bench.raft(1).snapshotReport(testReplicaIdOf(3), 'failed')
    bench.settle()
    expect([bench.raft(3).commitIndex, bench.at(3).restored.length]).toEqual([3, 1])
  })

  test('the leader does not resend a snapshot while the transfer is making progress', () => {
    const bench = new RaftClusterRig(3, { options: { snapshotTicks: 10 } })
    bench.elect(1)
    bench.isolate(3)
    bench.propose(1)
    bench.settle()
    bench.at(1).compact(3)
    bench.heal()
    let offered = 0
    bench.lose = (message) => message.kind === 'install' && ++offered > 0
    for (let i = 0; i < 5; i++) {
      bench.pass(8)
      bench.raft(1).snapshotReport(testReplicaIdOf(3), 'progressing')
    }
    expect(offered).toBe(1)
  })
})
