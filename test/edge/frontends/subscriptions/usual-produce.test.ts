// Compares the quick parser for usual `produce` frames with the schemas. It must never accept a frame that they reject,
// or return a different result.

import { expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import {
  parseClientOp,
  parseUsualProduce,
  parseWithSchemas,
} from '../../../../src/edge/frontends/subscriptions/schemas/client-ops.ts'
import { fc } from '../../../fast-check.ts'

const plainText = (maxLength: number) =>
  fc.string({ minLength: 1, maxLength, size: 'max' }).map((text) => text.replaceAll(/["\\]/g, '_'))
const value = fc.oneof(
  fc.jsonValue({ maxDepth: 3 }),
  fc.string({ unit: 'binary' }),
  fc.nat(7_000).map((length) => '茶x'.repeat(length)),
)
const usualFields = fc.record({
  id: plainText(limits.SOCKET_ID_CHARS_MAX),
  topic: plainText(249),
  partition: fc.option(fc.nat(100_000), { nil: undefined }),
  acks: fc.constantFrom(undefined, 'all', '1', '0'),
  records: fc.array(fc.record({ value }), { maxLength: 3 }),
})

/** A frame as `JSON.stringify` writes it, or with the spaces that Python adds. */
const usualFrame = fc.tuple(usualFields, fc.constantFrom('', ' ')).map(([fields, space]) => {
  const { id, topic, partition, acks, records } = fields
  const entries = Object.entries({ op: 'produce', id, topic, partition, acks, records })
  const members = entries.flatMap(([name, one]) =>
    one === undefined ? [] : `"${name}":${space}${JSON.stringify(one)}`,
  )
  return `{${members.join(`,${space}`)}}`
})

const FRAGMENTS = [
  '',
  '"',
  '\\',
  '\\u0041',
  '\n',
  '\x7f',
  'é',
  '\ud800',
  '0',
  '-',
  '.5',
  'e3',
  ' ',
  ',',
  '[',
  ']',
  '{',
  '}',
]
const FIELDS = [',"records":[]', ',"acks":"0"', ',"id":"b"', ',"op":"ping"', ',"other":[]', ',"partition":null']
const insertion = fc.constantFrom(...FRAGMENTS, ...FIELDS, 'x'.repeat(limits.SOCKET_ID_CHARS_MAX), '9'.repeat(20))

/** A usual frame with one edit. A negative position counts from the end. */
const editedFrame = fc
  .tuple(usualFrame, fc.oneof(fc.nat(500), fc.integer({ min: -4, max: -1 })), fc.nat(2), insertion)
  .map(([frame, position, removed, inserted]) => {
    const at = position < 0 ? frame.length + position : position % frame.length
    return frame.slice(0, at) + inserted + frame.slice(at + removed)
  })

test('the quick parser accepts every usual produce frame, with the result of the schemas', async () => {
  await fc.assert(
    fc.property(usualFrame, (frame) => {
      expect(parseUsualProduce(frame)).toStrictEqual(parseWithSchemas(frame) as never)
      expect(parseUsualProduce(frame)?.op).toBe('produce')
    }),
    { numRuns: 500 },
  )
})

test('an edited produce frame has the same result with and without the quick parser', async () => {
  await fc.assert(
    fc.property(editedFrame, (frame) => expect(parseClientOp(frame)).toStrictEqual(parseWithSchemas(frame))),
    { numRuns: 3_000 },
  )
})

test.each([-1, 0, 1])(
  'records nested %d levels beyond the depth limit have the same result in both parsers',
  (extra) => {
    const depth = limits.JSON_DEPTH_MAX + extra
    const frame = `{"op":"produce","id":"a","topic":"t","records":${'['.repeat(depth)}${']'.repeat(depth)}}`
    expect(parseClientOp(frame)).toStrictEqual(parseWithSchemas(frame))
  },
)
