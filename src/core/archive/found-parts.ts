// What a listing of an archive has found of one partition. Beside the parts that were committed there may be uploads that were given up,
// and parts that were to be removed: all of them hold committed records, as nothing else is ever uploaded.

import { type ArchivedName, readObjectName } from './machine/names.ts'
import type { ArchivedPart } from './machine/records.ts'

export interface FoundPart {
  readonly of: ArchivedName
  readonly object: string
  /** Null if the object is corrupt or cannot be read. */
  readonly part: ArchivedPart | null
  /** The storage's error, if the object cannot be read. */
  readonly readError?: string
}

interface Link {
  readonly part: ArchivedPart
  readonly before: Link | null
  readonly startOffset: number
}

/** The parts that follow each other without a gap up to the highest offset, from as far back as there are any. */
export function chainOf(found: readonly FoundPart[]): ArchivedPart[] {
  const parts = found.flatMap(({ part }) => (part === null ? [] : [part]))
  parts.sort((a, b) => a.baseOffset - b.baseOffset)
  /** By the offset where they end: the ones that go back furthest. */
  const ends = new Map<number, Link>()
  let last: Link | null = null
  for (const part of parts) {
    const before = ends.get(part.baseOffset) ?? null
    const link = { part, before, startOffset: before?.startOffset ?? part.baseOffset }
    const known = ends.get(part.nextOffset)
    if (known === undefined || link.startOffset < known.startOffset) ends.set(part.nextOffset, link)
  }
  for (const link of ends.values()) if (last === null || link.part.nextOffset > last.part.nextOffset) last = link
  const chain: ArchivedPart[] = []
  for (let link: Link | null = last; link !== null; link = link.before) chain.push(link.part)
  return chain.reverse()
}

/**
 * What was found beside the chain. `spare` holds nothing that the chain does not have, and may go. `cutOff` lies before or behind it: what
 * was between them is damaged or missing, so nobody can read it, and it may be all that is left of its records.
 */
export function besideChain(
  found: readonly FoundPart[],
  chain: readonly ArchivedPart[],
): { readonly spare: readonly string[]; readonly cutOff: readonly string[] } {
  const attempts = new Set(chain.map(({ attempt }) => attempt))
  const start = chain[0]?.baseOffset ?? 0
  const end = chain.at(-1)?.nextOffset ?? 0
  const spare: string[] = []
  const cutOff: string[] = []
  for (const { object } of found) {
    const { baseOffset, attempt } = readObjectName(object)!
    if (attempts.has(attempt)) continue
    const isCovered = baseOffset >= start && baseOffset < end
    ;(isCovered ? spare : cutOff).push(object)
  }
  return { spare, cutOff }
}
