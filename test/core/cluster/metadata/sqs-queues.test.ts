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

function createRig(level: number): ClusterMachineRig {
  const rig = new ClusterMachineRig()
  rig.put({ kind: 'feature-level-raised', level, raisedAt: 0 })
  return rig
}

test.each([
  [6, ['invalid-topic', 'access-refused']],
  [7, ['created', 'key']],
])('SQS queues and signing hashes require feature level 7: level %d', (level, expected) => {
  const rig = createRig(level)
  const hash = '0'.repeat(64)
  const key = { by: 'anonymous', id: 'a'.repeat(12), hash, signingHash: hash, name: 'k', grants: [], expiresAt: null }
  const replies = [rig.submit({ kind: 'create-topic', name: 'q', sqs }), rig.submit({ kind: 'create-key', ...key })]
  expect(replies.map(({ kind }) => kind as string)).toEqual(expected)
})

test('changes are merged and survive a snapshot, and late progress does not restart a cancelled move task', () => {
  const rig = createRig(7)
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
