// Raft's view of the log: the durable entries in storage, followed by an in-memory tail that is not known to be
// durable.
//
//   snapshot │ storage … durable │ tail: submitted for writing … submitted │ not yet submitted
//
// A truncation removes entries from the tail or hides durable ones. If an entry is truncated while it is being written,
// the completion of that write does not mark it as durable. This holds even if the same entry is appended again later,
// because another write may have overwritten it on disk in between.

import { assert } from '../../foundation/base/index.ts'
import type { RaftStorage, RaftSnapshotMetadata } from './driver/storage.ts'
import { MembershipHistory } from './membership.ts'
import type { RaftWrite } from './ready.ts'
import { type RaftEntry, entryBytes, lastIndexOf } from './log/entry.ts'

interface InFlightWrite {
  readonly seq: number
  /** The last index that this write makes durable. A later truncation lowers it. */
  last: number
  readonly install: RaftSnapshotMetadata | null
}

export class RaftLog {
  readonly members: MembershipHistory
  readonly #storage: RaftStorage
  #durable: number
  #tail: RaftEntry[] = []
  #submitted: number
  #installing: RaftSnapshotMetadata | null = null
  #isInstallSubmitted = false
  #restorable: RaftSnapshotMetadata | null = null
  #inFlightWrites: InFlightWrite[] = []
  #seq = 0
  #commit: number
  #applied: number
  /** The last index that has been passed to the driver to be applied. */
  #applying: number

  constructor(storage: RaftStorage) {
    this.#storage = storage
    const snapshot = storage.snapshot()
    this.#durable = this.#submitted = storage.lastIndex()
    this.#commit = this.#applied = this.#applying = snapshot?.index ?? 0
    assert(this.#durable >= this.#commit, 'the log ends before its snapshot')
    this.members = new MembershipHistory({ index: this.#commit, voters: snapshot?.voters ?? [] })
    for (const { index, voters } of storage.memberships()) this.members.append(index, voters)
  }

  get commit(): number {
    return this.#commit
  }

  get applied(): number {
    return this.#applied
  }

  /** The last index that would survive a power loss. It is 0 while an installed snapshot has not been stored yet. */
  get durable(): number {
    return this.#installing === null ? this.#durable : 0
  }

  get installing(): boolean {
    return this.#installing !== null
  }

  get firstIndex(): number {
    return this.#installing === null ? this.#storage.firstIndex() : this.#installing.index + 1
  }

  get lastIndex(): number {
    if (this.#tail.length > 0) return lastIndexOf(this.#tail[this.#tail.length - 1])
    return this.#installing?.index ?? this.#durable
  }

  get lastTerm(): number {
    const term = this.term(this.lastIndex)
    assert(term !== null, 'the last term is unknown')
    return term
  }

  /** The newest snapshot to send to a follower. */
  get snapshot(): RaftSnapshotMetadata | null {
    return this.#installing === null ? this.#storage.snapshot() : null
  }

  /**
   * Returns the term at `index`. Returns null if the index is not in the log and is not the last index of the snapshot.
   */
  term(index: number): number | null {
    if (index === 0) return 0
    if (index > this.lastIndex) return null
    if (this.#inTail(index)) return this.#tail[this.#findInTail(index)].term
    if (this.#installing !== null) return index === this.#installing.index ? this.#installing.term : null
    return this.#storage.term(index)
  }

  matches(index: number, term: number): boolean {
    return this.term(index) === term
  }

  /** Whether a log that ends at the given entry is at least as up to date as this one (the election restriction). */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.lastIndex)
  }

  /**
   * Returns the highest index that is at most `index` and has a term of at most `term`. The search relies on terms
   * never decreasing. If the result would lie before the start of the log, returns an arbitrary index below the start.
   */
  findConflictByTerm(index: number, term: number): number {
    let low = this.firstIndex - 1
    if ((this.term(low) ?? 0) > term) low--
    let high = Math.min(index, this.lastIndex)
    while (low < high) {
      const middle = Math.ceil((low + high) / 2)
      if ((this.term(middle) ?? 0) <= term) low = middle
      else high = middle - 1
    }
    return Math.min(low, index)
  }

  /** Returns the first index of the entry that contains `index`, or `index` itself if it is outside the log. */
  startOf(index: number): number {
    if (index > this.lastIndex || index < this.firstIndex) return index
    return this.#inTail(index) ? this.#tail[this.#findInTail(index)].index : this.#storage.startOf(index)
  }

  /** Returns complete entries from `from` through `upTo`, or null if storage cannot provide them synchronously. */
  entries(from: number, upTo: number, bytesMax: number): readonly RaftEntry[] | null {
    if (from > upTo) return []
    const found: RaftEntry[] = []
    let bytes = 0
    if (!this.#inTail(from)) {
      const stored = this.#storage.entries(from, Math.min(upTo, this.#durable), bytesMax)
      if (stored === null) return null
      for (const entry of stored) bytes += entryBytes(entry)
      found.push(...stored)
      from = lastIndexOf(found[found.length - 1]) + 1
      if (from <= this.#durable || from > upTo) return found
    }
    if (this.#tail.length === 0) return found
    for (let at = this.#findInTail(from); at < this.#tail.length; at++) {
      const entry = this.#tail[at]
      bytes += entryBytes(entry)
      if (lastIndexOf(entry) > upTo || (found.length > 0 && bytes > bytesMax)) break
      found.push(entry)
    }
    return found
  }

  /** Appends entries. Voter changes among them take effect immediately. */
  append(entries: readonly RaftEntry[]): void {
    for (const entry of entries) {
      assert(entry.index === this.lastIndex + 1, 'entries are appended without gaps')
      assert(entry.term >= this.lastTerm, 'terms never fall along a log')
      this.#tail.push(entry)
      if (entry.body.kind === 'voters') this.members.append(entry.index, entry.body.voters)
    }
  }

  /**
   * Merges a leader's entries: keeps the matching ones, truncates at the first conflict and appends the rest. Returns
   * the last index known to match the leader, or null if `prevIndex` does not match.
   */
  reconcile(prevIndex: number, prevTerm: number, entries: readonly RaftEntry[]): number | null {
    if (!this.matches(prevIndex, prevTerm)) return null
    for (let i = 0; i < entries.length; i++) {
      const entry = entries[i]
      if (this.matches(entry.index, entry.term)) continue
      if (entry.index <= this.lastIndex) this.#truncate(entry.index)
      this.append(entries.slice(i))
      break
    }
    return entries.length === 0 ? prevIndex : lastIndexOf(entries[entries.length - 1])
  }

  /** Discards the entire log in favour of a snapshot. */
  restore(head: RaftSnapshotMetadata): void {
    this.#tail = []
    this.#installing = head
    this.#isInstallSubmitted = false
    this.#submitted = this.#commit = head.index
    this.members.reset({ index: head.index, voters: head.voters })
  }

  commitTo(index: number): void {
    assert(index <= this.lastIndex, 'a commit beyond the end of the log')
    this.#commit = Math.max(this.#commit, index)
  }

  takeWrites(): RaftWrite[] {
    const writes: RaftWrite[] = []
    if (this.#installing !== null && !this.#isInstallSubmitted) {
      const head = this.#installing
      this.#isInstallSubmitted = true
      this.#inFlightWrites.push({ seq: ++this.#seq, last: head.index, install: head })
      writes.push({ kind: 'install', seq: this.#seq, head })
    }
    if (this.lastIndex > this.#submitted) {
      const entries = this.#tail.slice(this.#findInTail(this.#submitted + 1))
      this.#submitted = this.lastIndex
      this.#inFlightWrites.push({ seq: ++this.#seq, last: this.#submitted, install: null })
      writes.push({ kind: 'append', seq: this.#seq, entries })
    }
    return writes
  }

  stored(seq: number): void {
    assert(seq <= this.#seq, 'a write that was never handed out')
    while (this.#inFlightWrites.length > 0 && this.#inFlightWrites[0].seq <= seq) {
      const write = this.#inFlightWrites.shift()!
      if (write.install !== null) {
        if (write.install !== this.#installing) continue
        this.#restorable = write.install
        this.#installing = null
        this.#durable = write.last
      } else if (this.#installing === null) {
        // This branch is skipped while a snapshot installation is pending, because the snapshot replaces all earlier
        // writes.
        this.#durable = Math.max(this.#durable, write.last)
      }
    }
    const first = this.#tail.findIndex((entry) => lastIndexOf(entry) > this.#durable)
    if (this.#installing === null) this.#tail.splice(0, first === -1 ? this.#tail.length : first)
  }

  takeRestore(): RaftSnapshotMetadata | null {
    if (this.#restorable === null || this.#applying > this.#applied) return null
    const head = this.#restorable
    this.#restorable = null
    this.#applying = head.index
    return head
  }

  /**
   * Returns the next entries to apply. They end at `limit` or at the last durable index, whichever is lower. Returns no
   * entries until the previous ones have been applied.
   */
  takeCommitted(limit: number, bytesMax: number): readonly RaftEntry[] {
    if (this.#applying > this.#applied || this.#restorable !== null) return []
    const upTo = Math.min(limit, this.durable)
    const entries = this.entries(this.#applied + 1, upTo, bytesMax) ?? []
    if (entries.length > 0) this.#applying = lastIndexOf(entries[entries.length - 1])
    return entries
  }

  appliedTo(index: number): void {
    assert(index > this.#applied && index <= this.#applying, 'applied what was not handed out')
    this.#applied = index
  }

  #truncate(from: number): void {
    assert(from > this.#commit, 'a committed entry would be cut off')
    this.members.truncate(from)
    if (this.#inTail(from)) this.#tail.length = this.#findInTail(from)
    else this.#tail = []
    this.#durable = Math.min(this.#durable, from - 1)
    this.#submitted = Math.min(this.#submitted, from - 1)
    for (const write of this.#inFlightWrites) write.last = Math.min(write.last, from - 1)
  }

  #inTail(index: number): boolean {
    return this.#tail.length > 0 && index >= this.#tail[0].index
  }

  /** Returns the position in the tail of the entry that contains `index`. */
  #findInTail(index: number): number {
    let low = 0
    let high = this.#tail.length - 1
    while (low < high) {
      const middle = Math.ceil((low + high) / 2)
      if (this.#tail[middle].index <= index) low = middle
      else high = middle - 1
    }
    return low
  }
}
