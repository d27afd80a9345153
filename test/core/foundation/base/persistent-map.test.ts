import { describe, expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { PersistentMap } from '../../../../src/core/foundation/base/index.ts'

type Step = { readonly key: string; readonly value: number | null }

/** Generates short keys, which repeat often, and two pairs of words whose hashes collide. */
const anyKey = fc.oneof(fc.string({ maxLength: 2 }), fc.constantFrom('costarring', 'liquid', 'declinate', 'macallums'))
const anySteps = fc.array(fc.record({ key: anyKey, value: fc.option(fc.integer()) }), { maxLength: 200 })

function applySteps(map: PersistentMap<number>, steps: readonly Step[]): PersistentMap<number> {
  return steps.reduce((now, { key, value }) => (value === null ? now.without(key) : now.with(key, value)), map)
}

function applyToPlainMap(steps: readonly Step[], from = new Map<string, number>()): Map<string, number> {
  const map = new Map(from)
  for (const { key, value } of steps) {
    if (value === null) map.delete(key)
    else map.set(key, value)
  }
  return map
}

function entriesOf(map: PersistentMap<number>): Map<string, number> {
  const keys = [...map.keys()]
  expect(keys.length).toBe(map.size)
  expect([...map.values()]).toEqual(keys.map((key) => map.get(key)!))
  return new Map(keys.map((key) => [key, map.get(key)!]))
}

describe('PersistentMap', () => {
  test('PersistentMap behaves like a Map under random updates and leaves its earlier versions unchanged', async () => {
    await fc.assert(
      fc.property(anySteps, anySteps, (first, second) => {
        const before = applySteps(PersistentMap.empty<number>(), first)
        const after = applySteps(before, second)
        expect(entriesOf(before)).toEqual(applyToPlainMap(first))
        expect(entriesOf(after)).toEqual(applyToPlainMap(second, applyToPlainMap(first)))
      }),
    )
  })

  test('PersistentMap.forEachDifference reports exactly the keys that differ between two versions of a map', async () => {
    await fc.assert(
      fc.property(anySteps, anySteps, anySteps, (base, first, second) => {
        const common = applySteps(PersistentMap.empty<number>(), base)
        const [one, other] = [applySteps(common, first), applySteps(common, second)]
        const told = new Map<string, [number | undefined, number | undefined]>()
        one.forEachDifference(other, (key, now, before) => {
          expect(told.has(key)).toBe(false)
          told.set(key, [now, before])
        })
        const expected = new Map<string, [number | undefined, number | undefined]>()
        for (const key of new Set([...one.keys(), ...other.keys()])) {
          if (one.get(key) !== other.get(key)) expected.set(key, [one.get(key), other.get(key)])
        }
        expect(told).toEqual(expected)
      }),
    )
  })

  test('iterates keys in an order that is independent of insertion order', async () => {
    await fc.assert(
      fc.property(fc.uniqueArray(fc.string({ minLength: 1 })), (keys) => {
        const forth = applySteps(
          PersistentMap.empty<number>(),
          keys.map((key, value) => ({ key, value })),
        )
        const back = applySteps(PersistentMap.empty<number>(), keys.map((key, value) => ({ key, value })).reverse())
        expect([...forth.keys()]).toEqual([...back.keys()])
      }),
    )
  })

  test.each([100, 1_000, 10_000, 100_000])(
    'PersistentMap visits at most 20 tree nodes to update one key and find the difference in a map of %i keys',
    (count) => {
      const work = { nodes: 0 }
      let map = PersistentMap.empty<number>(work)
      for (let i = 0; i < count; i++) map = map.with(`topic-${i}`, i)
      let most = 0
      for (let i = 0; i < 500; i++) {
        work.nodes = 0
        const key = `topic-${(i * 7919) % count}`
        const changed = i % 3 === 0 ? map.without(key) : i % 3 === 1 ? map.with(key, -1) : map.with(`new-${i}`, i)
        changed.forEachDifference(map, () => {})
        most = Math.max(most, work.nodes)
      }
      expect(most).toBeLessThanOrEqual(20)
    },
  )
})
