// What a topic's route says of partitions that it has no replica for.

import { expect, test } from 'bun:test'
import { TopicRoute } from '../../../src/core/replicas/routing.ts'
import type { TopicImage } from '../../../src/core/cluster/index.ts'

test('a partition that this broker has yet to open is no unknown one', () => {
  const partitions = [0, 1].map((partition) => ({ partition, state: 'active' }))
  const route = new TopicRoute({ name: 't', config: {}, partitions } as unknown as TopicImage, {}, [])
  expect(route.missing(1)).toEqual({ kind: 'loading' })
  expect(route.missing(2)).toEqual({ kind: 'unknown-partition', topic: 't', partition: 2, partitionCount: 2 })
})
