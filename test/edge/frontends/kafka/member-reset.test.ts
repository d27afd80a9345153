// Tests which members of a group count as tools that reset its offsets.

import { expect, test } from 'bun:test'
import type { TopicId } from '../../../../src/core/foundation/base/index.ts'
import { MemberResets } from '../../../../src/edge/frontends/kafka/requests/member-reset.ts'

test.each([
  ['commits each partition once and leaves', 'g', [0, 1], 5_000, 2],
  ['commits a partition twice', 'g', [0, 1, 0], 5_000, 0],
  ['stays for a minute', 'g', [0], 60_000, 0],
  ['has not found its group empty', 'other', [0], 5_000, 0],
])('classifies a member that %s', (_, group, partitions, leftAtMs, resetCount) => {
  const resets = new MemberResets()
  resets.noteEmpty('g', 0)
  for (const partition of partitions) resets.noteCommit(group, [{ topicId: 't' as TopicId, partition }], [{}])
  expect([resets.finish(group, leftAtMs).length, resets.has(group)]).toEqual([resetCount, false])
})

test('remembers a limited number of empty groups', () => {
  const resets = new MemberResets()
  for (let i = 0; i <= 256; i++) resets.noteEmpty(`g${i}`, 0)
  expect([resets.has('g0'), resets.has('g1')]).toEqual([false, true])
})
