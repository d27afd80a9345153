// Recognizes a tool that resets offsets as a member of the group, as the admin client of KafkaJS does. On one connection,
// it checks that the group is empty, joins, commits each partition at most once, and leaves.

import type { TopicId } from '../../../../core/foundation/base/index.ts'

/** A member that stays for longer is a consumer. */
const RESET_MS_MAX = 30_000
const GROUPS_MAX = 256

interface Reset {
  readonly deadlineMs: number
  readonly partitions: Set<string>
  readonly moved: object[]
}

/** The resets that one connection may be making. */
export class MemberResets {
  readonly #byGroup = new Map<string, Reset>()

  noteEmpty(group: string, nowMs: number): void {
    this.#byGroup.set(group, { deadlineMs: nowMs + RESET_MS_MAX, partitions: new Set(), moved: [] })
    if (this.#byGroup.size > GROUPS_MAX) this.#byGroup.delete(this.#byGroup.keys().next().value!)
  }

  has(group: string): boolean {
    return this.#byGroup.has(group)
  }

  noteCommit(
    group: string,
    offsets: readonly { topicId: TopicId; partition: number }[],
    moved: readonly object[],
  ): void {
    const reset = this.#byGroup.get(group)
    if (reset === undefined) return
    const count = reset.partitions.size + offsets.length
    for (const { topicId, partition } of offsets) reset.partitions.add(`${topicId}/${partition}`)
    if (reset.partitions.size < count) this.#byGroup.delete(group)
    else reset.moved.push(...moved)
  }

  /** Call it when the member leaves. Returns the offsets that it has reset. */
  finish(group: string, nowMs: number): readonly object[] {
    const reset = this.#byGroup.get(group)
    this.#byGroup.delete(group)
    return reset !== undefined && nowMs < reset.deadlineMs ? reset.moved : []
  }
}
