// Tests the bound of the topic setting `recordBytesMax`.

import { expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { ClusterMachineRig } from './cluster-bench.ts'

test('recordBytesMax can be at most the size of a large record', () => {
  const bytes = limits.LARGE_RECORD_BYTES_MAX
  const rig = new ClusterMachineRig()
  const results = (['create-topic', 'alter-topic'] as const).flatMap((kind) =>
    [bytes + 1, bytes].map((recordBytesMax) => rig.submit({ kind, name: 't', config: { recordBytesMax } }).kind),
  )
  expect(results).toEqual(['invalid-topic', 'created', 'invalid-topic', 'altered'])
})
