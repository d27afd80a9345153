import { expect, test } from 'bun:test'
import type { SqsMoveTask } from '../../../../src/core/cluster/metadata/index.ts'
import { ClusterMachineRig } from './cluster-bench.ts'

const sqs = { isComplete: false, modifiedAt: 0, attributes: { DelaySeconds: '1' }, tags: [], moves: [] }
const TASK = {
  by: 'anonymous',
  status: 'RUNNING',
  destination: null,
  ratePerS: null,
  startedAt: 0,
  total: 9,
  moved: 0,
  failure: null,
} as const

test('changes are merged and survive a snapshot, and late progress does not restart a cancelled move task', () => {
  const rig = new ClusterMachineRig()
  rig.submit({ kind: 'create-topic', name: 'q', sqs })
  const alter = { kind: 'alter-sqs-queue', id: rig.image.topicNamed('q')!.id, name: 'q' } as const
  rig.submit({ ...alter, isComplete: true, attributes: { VisibilityTimeout: '2' }, tags: [['a', 'b']] })
  const moves: SqsMoveTask[] = [
    { ...TASK, id: 'first' },
    { ...TASK, id: 'concurrent' },
    { ...TASK, id: 'first', status: 'CANCELLED' },
    { ...TASK, id: 'first', moved: 4 },
  ]
  for (const move of moves) rig.submit({ ...alter, move })
  const tags = Array.from({ length: 50 }, (_, i) => [String(i), ''] as const)
  expect(rig.submit({ ...alter, tags }).kind).toBe('invalid-topic')
  expect(rig.replayed(rig.machine.snapshot()).view().topicNamed('q')!.sqs).toMatchObject({
    isComplete: true,
    attributes: { DelaySeconds: '1', VisibilityTimeout: '2' },
    tags: [['a', 'b']],
    moves: [{ id: 'first', status: 'CANCELLED', moved: 4 }],
  })
})
