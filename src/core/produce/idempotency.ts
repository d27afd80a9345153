// What a topic already holds of one Idempotency-Key, over all its partitions: the basis for answering a repeat with the
// first result, for completing an attempt that broke off, and for refusing another body under the same key.

import { readU32, type TopicId } from '../base/index.ts'
import type { HeldKey } from '../partition/index.ts'
import type { PartitionResult, ProduceRefusal, HeldPart } from '../contracts/index.ts'
import type { Replica } from '../replicas/index.ts'

/**
 * What these replicas hold of a key, once all of it is committed: a repeat is answered with nothing that may yet be lost. Where it cannot
 * be committed now, as too few replicas are in sync or the lead has ended, the repeat is refused and its outcome unknown. Nothing is
 * appended under the key meanwhile.
 */
export async function heldBy(replicas: readonly Replica[], keyHash: Uint8Array): Promise<HeldPart[] | ProduceRefusal> {
  for (;;) {
    if (replicas.some(({ isLoading }) => isLoading)) return { kind: 'loading' }
    const parts: HeldPart[] = []
    const commits: Promise<ProduceRefusal | null>[] = []
    for (const replica of replicas) {
      const held = replica.keyHeld(keyHash)
      if (held === null) continue
      const firstAppendedMs = replica.wallMsOf(held.ranges[0].appendedAt)
      parts.push({ partition: replica.partition, held, firstAppendedMs })
      const commit = replica.whenCommitted(held.ranges.at(-1)!.lastOffset)
      if (commit === 'committed') continue
      // What a full disk took back is not held any more, which the next look finds.
      commits.push(
        commit.then((fate) => (fate === 'committed' || fate === 'disk-full' ? null : replica.refusalOf(fate))),
      )
    }
    if (commits.length === 0) return parts
    const refusal = (await Promise.all(commits)).find((one) => one !== null)
    if (refusal !== undefined) return refusal
  }
}

export class HeldRequest {
  readonly isHeld: boolean
  /** Partitions the topic had given when the key was first seen: a repeat routes by them, however it has changed since. */
  readonly partitionCount: number
  readonly firstAppendedAt: number
  /** Where keyless records start, a function of the key alone. */
  readonly spread: number
  readonly #byPartition: ReadonlyMap<number, HeldKey>

  /** `partitionCount`: how many the topic has given, where nothing is held. */
  constructor(parts: readonly HeldPart[], partitionCount: number, keyHash: Uint8Array) {
    this.spread = readU32(keyHash, 0)
    this.#byPartition = new Map(parts.map(({ partition, held }) => [partition, held]))
    this.partitionCount = parts.at(-1)?.held.partitionCount ?? partitionCount
    this.firstAppendedAt = Math.min(...parts.map(({ firstAppendedMs }) => firstAppendedMs))
    this.isHeld = parts.length > 0
  }

  holds(partition: number, ordinal: number): boolean {
    const held = this.#byPartition.get(partition)
    return held !== undefined && ordinal < held.nextOrdinal
  }

  /** The digest after this ordinal, where a stored batch ends with it; else null. */
  digestAt(partition: number, ordinal: number): bigint | null {
    const held = this.#byPartition.get(partition)
    if (held === undefined) return null
    for (const range of held.ranges) if (range.firstOrdinal + range.count === ordinal + 1) return range.digest
    return null
  }

  /** `reached`: how many records the repeat has brought to each partition. */
  isCoveredBy(reached: ReadonlyMap<number, number>): boolean {
    for (const [partition, held] of this.#byPartition)
      if ((reached.get(partition) ?? 0) < held.nextOrdinal) return false
    return true
  }

  resultOf(partition: number): PartitionResult | null {
    const held = this.#byPartition.get(partition)
    return held === undefined ? null : resultOf(partition, held)
  }

  results(): PartitionResult[] {
    return [...this.#byPartition].map(([partition, held]) => resultOf(partition, held))
  }
}

function resultOf(partition: number, held: HeldKey): PartitionResult {
  const first = held.ranges[0]
  const last = held.ranges.at(-1)!
  let count = 0
  for (const range of held.ranges) count += range.count
  return { partition, baseOffset: first.baseOffset, lastOffset: last.lastOffset, count, appendedAt: last.appendedAt }
}

/** Keyed requests under way: a repeat waits here until the first is over, of several leaders at that of the lowest partition. */
export class KeysUnderWay {
  readonly #ends = new Map<string, Promise<void>>()

  /** Resolves when no other request has the key; what it gives ends the hold. */
  async enter(topicId: TopicId, keyHash: Uint8Array): Promise<() => void> {
    const key = `${topicId}/${String.fromCharCode(...keyHash)}`
    for (let other = this.#ends.get(key); other !== undefined; other = this.#ends.get(key)) await other
    let end!: () => void
    this.#ends.set(key, new Promise<void>((resolve) => (end = resolve)))
    return () => {
      this.#ends.delete(key)
      end()
    }
  }
}
