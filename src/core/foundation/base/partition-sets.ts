// A resize seals all partitions of a topic and creates a new set of them. Readers keep each key in order by finishing
// one set before they start the next. Each set is a range of partition numbers, and the first set has the number 0.

/** The part of a topic's metadata that describes its sets. See `TopicImage`. */
export interface TopicLayout {
  readonly name: string
  readonly partitions: readonly { readonly partition: number }[]
  readonly nextPartition: number
  readonly resizes?: readonly { readonly firstPartition: number }[]
  readonly finalOffsets?: Readonly<Record<number, number>>
  readonly removalTimes?: Readonly<Record<number, number>>
}

export function partitionSetOf({ resizes }: TopicLayout, partition: number): number {
  return resizes === undefined ? 0 : resizes.findLastIndex(({ firstPartition }) => firstPartition <= partition) + 1
}

/** Returns the lowest number in the partition's set. All lower numbers belong to earlier sets. */
export function setStartOf(topic: TopicLayout | null, partition: number): number {
  return topic?.resizes?.findLast(({ firstPartition }) => firstPartition <= partition)?.firstPartition ?? 0
}

/** Whether a resize has replaced the partition. */
export function isSealed({ resizes }: TopicLayout, partition: number): boolean {
  return resizes !== undefined && partition < resizes.at(-1)!.firstPartition
}

/** Returns the offset after the last record of a retiring or removed partition, or null if it is not known. */
export function finalOffsetOf(topic: TopicLayout | null, partition: number): number | null {
  return topic?.finalOffsets?.[partition] ?? null
}

/** Whether a reader at `offset` has passed every record that the partition will ever have. */
export function hasFinished(topic: TopicLayout, partition: number, offset: number): boolean {
  return offset >= (finalOffsetOf(topic, partition) ?? Infinity)
}

/** Returns the set that a reader must read next, given its offset in each partition. */
export function oldestUnfinishedSet(topic: TopicLayout, offsetIn: (partition: number) => number): number {
  const unfinished = topic.partitions.find(({ partition }) => !hasFinished(topic, partition, offsetIn(partition)))
  return partitionSetOf(topic, unfinished?.partition ?? topic.nextPartition)
}

export function isPartitionRemoved(topic: TopicLayout, partition: number): boolean {
  return partition < topic.nextPartition && !topic.partitions.some((one) => one.partition === partition)
}

/** The offsets from `from` up to `to` that a reader had not read when their partition was removed. */
export interface MissedRange {
  readonly partition: number
  readonly from: number
  readonly to: number
}

/**
 * Returns what a reader has missed in removed partitions. `offsets` maps partitions to its positions. A partition
 * without a position counts if it was removed after `readsSinceMs`, or if all positions are in earlier sets. Otherwise
 * the reader may have started after the removal, or have been told already. For `listsNewest`, see `findUnseenRanges`.
 */
export function findMissedRanges(
  topic: TopicLayout,
  offsets: ReadonlyMap<number, number>,
  readsSinceMs = Infinity,
  listsNewest = false,
): MissedRange[] {
  const missed: MissedRange[] = []
  const check = (partition: number, from: number): void => {
    const to = finalOffsetOf(topic, partition) ?? 0
    if (from < to && isPartitionRemoved(topic, partition)) missed.push({ partition, from, to })
  }
  let highest = -1
  for (const [partition, offset] of offsets) {
    check(partition, offset)
    highest = Math.max(highest, partition)
  }
  const unseen = highest < 0 ? undefined : topic.resizes?.at(partitionSetOf(topic, highest))
  const firstUnseen = listsNewest && highest >= 0 ? highest + 1 : (unseen?.firstPartition ?? Infinity)
  for (const [key, removedAt] of Object.entries(topic.removalTimes ?? {})) {
    const partition = Number(key)
    if (removedAt > readsSinceMs && partition < firstUnseen && !offsets.has(partition)) check(partition, 0)
  }
  return [...missed, ...findUnseenRanges(topic, firstUnseen - 1)]
}

/**
 * Returns the records of the removed partitions after `newest`. A cursor lists the newest partition that had records when
 * it was issued, even a removed one, so its reader has missed these.
 */
export function findUnseenRanges(topic: TopicLayout, newest: number): MissedRange[] {
  const missed: MissedRange[] = []
  for (let partition = newest + 1; partition < topic.nextPartition; partition++) {
    const to = finalOffsetOf(topic, partition) ?? 0
    if (to > 0 && isPartitionRemoved(topic, partition)) missed.push({ partition, from: 0, to })
  }
  return missed
}
