// Minimal scenarios for a replica that lost entries that it had acknowledged. Longer scenarios are in
// `../transcripts/`.

import { describe, expect, test } from 'bun:test'
import { RaftClusterRig, testReplicaIdOf } from '../raft-rig.ts'

describe('a Raft replica that lost acknowledged entries', () => {
  function damaged(): RaftClusterRig {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    for (const text of ['a', 'b', 'c']) bench.propose(1, text)
    bench.settle()
    bench.isolate(3)
    bench.at(3).log.lose(4)
    bench.at(3).start({ index: 5, term: 2 })
    return bench
  }

  test('a Raft replica that lost acknowledged entries neither grants votes nor starts elections', () => {
    const bench = damaged()
    bench.tick(3, 60)
    expect([bench.raft(3).role, bench.raft(3).abstaining]).toEqual(['follower', true])
    for (const kind of ['pre-vote', 'vote'] as const)
      bench.raft(3).step({
        from: testReplicaIdOf(2),
        to: testReplicaIdOf(3),
        term: 9,
        kind,
        lastIndex: 99,
        lastTerm: 8,
        transfer: true,
      })
    const answers = bench.work(3).filter((message) => 'granted' in message)
    expect(answers.map((message) => 'granted' in message && message.granted)).toEqual([false, false])
  })

  test('a Raft replica that lost acknowledged entries receives them again from the same leader, and then resumes voting', () => {
    const bench = damaged()
    expect(bench.raft(1).progressOf(testReplicaIdOf(3))?.match).toBe(5)
    bench.heal()
    bench.pass(3)
    expect([bench.raft(3).abstaining, bench.raft(3).lastIndex]).toEqual([false, 5])
    expect(bench.raft(1).progressOf(testReplicaIdOf(3))).toMatchObject({ state: 'replicate', match: 5 })
    bench.isolate(1)
    bench.pass(40, [2, 3])
    expect([2, 3].map((node) => bench.raft(node).role)).toContain('leader')
  })

  test('a Raft replica that lost only uncommitted entries resumes voting once an entry of a newer term commits', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    bench.isolate(3)
    bench.at(3).start({ index: 90, term: 2 })
    bench.heal()
    bench.pass(2)
    expect(bench.raft(3).abstaining).toBe(true)
    bench.raft(1).transfer(testReplicaIdOf(2))
    bench.settle()
    bench.pass(2)
    expect(bench.raft(3).abstaining).toBe(false)
  })

  test('a Raft replica that lost acknowledged entries cannot be added as a voter until it has recovered', () => {
    const bench = new RaftClusterRig(4, { voters: [1, 2], options: { quorumTicks: 99 } })
    bench.elect(1)
    bench.pass(13)
    bench.at(3).start({ index: 90, term: 9 })
    bench.raft(3).contact([testReplicaIdOf(1)])
    bench.pass(20)
    expect(bench.raft(1).changeMembership({ kind: 'add', replica: testReplicaIdOf(3) }).kind).toBe('not-caught-up')
    expect(bench.raft(1).changeMembership({ kind: 'add', replica: testReplicaIdOf(4) }).kind).toBe('proposed')
  })
})
