import { expect, test } from 'bun:test'
import { HeaderFitter } from '../../../src/edge/cli/backup/header-fitter.ts'

test.each([
  ['{"value":1,"headers":{"x":"1","x":"2"}}', 1],
  ['{"value":1,"headers":{"x":"1","y":"x"}}', 0],
  ['{"value":{"a":1,"headers":{"x":"1","x":"2"}}}', 0],
])('leaves %s unchanged, and counts %d records with a repeated header', (line, count) => {
  const fitter = new HeaderFitter()
  expect([fitter.fit(Buffer.from(line)), fitter.repeatingCount]).toEqual([line, count])
})
