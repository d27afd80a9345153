// Minimal scenarios for edge cases in ReadIndex reads. Longer scenarios are in `../transcripts/`.

import { describe, expect, test } from 'bun:test'
import { RaftClusterRig, testReplicaIdOf } from '../raft-rig.ts'

describe('Raft ReadIndex', () => {
  test('a new leader serves no read until it has committed an entry in its own term', () => {
    const bench = new RaftClusterRig(3)
    bench.lose = (message) => message.kind === 'append'
    bench.raft(1).campaign()
    bench.settle()
    expect([bench.raft(1).role, bench.raft(1).readIndex().kind]).toEqual(['leader', 'not-ready'])
    bench.heal()
    bench.pass(2)
    expect(bench.raft(1).readIndex().kind).toBe('reading')
  })

  test('if the heartbeats that should confirm a read are lost, the next heartbeat confirms it', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    bench.lose = (message) => message.kind === 'heartbeat'
    bench.raft(1).readIndex()
    bench.settle()
    expect(bench.at(1).reads).toEqual([])
    bench.heal()
    bench.pass(1)
    expect(bench.at(1).reads).toEqual([1])
  })

  test('a re-elected leader does not complete a read from its earlier term', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    bench.isolate(1)
    bench.raft(1).readIndex()
    bench.settle()
    bench.pass(12)
    bench.heal()
    bench.pass(40)
    const leader = [1, 2, 3].find((node) => bench.raft(node).role === 'leader')!
    if (leader !== 1) {
      bench.raft(leader).transfer(testReplicaIdOf(1))
      bench.settle()
    }
    expect(bench.raft(1).role).toBe('leader')
    bench.raft(1).readIndex()
    bench.pass(2)
    expect([bench.at(1).droppedReads, bench.at(1).reads]).toEqual([[1], [2]])
  })

  test('a single voter confirms a read without contacting other replicas', () => {
    const bench = new RaftClusterRig(1)
    bench.elect(1)
    bench.raft(1).readIndex()
    bench.settle()
    expect(bench.at(1).reads).toEqual([1])
  })
})
