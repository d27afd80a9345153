// Tests the partitions and offsets that group state machines see. A new leader does not yet know how far its
// predecessors committed, so offsets that a member read from a predecessor must not be validated against the new leader's
// end offset.

import { expect, test } from 'bun:test'
import { topicIdFromRandomBytes } from '../../../../src/core/foundation/base/ids.ts'
import { createGroupTopicLookup } from '../../../../src/core/services/groups/group-topics.ts'
import { TopicRoutingTable } from '../../../../src/core/data/replicas/routing.ts'
import { TopicRouter } from '../../../../src/core/data/replicas/topic-router.ts'

const TOPIC = topicIdFromRandomBytes(new Uint8Array(20).fill(7))

test('reports no end offset to groups until a new partition leader knows its high watermark', () => {
  const replica = { visibleEnd: 24, highWatermark: 25, isCommitUnknown: true }
  const routes = { route: () => ({ replica: () => replica }) } as unknown as TopicRouter
  expect(createGroupTopicLookup(routes, 1).endOffset(TOPIC, 0)).toBe(null)
  replica.isCommitUnknown = false
  expect(createGroupTopicLookup(routes, 1).endOffset(TOPIC, 0)).toBe(24)
  expect(createGroupTopicLookup(routes, 1).highWatermark(TOPIC, 0)).toBe(25)
})

test.each([
  { broker: 'a standalone broker', isStandalone: true, featureLevel: 11, leaders: [1, 1], assigned: [0] },
  {
    broker: 'a cluster without forwarding',
    isStandalone: false,
    featureLevel: 0,
    leaders: [1, 1, 2],
    assigned: [0, 2],
  },
  { broker: 'a cluster', isStandalone: false, featureLevel: 11, leaders: [1, 1, 2], assigned: [0, 1, 2] },
])(
  '$broker assigns a closed partition only if a poll can wait on it',
  ({ isStandalone, featureLevel, leaders, assigned }) => {
    const topic = { id: TOPIC, config: {}, partitions: leaders.map((leader, partition) => ({ partition, leader })) }
    const opened = new TopicRoutingTable({ ...topic, partitions: topic.partitions.slice(0, 1) }, {}, [{ partition: 0 }])
    const routes = new TopicRouter({
      isStandalone,
      topicDefaults: { config: {} },
      replicas: { route: () => opened },
      metadata: { image: { featureLevel, topicNamed: () => topic, topicById: () => topic } },
    })
    expect(createGroupTopicLookup(routes, 1).topicNamed('t').partitions).toEqual(assigned)
  },
)
