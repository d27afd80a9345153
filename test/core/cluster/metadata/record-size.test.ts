// Tests the feature level that the topic setting `recordBytesMax` needs.

import { expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { ClusterMachineRig } from './cluster-bench.ts'

test.each([
  [10, limits.RECORD_BYTES_MAX],
  [11, limits.LARGE_RECORD_BYTES_MAX],
])('at level %d, recordBytesMax can be at most %d', (level, bytes) => {
  const rig = new ClusterMachineRig()
  rig.put({ kind: 'feature-level-raised', level, raisedAt: 0 })
  const results = (['create-topic', 'alter-topic'] as const).flatMap((kind) =>
    [bytes + 1, bytes].map((recordBytesMax) => rig.submit({ kind, name: 't', config: { recordBytesMax } }).kind),
  )
  expect(results).toEqual(['invalid-topic', 'created', 'invalid-topic', 'altered'])
})
