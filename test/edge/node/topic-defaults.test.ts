// Tests that a topic stores a large record limit from the defaults, instead of inheriting it.

import { expect, test } from 'bun:test'
import { limits } from '../../../src/core/foundation/base/index.ts'
import type { Config } from '../../../src/edge/config.ts'
import { parseTopicDefaults } from '../../../src/edge/node/topic-defaults.ts'

const parse = (...topicDefaults: string[]) => parseTopicDefaults({ topicDefaults } as Partial<Config> as Config)

test('--topic-defaults lets topics inherit a recordBytesMax of at most 1 MiB, and gives a larger one to new topics', () => {
  const recordBytesMax = limits.RECORD_BYTES_MAX
  expect(parse(`recordBytesMax=${recordBytesMax}`).config).toEqual({ recordBytesMax })
  const { config, largeRecordBytes } = parse(`recordBytesMax=${recordBytesMax + 1}`)
  expect([config, largeRecordBytes]).toEqual([{}, recordBytesMax + 1])
})
