// Tests the single-pass reading of a top-level JSON array against `JSON.parse`.

import { expect, test } from 'bun:test'
import { fc } from '../../fast-check.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { readJsonValueBody } from '../../../src/edge/wire/bodies/json-value-body.ts'
import { ProduceRecordTemplate } from '../../../src/edge/wire/bodies/produce-record-template.ts'

const options = {
  parameters: ProduceRecordTemplate.of({}) as ProduceRecordTemplate,
  pointers: { key: null, tag: null },
  splitPointer: { text: '', steps: [] },
}

function parseOrNull(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return null
  }
}

test('split=array accepts exactly the valid JSON arrays, and stores one record per element', async () => {
  const tokens = fc.array(fc.constantFrom('1', '"a"', '{"b":[2]}', '[]', ',', ',', ']', '[', ' ', '\n'), {
    maxLength: 7,
  })
  const property = fc.property(tokens, fc.constantFrom(']', ''), (parts, last) => {
    const text = `[${parts.join('')}${last}`
    const values: unknown[] = []
    const error = readJsonValueBody(
      new TextEncoder().encode(text),
      options,
      {
        add: ({ value, valueStart, valueEnd }) =>
          void values.push(JSON.parse(new TextDecoder().decode(value.subarray(valueStart, valueEnd)))),
      },
      bunCodec,
    )
    expect(error === null ? values : null, text).toEqual(parseOrNull(text) as never)
  })
  await fc.assert(property, { seed: 1, numRuns: 5_000 })
})
