// The names of the objects in an archive:
//
//   owner                       the id of the only cluster that may write to the archive
//   cluster, groups/<n>, seen   the metadata needed to restore the cluster (backup.ts)
//   topics/<topic id>/<partition>/<20-digit base offset>.<attempt>
//                               batches of one partition (archived-object.ts)
//
// An attempt consists of the uploader's leader epoch and random letters, so that no two uploads share a name.

import { isTopicId, type TopicId } from '../../../foundation/base/index.ts'

export const ARCHIVE_OWNER_OBJECT_NAME = 'owner'
/** Name prefix of the objects that contain records. */
export const RECORD_OBJECT_PREFIX = 'topics/'

/** Identifies a partition in the archive. */
export interface ArchivedPartitionId {
  readonly topicId: TopicId
  readonly partition: number
}

const OFFSET_DIGITS = 20
const OBJECT_NAME_PATTERN = /^topics\/([a-z2-7]{20})\/(\d{1,5})\/(\d{20})\.(\d{1,15}-[a-z2-7]{8})$/
const ATTEMPT_PATTERN = /^\d{1,15}-[a-z2-7]{8}$/

/** Returns the partition's string key, which is also hashed to select its archive coordinator. */
export function archivedPartitionKey({ topicId, partition }: ArchivedPartitionId): string {
  return `${topicId}/${partition}`
}

export function formatArchivedObjectName(name: ArchivedPartitionId, baseOffset: number, attempt: string): string {
  return `${RECORD_OBJECT_PREFIX}${archivedPartitionKey(name)}/${String(baseOffset).padStart(OFFSET_DIGITS, '0')}.${attempt}`
}

export function isUploadAttemptId(text: unknown): text is string {
  return typeof text === 'string' && ATTEMPT_PATTERN.test(text)
}

export function isArchivedObjectName(text: unknown): text is string {
  return typeof text === 'string' && parseArchivedObjectName(text) !== null
}

/** Parses the name of an object that contains records. Returns null for any other name. */
export function parseArchivedObjectName(
  name: string,
): (ArchivedPartitionId & { baseOffset: number; attempt: string }) | null {
  const [, topicId = '', partition, baseOffset, attempt = ''] = OBJECT_NAME_PATTERN.exec(name) ?? []
  return isTopicId(topicId) ? { topicId, partition: Number(partition), baseOffset: Number(baseOffset), attempt } : null
}
