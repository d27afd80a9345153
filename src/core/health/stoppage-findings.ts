// Health findings about topics whose settings stop the work of their clients.

import type { Broker } from '../broker/index.ts'
import { retryTopicsOf } from '../services/redelivery/index.ts'
import type { LocalPartition } from '../data/replicas/index.ts'
import type { HealthFinding } from './finding.ts'
import { refusedCopies } from '../cluster/metadata/index.ts'

const ERASURE_OVERDUE_MS = 7 * 24 * 60 * 60_000

const OVERDUE_ADVICE = {
  group: 'Start the consumers of the group. If it is no longer needed, run `naru group delete GROUP`.',
  queue: 'Run `naru queue describe TOPIC QUEUE`. Start its workers, and redrive or discard its dead jobs.',
  nobody: 'Create a queue for the records, or run `naru topic alter TOPIC --config keep=recent`.',
}

export async function collectStoppageFindings(broker: Broker): Promise<HealthFinding[]> {
  const findings = new Map<string, HealthFinding>()
  const add = (finding: HealthFinding | null): void => {
    if (finding) findings.getOrInsert(`${finding.code} ${finding.subject.topic}`, finding)
  }
  await broker.inSlices(broker.localPartitions(), (local) => add(overdueFinding(local) ?? singleReplicaFinding(local)))
  await broker.inSlices(broker.groups.localGroups(), ({ name }) => {
    for (const topic of Object.values(retryTopicsOf(name))) add(retryFinding(broker, name, topic))
  })
  for (const { kind, topic, why } of broker.changes.troubles.list(broker.image, broker.monotonicMs())) {
    const what = kind === 'writes-refused' ? `Topic ${topic} keeps refusing writes (${why})` : why.slice(0, -1)
    add({ code: kind, subject: { topic }, what })
  }
  // Only the controller reports it, so that the cluster's report has it once.
  for (const { topic, requestedAt, completion } of broker.member.controller === broker.identity.nodeId
    ? broker.image.erasures.inForce()
    : []) {
    if (completion === undefined && broker.nowMs() - requestedAt > ERASURE_OVERDUE_MS)
      add({
        code: 'erasure-overdue',
        subject: { topic },
        what: `An erasure of topic ${topic} has been pending for more than seven days`,
      })
  }
  return [...findings.values()]
}

function overdueFinding({
  live: { heldWork, overdueBytesMax },
  replica,
  topic,
  partition,
}: LocalPartition): HealthFinding | null {
  if (replica === null || heldWork === null || heldWork.overdueBytes <= overdueBytesMax) return null
  const { holder, offset } = heldWork
  const cause = holder === null ? 'no queue or group reads' : `${holder.kind} ${holder.name} has not finished`
  const hint = holder?.kind === 'queue' ? '. A dead job counts as unfinished' : ''
  return {
    code: 'work-overdue',
    subject: { topic: topic.name, partitions: [partition], offset, ...(holder && { [holder.kind]: holder.name }) },
    what:
      `Topic ${topic.name} refuses writes, because ${cause} offset ${offset} of partition ${partition}, which is ` +
      `older than its retention${hint}`,
    doNext: OVERDUE_ADVICE[holder?.kind ?? 'nobody'],
  }
}

/** The findings about in-sync replicas cover only replicated partitions. */
function singleReplicaFinding({ replica, topic: { name, config } }: LocalPartition): HealthFinding | null {
  const { minInSyncReplicas = 1 } = config
  if (replica === null || replica.isReplicated || minInSyncReplicas === 1) return null
  return {
    code: 'writes-refused',
    subject: { topic: name },
    what: `Topic ${name} refuses writes with acks=all, because it has one replica and minInSyncReplicas=${minInSyncReplicas}`,
    doNext: 'Add brokers, or run `naru topic alter TOPIC --config minInSyncReplicas=1`.',
  }
}

function retryFinding(broker: Broker, group: string, name: string): HealthFinding | null {
  const topic = broker.image.topicNamed(name)
  const refused = topic === null ? 'none' : refusedCopies(broker.metadataRouteOf(topic).config)
  if (refused === 'none') return null
  return {
    code: 'writes-refused',
    subject: { topic: name, group },
    what: `Topic ${name} refuses the failed records of consumer group ${group}${refused === 'all' ? '' : ' that have no key'}`,
    doNext: 'Run `naru topic alter TOPIC --config keyIndex=off cleanup=delete`.',
  }
}
