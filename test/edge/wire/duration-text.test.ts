// Tests that the duration pattern in the API documents matches exactly the durations within its bounds.

import { expect, test } from 'bun:test'
import { parseDurationMs, durationTextSchema } from '../../../src/edge/wire/index.ts'

test.each([
  [43_200_000, 1_000],
  [315_360_000_000, 1],
  [60_000, 0],
  [5_000, 0],
])(
  'a duration schema with a maximum of %d ms and a minimum of %d ms accepts exactly the durations in that range',
  (maxMs, minMs) => {
    const shape = durationTextSchema(maxMs, minMs)
    const wrong: string[] = []
    for (const unit of ['ms', 's', 'm', 'h', 'd']) {
      for (let n = 0; n < 1e12; n = n < 1_200 ? n + 1 : Math.ceil(n * 1.07)) {
        const text = `${n}${unit}`
        const ms = parseDurationMs(text) ?? Infinity
        if (shape.safeParse(text).success !== (ms >= minMs && ms <= maxMs)) wrong.push(text)
      }
    }
    expect(wrong).toEqual([])
  },
)
