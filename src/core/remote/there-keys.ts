// Handles Idempotency-Key requests for topics with several leaders. A request locks the key at the leader of the lowest
// partition, and then queries each other leader once for records stored under the key. If a leader cannot respond, the
// request fails without appending, because an earlier attempt cannot be ruled out.

import type { TopicImage } from '../cluster/index.ts'
import type { Timers } from '../timers/index.ts'
import type { ProduceRefusal, HeldPart } from '../contracts/index.ts'
import type { Locator } from './locator.ts'
import type { AnswerItem, AskItem, HeldKeyPart } from './message.ts'
import type { PlacePeers } from './place-peers.ts'

/** How long to wait for the key's lock, which another request may hold. */
const HOLD_MS = 15_000
const ANSWER_MS = 5_000
/** How long to keep retrying if a partition's leader is unavailable. */
const REACH_MS = 5_000
const AGAIN_MS = 50
/** The placeholder broker id for partitions that have no leader. */
const NO_LEADER = -1

interface ThereKeysContext {
  readonly peers: PlacePeers
  readonly locator: Locator
  readonly timers: Timers
}

export interface KeyAsk {
  readonly keyHash: Uint8Array
  /** The monotonic deadline of the request, or infinity if the client set no timeout. */
  readonly byMs: number
}

export class ThereKeys {
  readonly #context: ThereKeysContext

  constructor(context: ThereKeysContext) {
    this.#context = context
  }

  /** Locks the key at the partition's leader. Resolves to a function that releases the lock, or to an error. */
  async hold(topic: TopicImage, partition: number, { keyHash, byMs }: KeyAsk): Promise<(() => void) | ProduceRefusal> {
    const { peers } = this.#context
    const told = await this.#tell(topic, partition, { withinMs: HOLD_MS, byMs }, (id) => {
      const { id: topicId, nextPartition: partitionCount } = topic
      return { kind: 'hold-key', id, topicId, partition, keyHash: keyHash.toHex(), partitionCount }
    })
    if ('kind' in told) return told
    const { leader, answer } = told
    if (answer.kind === 'key-held') return () => peers.send(leader, { kind: 'free-key', id: answer.id })
    return this.#context.locator.notLed(topic.id, topic.name, partition)
  }

  /** Collects the records stored under the key in the partitions for which `isRemote` returns true. */
  async heldElsewhere(
    topic: TopicImage,
    isElsewhere: (partition: number) => boolean,
    ask: KeyAsk,
  ): Promise<HeldPart[] | ProduceRefusal> {
    const byLeader = new Map<number, number[]>()
    for (const { partition } of topic.partitions) {
      if (!isElsewhere(partition)) continue
      const location = this.#context.locator.locate(topic.id, topic.name, partition)
      const leader = location.kind === 'led' ? location.nodeId : NO_LEADER
      byLeader.set(leader, [...(byLeader.get(leader) ?? []), partition])
    }
    const told = await Promise.all([...byLeader.values()].map((asked) => this.#heldAt(topic, asked, ask)))
    const parts: HeldPart[] = []
    for (const one of told) {
      if ('kind' in one) return one
      parts.push(...one)
    }
    return parts
  }

  async #heldAt(
    topic: TopicImage,
    partitions: readonly number[],
    { keyHash, byMs }: KeyAsk,
  ): Promise<HeldPart[] | ProduceRefusal> {
    const told = await this.#tell(topic, partitions[0], { withinMs: ANSWER_MS, byMs }, (id) => {
      return { kind: 'ask-key', id, topicId: topic.id, keyHash: keyHash.toHex() }
    })
    if ('kind' in told) return told
    const { answer } = told
    // If leadership moved meanwhile, fail. The client's retry queries the new leaders.
    const isAll = answer.kind === 'key-told' && partitions.every((partition) => answer.partitions.includes(partition))
    if (!isAll) return this.#context.locator.notLed(topic.id, topic.name, partitions[0])
    return answer.held.filter(({ partition }) => partitions.includes(partition)).map(partOf)
  }

  /** Sends a request to a partition's leader. Retries for a limited time if there is no leader or it is not ready. */
  async #tell(
    topic: TopicImage,
    partition: number,
    { withinMs, byMs }: { withinMs: number; byMs: number },
    itemOf: (id: number) => AskItem,
  ): Promise<{ leader: number; answer: AnswerItem } | ProduceRefusal> {
    const { timers } = this.#context
    const reachByMs = Math.min(timers.nowMs() + REACH_MS, byMs)
    for (;;) {
      const leader = this.#leaderOf(topic, partition)
      const answer =
        typeof leader === 'number'
          ? await this.#ask(topic, partition, leader, Math.min(withinMs, byMs - timers.nowMs()), itemOf)
          : null
      if (typeof leader === 'number' && answer !== null && answer.kind !== 'refused') return { leader, answer }
      const refusal = answer?.kind === 'refused' ? answer.refusal : null
      if (refusal !== null && !isTransient(refusal)) return refusal
      if (timers.nowMs() >= reachByMs || !this.#context.locator.isAsWide(topic))
        return this.#context.locator.notLed(topic.id, topic.name, partition)
      await new Promise<void>((resolve) => void timers.at(timers.nowMs() + AGAIN_MS, { expire: resolve }))
    }
  }

  #leaderOf({ id, name }: TopicImage, partition: number): number | ProduceRefusal {
    const { peers, locator } = this.#context
    const location = locator.locate(id, name, partition)
    if (location.kind === 'led' && peers.isUp(location.nodeId)) return location.nodeId
    return locator.notLed(id, name, partition)
  }

  /**
   * Sends one request. Resolves to null on timeout or a leader change, and then releases any lock that is granted late.
   */
  async #ask(
    topic: TopicImage,
    partition: number,
    leader: number,
    withinMs: number,
    itemOf: (id: number) => AskItem,
  ): Promise<AnswerItem | null> {
    const { peers, locator } = this.#context
    let askedAs = -1
    let giveUp!: (answer: null) => void
    const hasMoved = new Promise<null>((resolve) => (giveUp = resolve))
    const mover = {
      topicId: topic.id,
      topicChanged: () => {
        const location = locator.locate(topic.id, topic.name, partition)
        if (location.kind !== 'led' || location.nodeId !== leader) giveUp(null)
      },
    }
    locator.attend(mover)
    const answer = await Promise.race([hasMoved, peers.answer(leader, withinMs, (id) => itemOf((askedAs = id)))])
    locator.leave(mover)
    if (answer === null) peers.send(leader, { kind: 'free-key', id: askedAs })
    return answer
  }
}

function isTransient({ kind }: ProduceRefusal): boolean {
  return kind === 'not-leader' || kind === 'loading' || kind === 'closing'
}

function partOf({ partition, firstAppendedMs, partitionCount, nextOrdinal, ranges }: HeldKeyPart): HeldPart {
  const held = { partitionCount, nextOrdinal, ranges: ranges.map((one) => ({ ...one, digest: BigInt(one.digest) })) }
  return { partition, firstAppendedMs, held }
}
