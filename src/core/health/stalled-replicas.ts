// Detects replicas that make no progress in the partitions that this broker leads. The metadata does not show that: a
// leader never leaves the ISR, a follower stays for as long as the topic's lag settings allow, and a move has no deadline.

import type { Broker } from '../broker/index.ts'
import { type HealthFinding, FINDING_PARTITIONS_MAX, reportWorst, formatPartitionList } from './finding.ts'

/** How long a record may wait to be committed. By default, a lagging follower leaves the ISR much earlier. */
export const STALLED_MS = 30_000

/** The records of a partition below `endOffset` had been appended, but not all committed, at `sinceMs`. */
interface PendingCommit {
  readonly leaderEpoch: number
  readonly endOffset: number
  readonly sinceMs: number
}

export class StalledReplicaDetector {
  readonly #broker: Broker
  #pending: ReadonlyMap<object, PendingCommit> = new Map()

  constructor(broker: Broker) {
    this.#broker = broker
  }

  /** Returns one finding per stalled broker and topic. Must be called periodically. */
  async check(): Promise<HealthFinding[]> {
    const broker = this.#broker
    const self = broker.identity.nodeId
    const nowMs = broker.monotonicMs()
    const pending = new Map<object, PendingCommit>()
    const stalls: { nodeId: number; topic: string; partition: number; forMs: number }[] = []
    await broker.inSlices(broker.localPartitions(), ({ live, topic, partition }) => {
      const { inSync, highWatermark, endOffset } = live
      // A partition with too few in-sync replicas is reported as `under-min-isr`.
      if (inSync === null || inSync.isBelowMin || highWatermark >= endOffset) return
      const { leaderEpoch } = inSync.assignment
      const known = this.#pending.get(live)
      const isSame = known?.leaderEpoch === leaderEpoch && highWatermark < known.endOffset
      const commit = isSame ? known : { leaderEpoch, endOffset, sinceMs: nowMs }
      pending.set(live, commit)
      const forMs = nowMs - commit.sinceMs
      if (forMs < STALLED_MS) return
      // The followers may be waiting for the leader's disk, so they are named only if the leader has synced.
      const behind =
        live.durableEnd < commit.endOffset
          ? [self]
          : inSync.isr.filter((nodeId) => nodeId !== self && inSync.syncedEndOf(nodeId) < commit.endOffset)
      for (const nodeId of behind) stalls.push({ nodeId, topic: topic.name, partition, forMs })
    })
    this.#pending = pending
    const groups = [...Map.groupBy(stalls, ({ nodeId, topic }) => `${nodeId}/${topic}`).values()]
    return reportWorst(
      groups,
      ([{ forMs }]) => forMs,
      (group) => {
        const [{ nodeId, topic, forMs }] = group
        const partitions = group.map(({ partition }) => partition).sort((a, b) => a - b)
        return {
          code: 'replica-stalled',
          subject: { broker: nodeId, topic, partitions: partitions.slice(0, FINDING_PARTITIONS_MAX) },
          what:
            `Writes to ${formatPartitionList(partitions)} of topic ${topic} have waited for ${Math.round(forMs / 1_000)} ` +
            `seconds, because the in-sync replica on broker ${nodeId} has not stored them`,
          sinceMs: broker.nowMs() - Math.round(forMs),
        }
      },
    )
  }
}

/** How long the copies to a broker may all make no progress. They share one budget, so a single copy may wait longer. */
export const CATCH_UP_STALLED_MS = 120_000

/** Detects a live broker that stores nothing of the partitions that it has to copy from this one, as in a move. */
export class StalledCatchUpDetector {
  readonly #broker: Broker
  /** The sum of the synced offsets of each broker's copies, and since when it has been the same. */
  #progress: ReadonlyMap<number, { readonly offsets: number; readonly sinceMs: number }> = new Map()

  constructor(broker: Broker) {
    this.#broker = broker
  }

  /** Returns one finding per stalled broker. Must be called periodically. */
  async check(): Promise<HealthFinding[]> {
    const broker = this.#broker
    const nowMs = broker.monotonicMs()
    const copies: { nodeId: number; syncedEnd: number }[] = []
    await broker.inSlices(broker.localPartitions(), ({ live: { inSync, endOffset } }) => {
      for (const { nodeId, syncedEnd } of inSync?.lags(endOffset, nowMs) ?? [])
        if (syncedEnd < endOffset && !inSync!.isr.includes(nodeId) && broker.image.broker(nodeId)?.isFenced === false)
          copies.push({ nodeId, syncedEnd })
    })
    const before = this.#progress
    const progress = new Map<number, { offsets: number; sinceMs: number }>()
    const findings: HealthFinding[] = []
    for (const [nodeId, own] of Map.groupBy(copies, (one) => one.nodeId)) {
      const offsets = own.reduce((sum, { syncedEnd }) => sum + syncedEnd, 0)
      const known = before.get(nodeId)
      const sinceMs = known?.offsets === offsets ? known.sinceMs : nowMs
      progress.set(nodeId, { offsets, sinceMs })
      if (nowMs - sinceMs < CATCH_UP_STALLED_MS) continue
      findings.push({
        code: 'under-replicated',
        subject: { broker: nodeId },
        what:
          `Broker ${nodeId} has copied nothing from broker ${broker.identity.nodeId} for ` +
          `${Math.round((nowMs - sinceMs) / 1_000)} seconds (replicas that are moving or catching up: ${own.length})`,
        doNext: `Run \`naru cluster moves\`, and check the disk and the network of broker ${nodeId}. If both work, restart it.`,
        sinceMs: broker.nowMs() - Math.round(nowMs - sinceMs),
      })
    }
    this.#progress = progress
    return findings
  }
}
