// A part of a batch is committed as a cursor, with the topic id and the epoch of the message that contained it.

import { expect, test } from 'bun:test'
import { commitFieldsOf } from '../../src/client/consumer/commit-cursor.ts'
import { decodeCursor, writeCursor } from '../../src/core/foundation/base/index.ts'

const [A, B] = ['a', 'b'].map((letter) => letter.repeat(20))
const expand = (cursor: string | null) => cursor?.replaceAll('A', A).replaceAll('B', B) ?? null
const offset = (topicId: string, partition: number, nextOffset: number, cursor: string, fields = {}) => ({
  topic: 't',
  partition,
  nextOffset,
  source: { topicId, cursor: expand(cursor) },
  ...fields,
})

test.each([
  ['A_0.5.1', [], 'A_0.5.1'],
  [null, [offset(A, 0, 7, 'A_0.9.2_1.4.3')], 'A_0.7.2'],
  [null, [offset(A, 0, 7, 'A_0.9-4.2', { from: 5 })], 'A_0.7-2.2'],
  [null, [offset(A, 1, 7, 'A_0.9.2')], 'A_1.7'],
  ['A_0.5.1_1.2.1', [offset(A, 0, 7, 'A_0.9.2_1.4.3')], 'A_0.7.2_1.2.1'],
  ['B_0.1.4_A_0.5.1', [offset(B, 1, 2, 'B_0.1.4_1.3.6_A_0.5.1')], 'A_0.5.1_B_0.1.4_1.2.6'],
  ['A_0.5.1_B_0.1.4', [offset(A, 1, 2, 'A_1.3.6')], 'A_0.5.1_1.2.6_B_0.1.4'],
  [null, [offset(A, 0, 7, 'A_0.9.2_1.1.1'), offset(A, 1, 3, 'A_0.2.8_1.4.3')], 'A_0.7.2_1.3.3'],
])('the cursor %p and the offsets %j are committed as %p', (cursor, offsets, expected) => {
  expect(commitFieldsOf({ cursor: expand(cursor), offsets })).toEqual({ cursor: expand(expected), offsets: [] })
})

test('an offset whose topic id is unknown stays an offset', () => {
  const bare = { topic: 'u', partition: 0, nextOffset: 3 }
  const offsets = [{ ...bare, source: null }]
  expect(commitFieldsOf({ cursor: null, offsets })).toEqual({ cursor: null, offsets: [bare] })
  expect(commitFieldsOf({ cursor: null, offsets: [...offsets, offset(A, 0, 7, 'A_0.9.2')] })).toEqual({
    cursor: expand('A_0.7.2'),
    offsets: [bare],
  })
})

test('an offset is committed even if the cursor of its batch is too long for a request', () => {
  const cursor = `A_${Array.from({ length: 4_000 }, (_, partition) => `${partition}.9.2`).join('_')}`
  expect(commitFieldsOf({ cursor: null, offsets: [offset(A, 5, 7, cursor)] }).cursor).toBe(expand('A_5.7.2'))
})

test('a commit for 1,024 partitions fits in a cursor', () => {
  const positions = Array.from({ length: 1024 }, (_, i) => ({ topicId: A, partition: i, offset: 1e12 + i, epoch: i }))
  const cursor = writeCursor(positions, true)
  const processed = { topic: 't', partition: 700, nextOffset: 1e12, source: { topicId: A, cursor } }
  expect(decodeCursor(commitFieldsOf({ cursor, offsets: [processed] }).cursor)).toEqual(
    positions.with(700, { ...positions[700], offset: 1e12 }),
  )
})
