// Tests the parsing of client frames. Every frame results in an operation, an error response or a closed socket.

import { expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { parseClientOp } from '../../../../src/edge/frontends/subscriptions/index.ts'

const decoder = new TextDecoder()

test('readOp never throws and returns null only if the frame is not a JSON object', async () => {
  const text = fc.oneof(
    fc.string({ unit: 'binary' }),
    fc.json(),
    fc
      .tuple(fc.constantFrom('produce', 'subscribe', 'credit', 'ping', '__proto__', 'constructor'), fc.jsonValue())
      .map(([op, records]) => JSON.stringify({ op, id: 'x', records })),
  )
  await fc.assert(
    fc.property(text, (frame) => {
      const op = parseClientOp(frame)
      let isObject = false
      try {
        const value: unknown = JSON.parse(frame)
        isObject = typeof value === 'object' && value !== null && !Array.isArray(value)
      } catch {}
      expect(op === null).toBe(!isObject)
    }),
    { numRuns: 500 },
  )
})

test('readOp preserves the raw bytes of the records in a produce operation', async () => {
  const record = fc.record({ value: fc.jsonValue(), key: fc.string() })
  const members = fc.tuple(fc.array(record), fc.string(), fc.nat(2), fc.constantFrom('', ' ', '\n\t'))
  await fc.assert(
    fc.property(members, ([records, key, at, space]) => {
      const sent = JSON.stringify(records)
      const idempotencyKey = key === '' ? 'k' : key.slice(0, 100)
      const others = [`"op":"produce"`, `"id":"i","topic":"t"`, `"idempotencyKey":${JSON.stringify(idempotencyKey)}`]
      others.splice(at, 0, `"records"${space}:${space}${sent}`)
      const op = parseClientOp(`${space}{${space}${others.join(`${space},${space}`)}${space}}${space}`)
      if (op?.op !== 'produce') throw new Error(JSON.stringify(op))
      expect(decoder.decode(op.records)).toBe(sent)
      expect([op.id, op.topic, op.acks, op.idempotencyKey]).toEqual(['i', 't', 'all', idempotencyKey])
    }),
  )
})

test('readOp rejects a produce frame with malformed JSON in or around the records', () => {
  const head = '"op":"produce","id":"i","topic":"t"'
  for (const frame of [
    `{${head},"records":[1],}`,
    `{,${head},"records":[1]}`,
    `{${head} "records":[1]}`,
    `{${head},"records":[1]}}`,
    `{${head},"records":[1]} x`,
    `{${head},"records" [1]}`,
    `{${head},"records":[1]`,
    `{${head},records:[1]}`,
    `{${head},"records":[01]}`,
  ]) {
    expect([frame, parseClientOp(frame)]).toEqual([frame, null])
  }
})

test('readOp uses the last records field if it appears twice, as JSON.parse does', () => {
  const op = parseClientOp('{"op":"produce","id":"i","topic":"t","records":[1],"records":[2]}')
  expect(op?.op === 'produce' && decoder.decode(op.records)).toBe('[2]')
})

test('keeps the records of produce frames of any size intact while later frames are parsed', () => {
  const bodies = [9_000, 5_450, 5_400, 100, 0].map((count) => `[{"value":"${'€'.repeat(count)}"}]`)
  const ops = bodies.map((records) => parseClientOp(`{"op":"produce","id":"p","topic":"t","records":${records}}`))
  expect(ops.map((op) => decoder.decode(op.records))).toEqual(bodies)
})
