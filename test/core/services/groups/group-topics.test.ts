// Tests the partition offsets that group state machines see after a leader change. A new leader does not yet know how
// far its predecessors committed, so offsets that a member read from a predecessor must not be validated against the
// new leader's end offset.

import { expect, test } from 'bun:test'
import { topicIdFromRandomBytes } from '../../../../src/core/foundation/base/ids.ts'
import { createGroupTopicLookup } from '../../../../src/core/services/groups/group-topics.ts'
import type { TopicRouter } from '../../../../src/core/data/replicas/topic-router.ts'

const TOPIC = topicIdFromRandomBytes(new Uint8Array(20).fill(7))

test('reports no end offset to groups until a new partition leader knows its high watermark', () => {
  const replica = { visibleEnd: 24, highWatermark: 25, isCommitUnknown: true }
  const routes = { route: () => ({ replica: () => replica }) } as unknown as TopicRouter
  expect(createGroupTopicLookup(routes, 1).endOffset(TOPIC, 0)).toBe(null)
  replica.isCommitUnknown = false
  expect(createGroupTopicLookup(routes, 1).endOffset(TOPIC, 0)).toBe(24)
  expect(createGroupTopicLookup(routes, 1).highWatermark(TOPIC, 0)).toBe(25)
})
