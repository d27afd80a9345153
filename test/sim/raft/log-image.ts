// An in-memory model of a replica's stored log: a snapshot and the entries that follow or overlap it. Each entry is
// stored atomically. A simulated disk has two images, one of the written state and one of the durable state. `chain` is
// a hash over an entry and all its predecessors, so one number shows whether two logs are equal up to an index.

import { assert } from '../../../src/core/foundation/base/index.ts'
import {
  type RaftEntry,
  entryBytes,
  lastIndexOf,
  type RaftMembership,
  type RaftSnapshotMetadata,
  type RaftWrite,
} from '../../../src/core/cluster/raft/index.ts'

export interface SimRaftSnapshot {
  readonly head: RaftSnapshotMetadata
  readonly chain: number
}

interface Slot {
  readonly entry: RaftEntry
  readonly chain: number
}

export class SimRaftLog {
  snapshot: SimRaftSnapshot | null = null
  firstIndex = 1
  /** One slot per index. An entry that spans several indexes uses the same slot object for all of them. */
  #slots: Slot[] = []

  get lastIndex(): number {
    return this.firstIndex + this.#slots.length - 1
  }

  get lastTerm(): number {
    return this.term(this.lastIndex) ?? 0
  }

  term(index: number): number | null {
    if (this.snapshot?.head.index === index) return this.snapshot.head.term
    return this.#slot(index)?.entry.term ?? null
  }

  /** Returns the chain hash up to the entry that contains `index`, or null if this log does not have it. */
  chain(index: number): number | null {
    if (index === 0) return 0
    if (this.snapshot?.head.index === index) return this.snapshot.chain
    return this.#slot(index)?.chain ?? null
  }

  startOf(index: number): number {
    return this.#slot(index)!.entry.index
  }

  entries(from: number, upTo: number, bytesMax: number): RaftEntry[] {
    const found: RaftEntry[] = []
    let bytes = 0
    for (let index = from; index <= upTo;) {
      const { entry } = this.#slot(index)!
      assert(entry.index === index, 'a read must start at the first index of an entry')
      bytes += entryBytes(entry)
      if (lastIndexOf(entry) > upTo || (found.length > 0 && bytes > bytesMax)) break
      found.push(entry)
      index = lastIndexOf(entry) + 1
    }
    return found
  }

  /** Returns the voter sets in the entries after the snapshot. */
  memberships(): RaftMembership[] {
    const sets: RaftMembership[] = []
    for (const { entry } of this.#slots) {
      if (entry.body.kind === 'voters' && entry.index > (this.snapshot?.head.index ?? 0))
        sets.push({ index: entry.index, voters: entry.body.voters })
    }
    return sets
  }

  append(entries: readonly RaftEntry[]): void {
    const from = entries[0].index
    assert(from <= this.lastIndex + 1 && from >= this.firstIndex, 'a gap in the log')
    this.#slots.length = from - this.firstIndex
    for (const entry of entries) {
      const slot = { entry, chain: extendChainHash(this.chain(entry.index - 1) ?? 0, entry) }
      for (let i = 0; i < entry.count; i++) this.#slots.push(slot)
    }
  }

  install(snapshot: SimRaftSnapshot): void {
    this.snapshot = snapshot
    this.firstIndex = snapshot.head.index + 1
    this.#slots = []
  }

  /** Stores a locally created snapshot and discards the entries before `firstIndex`. */
  compact(snapshot: SimRaftSnapshot, firstIndex: number): void {
    this.snapshot = snapshot
    if (firstIndex <= this.firstIndex) return
    this.#slots.splice(0, firstIndex - this.firstIndex)
    this.firstIndex = firstIndex
  }

  /** Discards the entry that contains `index` and all later entries. */
  lose(index: number): void {
    const slot = this.#slot(index)
    if (slot !== undefined) this.#slots.length = slot.entry.index - this.firstIndex
  }

  apply(write: RaftWrite, payload: (head: RaftSnapshotMetadata) => SimRaftSnapshot): void {
    if (write.kind === 'append') this.append(write.entries)
    else this.install(payload(write.head))
  }

  copy(): SimRaftLog {
    const copy = new SimRaftLog()
    copy.snapshot = this.snapshot
    copy.firstIndex = this.firstIndex
    copy.#slots = this.#slots.slice()
    return copy
  }

  #slot(index: number): Slot | undefined {
    return this.#slots[index - this.firstIndex]
  }
}

export function extendChainHash(before: number, entry: RaftEntry): number {
  let hash = mixHash(mixHash(before, entry.index), entry.term)
  hash = mixHash(hash, entry.count)
  const { body } = entry
  switch (body.kind) {
    case 'noop':
      return mixHash(hash, 1)
    case 'voters':
      for (const voter of body.voters) for (let i = 0; i < voter.length; i++) hash = mixHash(hash, voter.charCodeAt(i))
      return mixHash(hash, 2)
    case 'records':
      for (const byte of body.bytes) hash = mixHash(hash, byte)
      return mixHash(hash, 3)
  }
}

function mixHash(hash: number, value: number): number {
  hash = Math.imul(hash ^ value, 0x9e3779b1)
  return (hash ^ (hash >>> 15)) >>> 0
}
