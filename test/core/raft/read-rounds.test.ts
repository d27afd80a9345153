import { describe, expect, test } from 'bun:test'
import { ReadIndexQueue } from '../../../src/core/raft/replica/read-rounds.ts'

describe('ReadRounds', () => {
  test('confirms reads that arrive together in one round', () => {
    const rounds = new ReadIndexQueue()
    rounds.add(1, 5)
    rounds.add(2, 5)
    expect([rounds.begin(), rounds.round, rounds.begin()]).toEqual([true, 1, false])
    expect(rounds.take(0, 9)).toEqual([])
    expect(rounds.take(1, 9)).toEqual([1, 2])
    expect(rounds.waiting).toBe(false)
  })

  test('defers a read that arrives during a round to the next round, which also confirms earlier reads', () => {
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

  test('releases a confirmed read only after its index is applied', () => {
    const rounds = new ReadIndexQueue()
    rounds.add(1, 5)
    rounds.begin()
    expect(rounds.take(1, 4)).toEqual([])
    expect(rounds.take(1, 5)).toEqual([1])
  })

  test('drops all pending reads at once and does not reuse round numbers', () => {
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
