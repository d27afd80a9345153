import { expect, test } from 'bun:test'
import { OpenRequests } from '../../../src/edge/server/open-requests.ts'
import { fc } from '../../fast-check.ts'

test('behaves like a set, also if a request is removed twice', async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(4), fc.boolean()), { minLength: 30 }), (steps) => {
      const entries = Array.from({ length: 5 }, (_, id) => ({ id, index: 0 }))
      const open = new OpenRequests<(typeof entries)[number]>()
      const expected = new Set<number>()
      for (const [id, adds] of steps) {
        if (adds && !expected.has(id)) {
          open.add(entries[id])
          expected.add(id)
        } else expect(open.delete(entries[id])).toBe(expected.delete(id))
        expect([open.size, new Set(open.list().map((entry) => entry.id))]).toEqual([expected.size, expected])
      }
      for (const entry of open.list()) open.delete(entry)
      expect(open.size).toBe(0)
    }),
  )
})
