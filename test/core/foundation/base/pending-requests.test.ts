import { expect, test } from 'bun:test'
import { PendingRequests } from '../../../../src/core/foundation/base/index.ts'

test('a response matches a pending request only if it comes from the broker that the request was sent to', () => {
  const pending = new PendingRequests<{ to: number }>(40)
  const id = pending.allocateId()
  pending.add(id, { to: 2 })
  expect(id).toBe(40)
  expect(pending.matchResponse(3, id)).toBeUndefined()
  expect(pending.matchResponse(2, id)).toEqual({ to: 2 })
  pending.remove(id)
  expect(pending.matchResponse(2, id)).toBeUndefined()
})

test('removeLost returns the requests to a lost broker, oldest first, and keeps the other requests', () => {
  const pending = new PendingRequests<{ to: number; id: number }>(0)
  for (const to of [2, 3, 2]) {
    const id = pending.allocateId()
    pending.add(id, { to, id })
  }
  expect(pending.removeLost((to) => to === 2).map(({ id }) => id)).toEqual([0, 2])
  expect(pending.size).toBe(1)
  expect(pending.get(1)).toEqual({ to: 3, id: 1 })
})
