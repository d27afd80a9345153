import { expect, test } from 'bun:test'
import { stringifyRequest } from '../../../../src/core/foundation/base/index.ts'

test.each([
  ['retentionMs', Infinity, 'Infinity'],
  ['retentionBytes', Infinity, -1],
  ['ratePerS', Infinity, null],
  ['ratePerS', NaN, 'NaN'],
  ['ratePerS', 5, 5],
  ['ratePerS', null, null],
  ['offset', 5n, '5'],
  ['expiresAt', new Date(NaN), 'Invalid Date'],
  ['value', NaN, null],
  ['values', [{ retentionBytes: Infinity }], [{ retentionBytes: null }]],
])('sends the field %s with %p as %j', (name, given, sent) => {
  expect(JSON.parse(stringifyRequest({ config: { [name]: given } }))).toEqual({ config: { [name]: sent } })
})
