// Determines the broker that must handle a request: the leader of all the requested partitions.

import type { ClusterImage, TopicImage } from '../../cluster/metadata/index.ts'
import type { RoutingRefusal } from '../contracts/index.ts'

/**
 * Returns null if `nodeId` leads all the requested partitions, and a routing error otherwise. Unknown topics count as
 * local.
 */
export function checkLocalLeadershipOfTopics(
  image: ClusterImage,
  nodeId: number,
  topics: readonly string[],
  partition: number | null,
): RoutingRefusal | null {
  let found: RoutingRefusal | null = null
  for (const [i, name] of topics.entries()) {
    const topic = image.topicNamed(name)
    const other = topic === null ? null : checkLocalLeadershipOfTopic(image, nodeId, topic, partition)
    if (i > 0 && leaderIn(other) !== leaderIn(found)) return { kind: 'several-leaders', topic: name }
    found = other
  }
  return found
}

/**
 * Returns null if `nodeId` leads the given partition, or all partitions if `partition` is null. Otherwise returns a
 * routing error.
 */
export function checkLocalLeadershipOfTopic(
  image: ClusterImage,
  nodeId: number,
  { name, partitions }: TopicImage,
  partition: number | null,
): RoutingRefusal | null {
  let leader: number | null | undefined
  for (const one of partitions) {
    if (partition !== null && one.partition !== partition) continue
    if (leader !== undefined && one.leader !== leader) return { kind: 'several-leaders', topic: name }
    leader = one.leader
  }
  if (leader === undefined || leader === nodeId) return null
  const broker = leader === null ? null : image.broker(leader)
  return {
    kind: 'not-leader',
    topic: name,
    leader: broker === null ? null : { nodeId: broker.nodeId, address: broker.address },
  }
}

/**
 * Returns the node id of the leader that a routing error names. Returns null if the error names no leader, and
 * undefined if there is no error.
 */
function leaderIn(refusal: RoutingRefusal | null): number | null | undefined {
  if (refusal === null) return undefined
  return refusal.kind === 'not-leader' ? (refusal.leader?.nodeId ?? null) : null
}
