// What is asked of leaders elsewhere by one question and one answer: trims, and how partitions are. A trim may be asked for again, so one
// whose answer is lost is `leader-lost` and no more.

import type { TopicImage } from '../cluster/index.ts'
import type { PartitionStatus } from '../partition/index.ts'
import type { FetchRefusal } from '../contracts/index.ts'
import type { Locator } from './locator.ts'
import type { PlacePeers } from './place-peers.ts'

const TRIM_MS = 10_000
/** A description of a topic does without what is not told within this. */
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
    // A broker that does not lead does not know the name either.
    return answer.refusal.kind === 'not-leader' ? notLed : answer.refusal
  }

  /** How the partitions are that `isElsewhere`, as their leaders tell: without those whose leader is away or does not answer. */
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
        // A broker of an earlier version knows no transactions.
        statuses.set(partition, { ...status, lastStableOffset: status.lastStableOffset ?? status.highWatermark })
      }
    }
    return statuses
  }
}
