// Sends trim and status requests to remote partition leaders. A trim is idempotent, so a lost response is simply
// reported as `leader-lost`.

import type { TopicImage } from '../cluster/index.ts'
import type { PartitionStatus } from '../partition/index.ts'
import type { FetchRefusal } from '../contracts/index.ts'
import type { Locator } from './locator.ts'
import type { PlacePeers } from './place-peers.ts'

const TRIM_MS = 10_000
/** Timeout for status requests. A topic description omits the partitions whose leader takes longer. */
const STATUS_MS = 1_000

interface ThereTrimsContext {
  readonly peers: PlacePeers
  readonly locator: Locator
}

export class ThereTrims {
  readonly #context: ThereTrimsContext

  constructor(context: ThereTrimsContext) {
    this.#context = context
  }

  async trim(
    { id: topicId, name }: TopicImage,
    partition: number,
    beforeOffset: number,
  ): Promise<FetchRefusal | { logStartOffset: number }> {
    const { peers, locator } = this.#context
    const location = locator.locate(topicId, name, partition)
    const notLed = locator.notLed(topicId, name, partition)
    if (location.kind !== 'led' || !peers.isUp(location.nodeId)) return notLed
    const answer = await peers.answer(location.nodeId, TRIM_MS, (id) => {
      return { kind: 'trim', id, topicId, partition, beforeOffset }
    })
    if (answer?.kind === 'trimmed') return { logStartOffset: answer.logStartOffset }
    if (answer?.kind !== 'stopped') return { kind: 'leader-lost', topic: name, partition }
    // Use the local error, because the remote one lacks the topic name.
    return answer.refusal.kind === 'not-leader' ? notLed : answer.refusal
  }

  /**
   * Fetches the status of the partitions for which `isRemote` returns true. Omits those whose leader is unavailable or
   * does not respond.
   */
  async statuses(
    { id: topicId, name, partitions }: TopicImage,
    isElsewhere: (partition: number) => boolean,
  ): Promise<ReadonlyMap<number, PartitionStatus>> {
    const { peers, locator } = this.#context
    const leaders = new Set<number>()
    for (const { partition } of partitions) {
      const location = isElsewhere(partition) ? locator.locate(topicId, name, partition) : null
      if (location?.kind === 'led' && peers.isUp(location.nodeId)) leaders.add(location.nodeId)
    }
    const statuses = new Map<number, PartitionStatus>()
    const asking = Array.from(leaders, (leader) =>
      peers.answer(leader, STATUS_MS, (id) => ({ kind: 'ask-status', id, topicId })),
    )
    for (const answer of await Promise.all(asking)) {
      if (answer?.kind !== 'status-told') continue
      for (const { partition, ...status } of answer.partitions) {
        // Older brokers do not support transactions and omit the last stable offset.
        statuses.set(partition, { ...status, lastStableOffset: status.lastStableOffset ?? status.highWatermark })
      }
    }
    return statuses
  }
}
