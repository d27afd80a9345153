// Classifies the objects found by listing the archive of one partition. The listing contains committed parts, and may
// also contain abandoned uploads and parts that await deletion. Every object contains committed records, because only
// committed records are uploaded.

import { type ArchivedPartitionId, parseArchivedObjectName } from './machine/names.ts'
import type { ArchivedObjectMetadata } from './machine/records.ts'

export interface ListedArchiveObject {
  readonly of: ArchivedPartitionId
  readonly object: string
  /** Null if the object is corrupt or cannot be read. */
  readonly part: ArchivedObjectMetadata | null
  /** The storage's error, if the object cannot be read. */
  readonly readError?: string
}

interface Link {
  readonly part: ArchivedObjectMetadata
  readonly before: Link | null
  readonly startOffset: number
}

/** Returns the longest contiguous sequence of parts that ends at the highest offset. */
export function findContiguousArchivedObjects(found: readonly ListedArchiveObject[]): ArchivedObjectMetadata[] {
  const parts = found.flatMap(({ part }) => (part === null ? [] : [part]))
  parts.sort((a, b) => a.baseOffset - b.baseOffset)
  /** Maps each end offset to the longest sequence of contiguous parts that ends at that offset. */
  const ends = new Map<number, Link>()
  let last: Link | null = null
  for (const part of parts) {
    const before = ends.get(part.baseOffset) ?? null
    const link = { part, before, startOffset: before?.startOffset ?? part.baseOffset }
    const known = ends.get(part.nextOffset)
    if (known === undefined || link.startOffset < known.startOffset) ends.set(part.nextOffset, link)
  }
  for (const link of ends.values()) if (last === null || link.part.nextOffset > last.part.nextOffset) last = link
  const chain: ArchivedObjectMetadata[] = []
  for (let link: Link | null = last; link !== null; link = link.before) chain.push(link.part)
  return chain.reverse()
}

/**
 * Classifies the listed objects that are not in `chain`, the contiguous parts that form the archive:
 * - `spare` objects duplicate records of the chain and can be deleted.
 * - `cutOff` objects are separated from the chain by a corrupt or missing object. Readers cannot reach them, but they
 *   may hold the only remaining copy of their records.
 */
export function classifyNonContiguousObjects(
  found: readonly ListedArchiveObject[],
  chain: readonly ArchivedObjectMetadata[],
): { readonly spare: readonly string[]; readonly cutOff: readonly string[] } {
  const attempts = new Set(chain.map(({ attempt }) => attempt))
  const start = chain[0]?.baseOffset ?? 0
  const end = chain.at(-1)?.nextOffset ?? 0
  const spare: string[] = []
  const cutOff: string[] = []
  for (const { object } of found) {
    const { baseOffset, attempt } = parseArchivedObjectName(object)!
    if (attempts.has(attempt)) continue
    const isCovered = baseOffset >= start && baseOffset < end
    ;(isCovered ? spare : cutOff).push(object)
  }
  return { spare, cutOff }
}
