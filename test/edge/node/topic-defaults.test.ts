// Tests that the defaults of topics cannot bypass the feature level of large records.

import { expect, test } from 'bun:test'
import { limits } from '../../../src/core/foundation/base/index.ts'
import type { Config } from '../../../src/edge/config.ts'
import { parseTopicDefaults } from '../../../src/edge/node/topic-defaults.ts'

const parse = (...topicDefaults: string[]) => parseTopicDefaults({ topicDefaults } as Partial<Config> as Config).config

test('--topic-defaults accepts a recordBytesMax of at most 1 MiB', () => {
  const recordBytesMax = limits.RECORD_BYTES_MAX
  expect(parse(`recordBytesMax=${recordBytesMax}`)).toEqual({ recordBytesMax })
  expect(() => parse(`recordBytesMax=${recordBytesMax + 1}`)).toThrow('must be set on each topic')
})
