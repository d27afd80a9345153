// Tests a voter that restarts from an earlier state of its data folder.

import { describe, expect, test } from 'bun:test'
import { RaftClusterRig, testReplicaIdOf } from '../raft-rig.ts'

/** Backs up the replica's stored state. Returns a function that restores the backup and restarts the replica. */
function backUp(bench: RaftClusterRig, node: number): () => void {
  const replica = bench.at(node)
  const log = replica.log.copy()
  const { vote } = replica
  return () => {
    replica.log = log.copy()
    replica.vote = vote
    replica.start()
  }
}

function leaders(bench: RaftClusterRig, nodes: readonly number[]): number[] {
  return nodes.filter((node) => bench.raft(node).role === 'leader')
}

/**
 * Voters 1 and 3 commit an entry while voter 2 is disconnected. Then voter 3 is rolled back, and voter 1 is
 * disconnected.
 */
function withOneIntactCopy(): { bench: RaftClusterRig; index: number } {
  const bench = new RaftClusterRig(3)
  bench.elect(1)
  const restore = backUp(bench, 3)
  bench.isolate(2)
  const index = bench.propose(1, 'committed')
  bench.settle()
  expect(bench.raft(1).commitIndex).toBe(index)
  restore()
  bench.isolate(1)
  return { bench, index }
}

describe('a rolled-back voter', () => {
  test('a Raft voter restored from a backup catches up even though the leader has recorded a higher match index for it', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(1)
    const restore = backUp(bench, 3)
    bench.propose(1, 'a', 3)
    bench.settle()
    restore()
    bench.tick(1)
    bench.work(1)
    bench.deliver(3)
    expect(bench.raft(3).rollbackEvidence).toBe('leader')
    bench.pass(3)
    expect(bench.raft(3).rollbackEvidence).toBeNull()
    expect(bench.raft(3).commitIndex).toBe(bench.raft(1).lastIndex)
  })

  test('a Raft voter restored from a backup does not apply an entry from the backup that a later leader has overwritten', () => {
    const bench = new RaftClusterRig(3)
    bench.elect(3)
    bench.isolate(3)
    const index = bench.propose(3, 'replaced', 5)
    bench.settle()
    const restore = backUp(bench, 3)
    bench.pass(30)
    bench.heal()
    bench.pass(3)
    restore()
    bench.pass(3)
    const [leader] = leaders(bench, [1, 2])
    const terms = bench.at(3).applied.flatMap((entry) => (entry.index === index ? [entry.term] : []))
    expect(terms).toEqual([bench.raft(leader).term, bench.raft(leader).term])
  })

  test.each(['copied-folder', 'witness'] as const)(
    'a Raft voter that may have been rolled back and a lagging voter cannot elect a leader on their own (rollback detected by: %s)',
    (evidence) => {
      const { bench, index } = withOneIntactCopy()
      const seen = { index, term: 2 }
      if (evidence === 'copied-folder') bench.raft(3).suspectRollback(evidence)
      else
        bench
          .raft(3)
          .step({ kind: 'witness', from: testReplicaIdOf(2), to: testReplicaIdOf(3), term: 0, stored: seen, seen })
      bench.pass(200)
      expect(leaders(bench, [1, 2, 3])).toEqual([])
      bench.heal()
      bench.pass(40)
      expect(leaders(bench, [1, 2, 3])).toEqual([1])
      expect([bench.raft(3).rollbackEvidence, bench.raft(3).termOf(index)]).toEqual([null, 2])
    },
  )

  test('a Raft voter that may have been rolled back does not count toward the quorum for commits or reads', () => {
    const { bench } = withOneIntactCopy()
    bench.raft(3).suspectRollback('copied-folder')
    bench.isolate(2)
    const index = bench.propose(1)
    bench.raft(1).readIndex()
    bench.pass(4)
    expect([bench.raft(3).lastIndex, bench.raft(1).commitIndex]).toEqual([index, index - 1])
    expect(bench.at(1).reads).toEqual([])
  })

  test('Raft elects the voter with the most up-to-date log if the data folders of all voters were restored from copies', () => {
    const { bench, index } = withOneIntactCopy()
    bench.at(1).start()
    bench.heal()
    for (const node of [1, 2, 3]) bench.raft(node).suspectRollback('copied-folder')
    bench.pass(60)
    expect(leaders(bench, [1, 2, 3])).toEqual([1])
    for (const node of [1, 2, 3])
      expect([bench.raft(node).rollbackEvidence, bench.raft(node).termOf(index)]).toEqual([null, 2])
  })

  test('a Raft voter does not elect itself if it is restored from a backup that lists it as the only voter and the cluster has since gained voters', () => {
    const bench = new RaftClusterRig(3, { voters: [1] })
    bench.elect(1)
    const restore = backUp(bench, 1)
    bench.pass(13)
    for (const node of [2, 3]) {
      expect(bench.raft(1).changeMembership({ kind: 'add', replica: testReplicaIdOf(node) }).kind).toBe('proposed')
      bench.pass(2)
    }
    restore()
    bench.raft(1).suspectRollback('copied-folder')
    bench.isolate(3)
    bench.pass(2 * bench.options.copiedSoleVoterTicks)
    expect(leaders(bench, [1, 2, 3])).toEqual([])
    bench.heal()
    bench.pass(40)
    expect([bench.raft(1).rollbackEvidence, bench.raft(1).voters.length]).toEqual([null, 3])
  })

  test('a Raft voter that is restored from a copy also polls the voters that were added after the copy', () => {
    const bench = new RaftClusterRig(5, { voters: [1, 2, 3] })
    bench.elect(1)
    const restore = backUp(bench, 1)
    bench.pass(13)
    for (const node of [4, 5]) {
      expect(bench.raft(1).changeMembership({ kind: 'add', replica: testReplicaIdOf(node) }).kind).toBe('proposed')
      bench.pass(2)
    }
    bench.isolate(2, 3)
    const index = bench.propose(1, 'committed')
    bench.settle()
    expect(bench.raft(1).commitIndex).toBe(index)
    const term = bench.raft(1).termOf(index)
    restore()
    bench.raft(1).suspectRollback('copied-folder')
    bench.isolate(4, 5)
    bench.pass(200)
    expect(leaders(bench, [1, 2, 3])).toEqual([])
    bench.heal()
    bench.pass(60)
    expect([bench.raft(1).rollbackEvidence, bench.raft(1).termOf(index)]).toEqual([null, term])
  })

  test('Raft voters that are all restored from copies elect a leader, although one copy predates a voter and another was retired', () => {
    const bench = new RaftClusterRig(5, { voters: [1, 2, 3, 5] })
    bench.elect(2)
    const change = (kind: 'add' | 'remove', node: number): void => {
      bench.pass(13)
      expect(bench.raft(2).changeMembership({ kind, replica: testReplicaIdOf(node) }).kind).toBe('proposed')
      bench.pass(3)
    }
    change('remove', 5)
    const restore = backUp(bench, 1)
    change('add', 4)
    restore()
    bench.isolate(5)
    for (const node of [1, 2, 3, 4]) bench.raft(node).suspectRollback('copied-folder')
    bench.pass(100)
    expect(leaders(bench, [1, 2, 3, 4])).toHaveLength(1)
    expect(bench.raft(1).rollbackEvidence).toBeNull()
  })

  test('the only Raft voter becomes leader after waiting copiedSoleVoterTicks if its data folder was restored from a copy', () => {
    const bench = new RaftClusterRig(1)
    bench.raft(1).suspectRollback('copied-folder')
    bench.pass(bench.options.copiedSoleVoterTicks - 1)
    expect(leaders(bench, [1])).toEqual([])
    bench.pass(20)
    expect([leaders(bench, [1]), bench.raft(1).rollbackEvidence]).toEqual([[1], null])
  })

  test('a Raft replica reports a rollback error if an append would overwrite one of its committed entries', () => {
    const { bench, index } = withOneIntactCopy()
    const entries = [{ index, count: 1, term: 3, body: { kind: 'noop' } }] as const
    const append = { kind: 'append', prevIndex: index - 1, prevTerm: 2, entries, commit: 0 } as const
    expect(
      bench.raft(1).validateMessage({ from: testReplicaIdOf(2), to: testReplicaIdOf(1), term: 3, ...append }),
    ).toContain('rolled back')
  })
})
