import { expect, test } from 'bun:test'
import { PathMap } from '../../../../src/core/storage/volume/path-map.ts'
import { fc } from '../../../fast-check.ts'

const names = fc.array(fc.constantFrom('a', 'b', 'ab'), { minLength: 1, maxLength: 4 }).map((parts) => parts.join('/'))
const steps = fc.array(fc.record({ path: names, isSet: fc.boolean() }), { maxLength: 60 })

test('PathMap.below returns the same paths as a full scan for the prefix', async () => {
  await fc.assert(
    fc.property(steps, names, (script, asked) => {
      const map = new PathMap<number>()
      const plain = new Map<string, number>()
      for (const [i, { path, isSet }] of script.entries()) {
        if (isSet) for (const one of [map, plain]) one.set(path, i)
        else expect(map.delete(path)).toBe(plain.delete(path))
      }
      expect([...map]).toEqual([...plain])
      const below = [...plain.keys()].filter((path) => path === asked || path.startsWith(`${asked}/`))
      expect(map.below(asked).toSorted()).toEqual(below.toSorted())
    }),
  )
})
