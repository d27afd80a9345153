import { describe, expect, test } from 'bun:test'

import { WeightedSemaphore } from '../../../../src/core/foundation/base/index.ts'

describe('Budget', () => {
  test('a memory budget grants reservations up to its limit and rejects those that would exceed it', () => {
    const budget = new WeightedSemaphore('answers', 10)
    expect(budget.tryTake(6)).toBe(true)
    expect(budget.tryTake(5)).toBe(false)
    expect(budget.tryTake(4)).toBe(true)
    expect(budget.isFull).toBe(true)
    budget.release(6)
    expect(budget.used).toBe(4)
    expect(budget.tryTake(6)).toBe(true)
  })

  test('a memory budget grants a reservation larger than its limit only if nothing else is reserved', () => {
    const budget = new WeightedSemaphore('answers', 10)
    expect(budget.tryTake(25)).toBe(true)
    expect(budget.tryTake(1)).toBe(false)
    budget.release(25)
    expect(budget.tryTake(1)).toBe(true)
    expect(budget.tryTake(25)).toBe(false)
  })

  test('a memory budget serves waiting callers in FIFO order and rejects new reservations while any caller waits', async () => {
    const budget = new WeightedSemaphore('answers', 10)
    expect(budget.tryTake(8)).toBe(true)
    const large = budget.wait(9)
    const small = budget.wait(1)
    expect(budget.tryTake(1)).toBe(false)
    expect([large.isSettled, small.isSettled]).toEqual([false, false])
    budget.release(8)
    expect(await Promise.all([large.taken, small.taken])).toEqual([true, true])
    expect(budget.used).toBe(10)
  })

  test('a memory budget serves the next waiting caller when the first one cancels its wait', async () => {
    const budget = new WeightedSemaphore('answers', 10)
    expect(budget.tryTake(8)).toBe(true)
    const large = budget.wait(9)
    const small = budget.wait(1)
    large.end()
    expect(await Promise.all([large.taken, small.taken])).toEqual([false, true])
    expect(budget.used).toBe(9)
    small.end()
    expect(budget.used).toBe(9)
  })

  test('Budget.take() always reserves the requested amount, even beyond the budget limit', () => {
    const budget = new WeightedSemaphore('answers', 10)
    budget.take(15)
    expect(budget.tryTake(1)).toBe(false)
    budget.release(15)
    expect(budget.used).toBe(0)
  })

  test('a memory budget serves a request to enlarge a reservation before it serves new reservations, and allows only one such request to wait', async () => {
    const budget = new WeightedSemaphore('bodies', 10)
    expect(budget.tryTake(4)).toBe(true)
    expect(budget.tryTake(4)).toBe(true)
    const newcomer = budget.wait(4)
    expect(budget.tryGrow(4, 2)).toBe(true)
    const growing = budget.waitToGrow(6, 2)!
    expect(budget.waitToGrow(4, 1)).toBeNull()
    expect(budget.tryGrow(4, 0)).toBe(false)
    budget.release(4)
    expect(await growing.taken).toBe(true)
    expect(newcomer.isSettled).toBe(false)
    budget.release(8)
    expect(await newcomer.taken).toBe(true)
    expect(budget.used).toBe(4)
  })

  test('a memory budget lets a reservation grow beyond the limit if it is the only reservation', () => {
    const budget = new WeightedSemaphore('bodies', 10)
    expect(budget.tryTake(8)).toBe(true)
    expect(budget.tryGrow(8, 8)).toBe(true)
    expect(budget.used).toBe(16)
  })

  test('a memory budget lets another caller wait to enlarge its reservation after the first caller cancels its wait', async () => {
    const budget = new WeightedSemaphore('bodies', 10)
    expect(budget.tryTake(10)).toBe(true)
    const turn = budget.waitToGrow(5, 1)!
    turn.end()
    expect(await turn.taken).toBe(false)
    expect(budget.waitToGrow(5, 1)).not.toBeNull()
  })
})
