// Measures the limits in `CAPACITIES` on this broker, and reports those that are nearly reached.

import type { Broker } from '../broker/index.ts'
import { CAPACITIES, CAPACITY_NOTICE_SHARE, type CapacityUse, type EdgeCounts } from './capacities.ts'
import { reportWorst, type HealthFinding } from './finding.ts'

const PARTITION_CAPACITIES = Object.entries(CAPACITIES).flatMap(([limit, capacity]) =>
  'measurePartition' in capacity ? [{ limit, capacity }] : [],
)

export class CapacityMonitor {
  /** The highest use of each limit in the last measurement. A limit is absent if it applies to nothing here. */
  fullest: ReadonlyMap<string, CapacityUse> = new Map()
  /** The notices of the last measurement. For each limit, they cover the fullest subjects. */
  findings: readonly HealthFinding[] = []
  readonly #broker: Broker
  readonly #edgeCounts: () => EdgeCounts

  constructor(broker: Broker, edgeCounts: () => EdgeCounts) {
    this.#broker = broker
    this.#edgeCounts = edgeCounts
  }

  async measure(): Promise<void> {
    const broker = this.#broker
    const fullest = new Map<string, CapacityUse>()
    const near = new Map<string, CapacityUse[]>()
    const record = (limit: string, use: CapacityUse): void => {
      const known = fullest.get(limit)
      if (known === undefined || shareOf(use) > shareOf(known)) fullest.set(limit, use)
      if (shareOf(use) >= CAPACITY_NOTICE_SHARE || use.obstacle) near.getOrInsertComputed(limit, () => []).push(use)
    }
    await broker.inSlices(this.#uses(), ([limit, use]) => record(limit, use))
    await broker.inSlices(broker.localPartitions(), ({ live, replica, topic, partition }) => {
      if (replica === null) return
      for (const { limit, capacity } of PARTITION_CAPACITIES) {
        const use = capacity.measurePartition(live, broker)
        record(limit, use.used === 0 ? use : { ...use, subject: { topic: topic.name, partitions: [partition] } })
      }
    })
    this.fullest = fullest
    this.findings = [...near].flatMap(([limit, uses]) => {
      uses.sort((a, b) => urgencyOf(b) - urgencyOf(a))
      const subjects = Map.groupBy(uses, ({ subject, principal }) =>
        [subject?.topic, subject?.group, subject?.queue, principal].join(),
      )
      return reportWorst(
        subjects.values(),
        ([use]) => urgencyOf(use),
        ([use]) => toNotice(broker.identity.nodeId, limit, use),
      )
    })
  }

  *#uses(): Iterable<readonly [limit: string, use: CapacityUse]> {
    const broker = this.#broker
    const isController = broker.member.controller === broker.identity.nodeId
    for (const [limit, capacity] of Object.entries(CAPACITIES)) {
      if (!('measure' in capacity)) continue
      // Every broker has the metadata, so only one reports on it.
      if (!isController && (capacity.per === 'cluster' || capacity.per === 'topic')) continue
      for (const use of capacity.measure(broker, this.#edgeCounts())) yield [limit, use]
    }
  }
}

function shareOf({ used, max }: CapacityUse): number {
  return used / max
}

function urgencyOf(use: CapacityUse): number {
  return use.obstacle ? Number.MAX_VALUE : shareOf(use)
}

function toNotice(
  nodeId: number,
  limit: string,
  { used, max, subject = {}, principal, windowMs = null, obstacle }: CapacityUse,
): HealthFinding {
  const { counts, per, atLimit, remedy } = CAPACITIES[limit]
  const { topic, partitions, group, queue } = subject
  const holder = {
    cluster: 'The cluster',
    broker: `Broker ${nodeId}`,
    coordinator: topic === undefined ? `A coordinator on broker ${nodeId}` : `The coordinator of topic ${topic}`,
    topic: `Topic ${topic}`,
    partition: `Partition ${partitions?.[0]} of topic ${topic}`,
    group: `Consumer group ${group}`,
    queue: `Queue ${queue} of topic ${topic}`,
  }[per]
  const owner = principal === undefined ? '' : ` for ${principal}`
  const window = windowMs === null ? '' : `. They now last ${Math.floor(windowMs / 1_000)} seconds`
  return {
    code: 'limit-near',
    limit,
    subject: per === 'cluster' ? subject : { broker: nodeId, ...subject },
    what: `${holder} has ${used} of at most ${max} ${counts}${owner} (${limit})${window}${obstacle ? `. ${obstacle.what}` : ''}`,
    doNext: obstacle?.doNext ?? `At the limit, ${atLimit[0].toLowerCase()}${atLimit.slice(1)} ${remedy}`,
  }
}
