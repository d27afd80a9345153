// What group machines are told of a partition whose leader is new: it cannot say yet how far its predecessors had committed, so a member
// that commits what one of them gave it must not be measured by it.

import { expect, test } from 'bun:test'
import { topicIdOf } from '../../../src/core/base/ids.ts'
import { topicsOf } from '../../../src/core/groups/group-topics.ts'
import type { TopicRoutes } from '../../../src/core/replicas/topic-routes.ts'

const TOPIC = topicIdOf(new Uint8Array(20).fill(7))

test('the end is not known while what is committed is not', () => {
  const replica = { visibleEnd: 24, highWatermark: 25, isCommitUnknown: true }
  const routes = { route: () => ({ replica: () => replica }) } as unknown as TopicRoutes
  expect(topicsOf(routes, 1).endOffset(TOPIC, 0)).toBe(null)
  replica.isCommitUnknown = false
  expect(topicsOf(routes, 1).endOffset(TOPIC, 0)).toBe(24)
  expect(topicsOf(routes, 1).highWatermark(TOPIC, 0)).toBe(25)
})
