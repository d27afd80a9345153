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

test.each(['naru-dead-topic', 'naru-retry-topic', 'naru-copy-trail'])(
  'removes %s from a record that has no room for it',
  (name) => {
    const own = Object.fromEntries(Array.from({ length: 64 }, (_, i) => [`h${i}`, 'x']))
    const line = JSON.stringify({ value: 1, headers: { ...own, [name]: 'orders' } })
    expect(JSON.parse(String(new HeaderFitter().fit(Buffer.from(line)))).headers).toEqual(own)
  },
)
