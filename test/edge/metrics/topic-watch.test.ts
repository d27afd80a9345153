// Tests the selection of topics that get their own metric series. The busiest topics are selected, and the selection is
// stable between checks.

import { expect, test } from 'bun:test'
import { BusiestTopicSelector } from '../../../src/edge/metrics/busiest-topic-selector.ts'

function selectBusiestTopics(
  bytes: Readonly<Record<string, number>>,
  tracked: ReadonlySet<string>,
  max: number,
): string[] {
  const found = new BusiestTopicSelector(tracked, max)
  for (const [topic, recentBytes] of Object.entries(bytes)) found.add(topic, recentBytes)
  return [...found.topics()].sort()
}

test('per-topic metrics track the busiest topics, and replace a tracked topic only if another is twice as busy', () => {
  const first = new Set(selectBusiestTopics({ a: 5, b: 9, c: 7, silent: 0 }, new Set(), 2))
  expect([...first]).toEqual(['b', 'c'])
  expect(selectBusiestTopics({ a: 13, b: 9, c: 7 }, first, 2)).toEqual(['b', 'c'])
  expect(selectBusiestTopics({ a: 15, b: 9, c: 7 }, first, 2)).toEqual(['a', 'b'])
  // A deleted or never-used topic takes no slot. A tracked idle topic stays while a slot is free.
  expect(selectBusiestTopics({ a: 1, c: 0, silent: 0 }, first, 2)).toEqual(['a', 'c'])
  expect(selectBusiestTopics({ a: 1 }, first, 0)).toEqual([])
})

test('selects the ten busiest of 1,000 topics regardless of their order', () => {
  const bytes = Object.fromEntries(Array.from({ length: 1_000 }, (_, i) => [`t${i}`, 1 + ((i * 7_919) % 1_000)]))
  const expected = Object.keys(bytes).filter((topic) => bytes[topic] > 990)
  expect(selectBusiestTopics(bytes, new Set(), 10)).toEqual(expected.sort())
})
