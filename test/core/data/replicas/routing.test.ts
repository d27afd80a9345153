// Tests the error that a topic route returns for a partition without a local replica.

import { expect, test } from 'bun:test'
import { TopicRoutingTable } from '../../../../src/core/data/replicas/routing.ts'
import type { TopicImage } from '../../../../src/core/cluster/metadata/index.ts'

test('reports a partition that is not open yet as loading instead of unknown', () => {
  const partitions = [0, 1].map((partition) => ({ partition, state: 'active' }))
  const route = new TopicRoutingTable({ name: 't', config: {}, partitions } as unknown as TopicImage, {}, [])
  expect(route.missingPartitionRefusal(1)).toEqual({ kind: 'loading' })
  expect(route.missingPartitionRefusal(2)).toEqual({
    kind: 'unknown-partition',
    topic: 't',
    partition: 2,
    partitionCount: 2,
  })
})
