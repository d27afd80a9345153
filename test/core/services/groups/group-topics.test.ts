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

// Broker 1 serves only partition 0. `open` lists the partitions whose logs it has opened.
test.each([
  {
    name: 'a standalone broker omits a closed partition',
    isStandalone: true,
    leaders: [1, 1],
    open: [0],
    assigned: [0],
  },
  {
    name: 'a standalone broker omits a partition until it serves it',
    isStandalone: true,
    leaders: [1, 1],
    open: [0, 1],
    assigned: [0],
  },
  { name: 'a cluster omits a closed partition', leaders: [1, 1, 2], open: [0], assigned: [0, 2] },
  { name: 'a cluster omits a partition that waits for a closed one', leaders: [1, 1, 1], open: [0, 2], assigned: [0] },
  {
    name: 'a cluster assigns a partition that is changing its role',
    leaders: [1, 1, 2],
    open: [0, 1],
    assigned: [0, 1, 2],
  },
])('$name', ({ isStandalone = false, leaders, open, assigned }) => {
  const topic = { id: TOPIC, config: {}, partitions: leaders.map((leader, partition) => ({ partition, leader })) }
  const served = new TopicRoutingTable({ ...topic, partitions: topic.partitions.slice(0, 1) }, {}, [{ partition: 0 }])
  const routes = new TopicRouter({
    nodeId: 1,
    isStandalone,
    topicDefaults: { config: {} },
    replicas: { route: () => served, localPartition: (_, partition) => (open.includes(partition) ? {} : null) },
    metadata: { image: { topicNamed: () => topic, topicById: () => topic } },
  })
  expect(createGroupTopicLookup(routes, 1).topicNamed('t').partitions).toEqual(assigned)
})
