// Reports what a recovery operation has discarded.

import { findPartition, isLastEligibleReplica, type PartitionImage } from '../../../../core/cluster/metadata/index.ts'
import { type Problem, refusalToProblem } from '../../../wire/index.ts'
import type { Broker } from '../../../operations/index.ts'
import { type DiscardedView, DISCARDED_PARTITIONS_MAX } from './schemas.ts'

const RESUME_POLL_INTERVAL_MS = 50
const RESUME_POLLS_MAX = 40

type PartitionLoss = NonNullable<PartitionImage['losses']>[number]

/** A partition as it was before the recovery. */
interface AffectedPartition {
  readonly topic: string
  readonly before: PartitionImage
}

/** Returns the partitions whose last up-to-date replica is on the broker `nodeId`. */
export async function findLastReplicas(broker: Broker, nodeId: number): Promise<AffectedPartition[] | Problem> {
  const behind = await broker.member.catchUp()
  if (behind !== null) return refusalToProblem(behind)
  const found: AffectedPartition[] = []
  await broker.inSlices(broker.image.topics(), ({ name, partitions }) => {
    for (const before of partitions)
      if (before.replicas.includes(nodeId) && isLastEligibleReplica(before, nodeId)) found.push({ topic: name, before })
  })
  return found
}

/** Describes those of the partitions that have lost their replica on the broker `nodeId`. */
export async function describeDiscarded(
  broker: Broker,
  nodeId: number,
  affected: readonly AffectedPartition[],
): Promise<DiscardedView> {
  if (affected.length === 0) return {}
  await broker.member.catchUp()
  const current = ({ topic, before }: AffectedPartition): PartitionImage | null =>
    findPartition(broker.image.topicNamed(topic), before.partition) ?? null
  const all = affected.filter((one) => current(one)?.replicas.includes(nodeId) === false)
  const listed = all.slice(0, DISCARDED_PARTITIONS_MAX)
  const lossOf = (one: AffectedPartition): PartitionLoss | undefined =>
    current(one)?.losses?.findLast(({ epoch }) => epoch > one.before.leaderEpoch)
  await pollUntil(() => listed.every((one) => lossOf(one)?.offset !== null))
  return {
    discardedCount: all.length,
    discarded: listed.map((one) => ({
      topic: one.topic,
      partition: one.before.partition,
      leader: current(one)?.leader ?? null,
      resumedAt: lossOf(one)?.offset ?? null,
    })),
  }
}

/** Waits briefly for a recovered partition to resume. Returns its loss, or null if the offsets are not known yet. */
export async function awaitResumedLoss(
  broker: Broker,
  topic: string,
  { partition, losses }: PartitionImage,
): Promise<PartitionLoss | null> {
  const accepted = losses?.at(-1)
  if (accepted === undefined) return null
  const resumed = (): PartitionLoss | null =>
    findPartition(broker.image.topicNamed(topic), partition)?.losses?.find(
      ({ epoch, offset }) => epoch >= accepted.epoch && offset !== null,
    ) ?? null
  await pollUntil(() => resumed() !== null)
  return resumed()
}

async function pollUntil(isDone: () => boolean): Promise<void> {
  for (let polls = 0; polls < RESUME_POLLS_MAX && !isDone(); polls++)
    await new Promise((resolve) => setTimeout(resolve, RESUME_POLL_INTERVAL_MS))
}
