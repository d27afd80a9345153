// What an archive holds, by name:
//
//   owner                                                   the id of the cluster that writes here; others refuse to
//   cluster, groups/<n>, seen                               what another cluster needs to know to go on after this one (backup.ts)
//   topics/<topic id>/<partition>/<20-digit base offset>.<attempt>   batches of one partition (archived-object.ts)
//
// An attempt is the leader epoch of who uploaded the object and some random letters, so that no two uploads share a name.

import { isTopicId, type TopicId } from '../../base/index.ts'

export const OWNER_OBJECT = 'owner'
/** Before the names of objects that hold records. */
export const RECORDS_PREFIX = 'topics/'

/** A partition whose records are archived. */
export interface ArchivedName {
  readonly topicId: TopicId
  readonly partition: number
}

const OFFSET_DIGITS = 20
const OBJECT = /^topics\/([a-z2-7]{20})\/(\d{1,5})\/(\d{20})\.(\d{1,15}-[a-z2-7]{8})$/
const ATTEMPT = /^\d{1,15}-[a-z2-7]{8}$/

/** What a partition is known by in one text, also to the hash that finds its coordinator. */
export function archivedKey({ topicId, partition }: ArchivedName): string {
  return `${topicId}/${partition}`
}

export function objectName(name: ArchivedName, baseOffset: number, attempt: string): string {
  return `${RECORDS_PREFIX}${archivedKey(name)}/${String(baseOffset).padStart(OFFSET_DIGITS, '0')}.${attempt}`
}

export function isAttempt(text: unknown): boolean {
  return typeof text === 'string' && ATTEMPT.test(text)
}

export function isObjectName(text: unknown): boolean {
  return typeof text === 'string' && readObjectName(text) !== null
}

/** Null: it is no object of records. */
export function readObjectName(name: string): (ArchivedName & { baseOffset: number; attempt: string }) | null {
  const [, topicId = '', partition, baseOffset, attempt = ''] = OBJECT.exec(name) ?? []
  return isTopicId(topicId) ? { topicId, partition: Number(partition), baseOffset: Number(baseOffset), attempt } : null
}
