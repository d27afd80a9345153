import { expect, test } from 'bun:test'
import { parseGroupStartTime } from '../../../src/edge/wire/index.ts'

test.each([
  [undefined, {}],
  ['@-1s', { startAtMs: 4_000 }],
  ['1960-01-01T00:00:00Z', { startAtMs: 0 }],
  ['@yesterday', expect.objectContaining({ code: 'malformed' })],
])('parses the start time %p', (text, expected) => {
  expect(parseGroupStartTime(text, { nowMs: () => 5_000.5 })).toEqual(expected)
})
