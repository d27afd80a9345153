// Health findings for poor placement of voters and replicas. They are reported if the cluster tolerates fewer failures
// than it could with the same brokers, racks and hosts.

import { type BrokerLocation, type ClusterImage, hostOfBroker, minInSyncReplicas } from '../cluster/metadata/index.ts'
import { targetVoterCount } from '../cluster/membership/index.ts'
import type { Broker } from '../broker/index.ts'
import { type HealthFinding, FINDING_PARTITIONS_MAX, formatPartitionList, reportWorst } from './finding.ts'

interface FailureDomain {
  readonly kind: 'rack' | 'host'
  readonly of: (broker: BrokerLocation) => string | null
  /** The domain is reported only if it has at least this many voters. */
  readonly votersMin: number
}

/** Racks come first, because a host is reported only if no rack is. The only voter of a small cluster needs some host. */
const FAILURE_DOMAINS: readonly FailureDomain[] = [
  { kind: 'rack', of: ({ rack }) => rack, votersMin: 1 },
  { kind: 'host', of: hostOfBroker, votersMin: 2 },
]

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
  const voters = brokers.filter(({ nodeId }) => voterIds.includes(nodeId))
  const domains = FAILURE_DOMAINS.filter(
    // If all brokers share a rack or a host, no placement could survive its loss.
    ({ of }) => new Set(brokers.map(of)).size > 1,
  )
  const voterRisk = domains.map((domain) => voterFinding(domain, voters)).find((finding) => finding !== null)
  if (voterRisk !== undefined) findings.push(voterRisk)
  return [...findings, ...(await replicaFindings(broker, image, domains))]
}

function voterFinding({ kind, of, votersMin }: FailureDomain, voters: readonly BrokerLocation[]): HealthFinding | null {
  for (const [name, { length }] of Map.groupBy(voters, of)) {
    if (name === null || length < votersMin || voters.length - length > voters.length / 2) continue
    const what = `Losing ${kind} ${name} would stop all writes, because it has ${length} of ${voters.length} voters`
    return { code: `${kind}-loss-stops-writes`, subject: {}, what }
  }
  return null
}

/**
 * Reports partitions that would fall below their minimum ISR size if one rack or host were lost. It is considered only
 * if it holds several replicas of the partition, so a low replication factor alone is not reported.
 */
async function replicaFindings(
  broker: Pick<Broker, 'inSlices'>,
  image: ClusterImage,
  domains: readonly FailureDomain[],
): Promise<HealthFinding[]> {
  const findings: HealthFinding[] = []
  const reportedTopics = new Set<string>()
  for (const { kind, of } of domains) {
    const domainOf = new Map([...image.brokers()].map((one) => [one.nodeId, of(one)]))
    const exposed: HealthFinding[] = []
    await broker.inSlices(image.topics(), (topic) => {
      if (reportedTopics.has(topic.name)) return
      const critical = new Set<string>()
      const partitions: number[] = []
      for (const partition of topic.partitions) {
        const names = partition.replicas
          .filter((nodeId) => !partition.adding.includes(nodeId))
          .map((nodeId) => domainOf.get(nodeId) ?? null)
        for (const name of new Set(names)) {
          const elsewhere = names.filter((other) => other !== name).length
          if (name === null || names.length - elsewhere < 2 || elsewhere >= minInSyncReplicas(topic, partition))
            continue
          critical.add(name)
          if (partitions.at(-1) !== partition.partition) partitions.push(partition.partition)
        }
      }
      if (partitions.length === 0) return
      reportedTopics.add(topic.name)
      const names = [...critical].sort().join(' or ')
      exposed.push({
        code: `${kind}-loss-stops-writes`,
        subject: { topic: topic.name, partitions: partitions.slice(0, FINDING_PARTITIONS_MAX) },
        what: `Losing ${kind} ${names} would stop writes with acks=all to ${formatPartitionList(partitions)} of topic ${topic.name}`,
      })
    })
    findings.push(
      ...reportWorst(
        exposed,
        ({ subject }) => subject.partitions!.length,
        (finding) => finding,
      ),
    )
  }
  return findings
}
