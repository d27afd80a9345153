// Converts a cursor into offset commits, one for each partition in the cursor.

import type { ClusterImage } from '../../../../core/cluster/metadata/index.ts'
import type { OffsetCommit } from '../../../../core/services/groups/index.ts'
import { readCursor, Problem } from '../../../wire/index.ts'

export function parseCursorCommits(cursor: string, parameter: string): OffsetCommit[] | Problem {
  const entries = readCursor(cursor, parameter)
  if (entries instanceof Problem) return entries
  const commits: OffsetCommit[] = []
  for (const { topicId, partition, offset, epoch, read = null } of entries) {
    if (topicId === null) {
      return new Problem(
        'malformed',
        `The cursor in ${parameter} does not identify a topic. Use a cursor returned by a fetch or poll.`,
        {
          parameter,
        },
      )
    }
    const from = read === null ? null : offset - read
    commits.push({ topicId, partition, nextOffset: offset, leaderEpoch: epoch, metadata: null, from })
  }
  return commits
}

/** Drops the commits for topics and partitions that were deleted after the cursor was issued. */
export function withoutDeletedPartitions(commits: readonly OffsetCommit[], image: ClusterImage): OffsetCommit[] {
  return commits.filter(({ topicId, partition }) => {
    const topic = image.topicById(topicId)
    if (topic === null) return !image.isDeleted(topicId)
    return partition >= topic.nextPartition || topic.partitions.some((known) => known.partition === partition)
  })
}
