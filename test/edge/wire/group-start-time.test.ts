import { expect, test } from 'bun:test'
import { parseGroupStartTime } from '../../../src/edge/wire/index.ts'

test.each([
  [undefined, 12, {}],
  ['@-1s', 12, expect.objectContaining({ code: 'unsupported' })],
  ['@-1s', 13, { startAtMs: 4_000 }],
  ['1960-01-01T00:00:00Z', 13, { startAtMs: 0 }],
  ['@yesterday', 13, expect.objectContaining({ code: 'malformed' })],
])('parses the start time %p at feature level %d', (text, featureLevel, expected) => {
  expect(parseGroupStartTime(text, { image: { featureLevel }, nowMs: () => 5_000.5 })).toEqual(expected)
})
