import { describe, expect, test } from 'bun:test'
import { ReadIndexQueue } from '../../../../src/core/cluster/raft/replica/read-index-queue.ts'

describe('pending Raft reads', () => {
  test('Raft reads that arrive together share one round of leadership confirmation', () => {
    const rounds = new ReadIndexQueue()
    rounds.add(1, 5)
    rounds.add(2, 5)
    expect([rounds.begin(), rounds.round, rounds.begin()]).toEqual([true, 1, false])
    expect(rounds.take(0, 9)).toEqual([])
    expect(rounds.take(1, 9)).toEqual([1, 2])
    expect(rounds.waiting).toBe(false)
  })

  test('a Raft read that arrives during a round of leadership confirmation waits for the next round, and that round also confirms earlier reads', () => {
    const rounds = new ReadIndexQueue()
    rounds.add(1, 5)
    rounds.begin()
    rounds.add(2, 6)
    rounds.begin()
    expect(rounds.take(1, 9)).toEqual([1])
    rounds.add(3, 6)
    rounds.begin()
    expect(rounds.take(3, 9)).toEqual([2, 3])
  })

  test('a Raft read completes only after its read index has been applied, even if leadership is already confirmed', () => {
    const rounds = new ReadIndexQueue()
    rounds.add(1, 5)
    rounds.begin()
    expect(rounds.take(1, 4)).toEqual([])
    expect(rounds.take(1, 5)).toEqual([1])
  })

  test('ReadIndexQueue drops all pending reads at once and does not reuse the numbers of their confirmation rounds', () => {
    const rounds = new ReadIndexQueue()
    rounds.add(1, 5)
    rounds.begin()
    rounds.add(2, 5)
    expect(rounds.drop()).toEqual([1, 2])
    rounds.add(3, 5)
    rounds.begin()
    expect(rounds.round).toBe(2)
  })
})
