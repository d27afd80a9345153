// Sends trim and status requests to remote partition leaders. A trim is idempotent, so a lost response is simply
// reported as `leader-lost`.

import type { TopicImage } from '../../cluster/metadata/index.ts'
import type { PartitionStatus } from '../../storage/partition/index.ts'
import type { FetchRefusal, TrimResult } from '../contracts/index.ts'
import type { LeaderLocator } from './locator.ts'
import type { PeerDataTransport } from './peer-data-transport.ts'

const TRIM_TIMEOUT_MS = 10_000
/** Timeout for status requests. A topic description omits the partitions whose leader takes longer. */
const STATUS_TIMEOUT_MS = 1_000

interface RemotePartitionAdminContext {
  readonly peers: PeerDataTransport
  readonly locator: LeaderLocator
}

export class RemotePartitionAdmin {
  readonly #context: RemotePartitionAdminContext

  constructor(context: RemotePartitionAdminContext) {
    this.#context = context
  }

  async trim(
    { id: topicId, name }: TopicImage,
    partition: number,
    beforeOffset: number,
  ): Promise<FetchRefusal | TrimResult> {
    const { peers, locator } = this.#context
    const location = locator.locate(topicId, name, partition)
    const notLed = locator.notLeaderRefusal(topicId, name, partition)
    if (location.kind !== 'led' || !peers.isUp(location.nodeId)) return notLed
    const response = await peers.request(location.nodeId, TRIM_TIMEOUT_MS, (id) => {
      return { kind: 'trim', id, topicId, partition, beforeOffset }
    })
    if (response?.kind === 'trimmed')
      return { logStartOffset: response.logStartOffset, previousOffset: response.previousOffset }
    if (response?.kind !== 'stopped') return { kind: 'leader-lost', topic: name, partition }
    // Use the local error, because the remote one lacks the topic name.
    return response.refusal.kind === 'not-leader' ? notLed : response.refusal
  }

  /**
   * Fetches the status of the partitions for which `isRemote` returns true. Omits those whose leader is unavailable or
   * does not respond.
   */
  async statuses(
    { id: topicId, name, partitions }: TopicImage,
    isRemote: (partition: number) => boolean,
    timeoutMs = STATUS_TIMEOUT_MS,
  ): Promise<ReadonlyMap<number, PartitionStatus>> {
    const { peers, locator } = this.#context
    const leaders = new Set<number>()
    for (const { partition } of partitions) {
      const location = isRemote(partition) ? locator.locate(topicId, name, partition) : null
      if (location?.kind === 'led' && peers.isUp(location.nodeId)) leaders.add(location.nodeId)
    }
    const statuses = new Map<number, PartitionStatus>()
    const requests = Array.from(leaders, (leader) =>
      peers.request(leader, timeoutMs, (id) => ({ kind: 'ask-status', id, topicId })),
    )
    for (const response of await Promise.all(requests)) {
      if (response?.kind !== 'status-told') continue
      for (const { partition, ...status } of response.partitions) statuses.set(partition, status)
    }
    return statuses
  }
}
