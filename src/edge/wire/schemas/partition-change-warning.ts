// This text is separate from the topic schemas, so that `naru topic` can use it without loading them.

/** Describes what adding partitions or retiring an active partition does to the keys of a topic. */
export function partitionChangeWarning(change: 'grow' | 'retire', isCompacted: boolean): string {
  const disorder = 'Some keys move to another partition, so their new records may be read before their older ones.'
  if (!isCompacted) return `${disorder} Use naru topic resize to keep each key in order.`
  return change === 'grow'
    ? `${disorder} The topic is compacted, so a moved key keeps its old value in its old partition, even after you delete the key.`
    : `${disorder} The topic is compacted, so removing the partition deletes its live keys, unless you write them again.`
}
