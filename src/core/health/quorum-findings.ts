// Health findings for poor placement of voters and replicas. They are reported if the cluster tolerates fewer failures
// than it could with the same brokers and racks.

import { type ClusterImage, minInSyncReplicas } from '../cluster/index.ts'
import { rackWithMajority, targetVoterCount } from '../control/index.ts'
import type { Broker } from '../broker/index.ts'
import { type HealthFinding, FINDING_PARTITIONS_MAX, formatPartitionList, FINDINGS_PER_CODE_MAX } from './finding.ts'

export async function collectQuorumFindings(
  broker: Pick<Broker, 'inSlices'>,
  image: ClusterImage,
  voterIds: readonly number[],
): Promise<HealthFinding[]> {
  const findings: HealthFinding[] = []
  const brokers = [...image.brokers()]
  const target = targetVoterCount(brokers)
  if (voterIds.length !== target) {
    const count = voterIds.length === 1 ? '1 voter' : `${voterIds.length} voters`
    const what = `The metadata quorum has ${count}, but a cluster of ${brokers.length} brokers should have ${target}`
    findings.push({ code: 'voter-count-mismatch', subject: {}, what })
  }
  // Skip the rack checks if all brokers are in one rack, because no placement could survive the loss of that rack.
  if (new Set(brokers.map(({ rack }) => rack)).size < 2) return findings
  const voters = brokers.filter(({ nodeId }) => voterIds.includes(nodeId))
  const rack = rackWithMajority(voters)
  if (rack !== null) {
    const count = voters.filter((voter) => voter.rack === rack).length
    const what = `Losing rack ${rack} would stop all writes, because it has ${count} of ${voters.length} voters`
    findings.push({ code: 'rack-loss-stops-writes', subject: {}, what })
  }
  return [...findings, ...(await replicaRackFindings(broker, image))]
}

/**
 * Reports partitions that would fall below their minimum ISR size if one rack were lost. A rack is considered only if
 * it holds several replicas of the partition, so a low replication factor alone is not reported.
 */
async function replicaRackFindings(broker: Pick<Broker, 'inSlices'>, image: ClusterImage): Promise<HealthFinding[]> {
  const findings: HealthFinding[] = []
  await broker.inSlices(image.topics(), (topic) => {
    if (findings.length === FINDINGS_PER_CODE_MAX) return
    const partitionsByRack = new Map<string, number[]>()
    for (const partition of topic.partitions) {
      const racks = partition.replicas
        .filter((nodeId) => !partition.adding.includes(nodeId))
        .map((nodeId) => image.broker(nodeId)?.rack ?? null)
      for (const rack of new Set(racks)) {
        const elsewhere = racks.filter((other) => other !== rack).length
        if (rack === null || racks.length - elsewhere < 2 || elsewhere >= minInSyncReplicas(topic, partition)) continue
        partitionsByRack.getOrInsertComputed(rack, () => []).push(partition.partition)
      }
    }
    if (partitionsByRack.size === 0) return
    const racks = [...partitionsByRack.keys()].sort().join(' or ')
    const partitions = [...new Set([...partitionsByRack.values()].flat())].sort((a, b) => a - b)
    findings.push({
      code: 'rack-loss-stops-writes',
      subject: { topic: topic.name, partitions: partitions.slice(0, FINDING_PARTITIONS_MAX) },
      what: `Losing rack ${racks} would stop writes with acks=all to ${formatPartitionList(partitions)} of topic ${topic.name}`,
    })
  })
  return findings
}
