// Tests the console's JSON scanner, which splits JSON without parsing it. The structure must match `JSON.parse`, and
// each span must preserve the original text.

import { expect, test } from 'bun:test'
import { scanArrayElements, scanObjectFields } from '../../../src/edge/console/page/api/json-source.ts'
import { fc } from '../../fast-check.ts'

/** Rebuilds a JSON value from the spans that the scanner returns. */
function rebuildFromSpans(text: string): unknown {
  const value = text.trim()
  if (value.startsWith('{')) {
    return Object.fromEntries(
      Array.from(scanObjectFields(text), ({ name, from, to }) => [name, rebuildFromSpans(text.slice(from, to))]),
    )
  }
  if (value.startsWith('['))
    return Array.from(scanArrayElements(text), ({ from, to }) => rebuildFromSpans(text.slice(from, to)))
  return JSON.parse(value)
}

test('the JSON scanner yields the same structure as JSON.parse for any value and indentation', async () => {
  const property = fc.property(fc.jsonValue({ maxDepth: 3 }), fc.constantFrom(0, 1, ' \t'), (value, spaces) => {
    const text = JSON.stringify(value, null, spaces)
    expect(rebuildFromSpans(text)).toEqual(JSON.parse(text))
  })
  await fc.assert(property, { numRuns: 100 })
})

test('the JSON scanner preserves number spelling, key order, duplicate keys and brackets inside strings', () => {
  const text = String.raw`{ "n": 12345678901234567890 , "2":2.50,"1":1e2, "a\"]":"}\\\"[", "n":[1,[ ],{"x":"]"}] }`
  const members = Array.from(scanObjectFields(text), ({ name, from, to }) => [name, text.slice(from, to)])
  expect(members).toEqual([
    ['n', '12345678901234567890'],
    ['2', '2.50'],
    ['1', '1e2'],
    ['a"]', String.raw`"}\\\"["`],
    ['n', '[1,[ ],{"x":"]"}]'],
  ])
  const { from } = [...scanObjectFields(text)][4]
  expect(Array.from(scanArrayElements(text, from), (span) => text.slice(span.from, span.to))).toEqual([
    '1',
    '[ ]',
    '{"x":"]"}',
  ])
})
