// A replica's folder: the storage that raft asks for (`RaftStore` of core/raft), on a `core/log`, a vote file and snapshot files.
// RaftDriver calls it; RaftJournal opens it.
//
//   <log files>    entries as batches: base offset = index, leader epoch = term; the first index is 1
//   vote           term and vote, two copies        <offset>.snapshot    the two newest
//
// Opening the folder decides whether this replica may take part. All that it has acknowledged must be there, or a majority might forget:
// a log that is damaged below its durable end, a lost vote, and a log that does not continue its snapshot are refused (`StartRefused`),
// with what the operator can do. What lies above the durable end was never acknowledged, and core/log has cut or rewritten it.
//
// Writes happen one after another, because a truncation waits for the disk; an append that needs no truncation goes to the log at once. The
// log reaches back to the older of two snapshots. So a damaged newest one costs nothing, and a follower a little behind gets entries and no
// snapshot.

import { assert } from '../base/index.ts'
import { Log, type LogConfig, type LogListener, type LogContext } from '../log/index.ts'
import type { StoredRecord } from '../machine/index.ts'
import {
  batchOf,
  type Entry,
  EntryIndex,
  entryOf,
  lastIndexOf,
  type Membership,
  type Position,
  type RaftStore,
  type RaftStoreListener,
  type ReplicaId,
  type SnapshotChunk,
  type SnapshotHead,
  type Vote,
} from '../raft/index.ts'
import { baseOffsetOf, batchBytesOf } from '../record/index.ts'
import { RaftSnapshots } from './raft-snapshots.ts'
import { beginLog, FIRST_INDEX, openVote, refused, StartRefused } from './start.ts'
import { VoteFile } from './vote-file.ts'

/** Nothing of this log expires: a snapshot decides what may go. */
const CONFIG: LogConfig = {
  segmentBytes: 16 << 20,
  segmentMs: Number.MAX_SAFE_INTEGER,
  retentionMs: -1,
  retentionBytes: -1,
  cleanup: 'delete',
  deleteRetentionMs: 0,
  flush: 'group',
  // A voter that has lost what it acknowledged may not take part, so it has to notice.
  syncsMark: true,
}

/** What raft asked to be written, in order. `seq` is how raft knows it again in `onStored`. */
type Work =
  | { readonly kind: 'append'; readonly seq: number; readonly entries: readonly Entry[] }
  | { readonly kind: 'install'; readonly seq: number; readonly head: SnapshotHead }

export interface RaftFolderOptions {
  readonly folder: string
  readonly replica: ReplicaId
  /** Whom a fresh folder has as its voters: itself, or nobody when it joins others. */
  readonly forms: readonly ReplicaId[]
  /** The replica has taken part before: its log or a snapshot must be there. */
  readonly isUsed: boolean
}

export class RaftFolder implements RaftStore, LogListener {
  readonly #context: LogContext
  readonly #log: Log
  readonly #voteFile: VoteFile
  readonly #snapshots: RaftSnapshots
  /** Terms and boundaries of all entries, in memory. */
  readonly #index: EntryIndex
  /** Every set of voters that an entry of the log names, in order. */
  #memberships: Membership[] = []
  /** The newest snapshot that the log continues. */
  #snapshot: SnapshotHead | null
  #listener: RaftStoreListener | null = null
  /** The last index that is synced: raft counts nothing above it. */
  #durableLast: number
  #work: Work[] = []
  #working: Promise<void> | null = null
  /** Appended and not synced yet. */
  #underWay: { readonly seq: number; readonly last: number }[] = []
  /** Entries that were not in the page cache when they were asked for. */
  #fetched: readonly Entry[] = []
  #isFetching = false
  #saving: Promise<unknown> = Promise.resolve()
  /** The disk had no room: what was asked for is dropped, until raft has heard of it and calls `settled`. */
  #isRefused = false

  private constructor(context: LogContext, log: Log, voteFile: VoteFile, snapshots: RaftSnapshots) {
    this.#context = context
    this.#log = log
    this.#voteFile = voteFile
    this.#snapshots = snapshots
    this.#snapshot = snapshots.newest
    this.#index = new EntryIndex(log.startOffset)
    this.#durableLast = log.endOffset - 1
  }

  /** Rejects with `StartRefused`. */
  static async open(options: RaftFolderOptions, context: LogContext): Promise<RaftFolder> {
    const { folder, replica, forms, isUsed } = options
    const relay = new ListenerRelay()
    const log = await Log.open(folder, CONFIG, context, relay)
    if (log.damage !== null) {
      const { path, offset, detail } = log.damage
      throw refused(`the metadata log is damaged: ${path} cannot be read at offset ${offset} (${detail})`)
    }
    const snapshots = RaftSnapshots.open(folder, context)
    const voteFile = new VoteFile(folder, replica, context)
    const isEmpty = log.startOffset === log.endOffset && log.endOffset <= FIRST_INDEX
    const isFresh = isEmpty && snapshots.newest === null
    if (isFresh && isUsed) throw refused(`this data directory has been used, but its metadata in ${folder} is gone`)
    await openVote(voteFile, log, isFresh, forms.length > 0)
    await beginLog(log, snapshots, folder)
    const raftFolder = new RaftFolder(context, log, voteFile, snapshots)
    await raftFolder.#scan(folder)
    relay.next = raftFolder
    if (log.endOffset === FIRST_INDEX && forms.length > 0) await raftFolder.#form(forms, voteFile)
    return raftFolder
  }

  listen(listener: RaftStoreListener): void {
    this.#listener = listener
  }

  get appendedAtMax(): number {
    return this.#log.appendedAtMax
  }

  // --- what is there ---------------------------------------------------------------------------------------------------

  vote(): Vote {
    return this.#voteFile.vote
  }

  snapshot(): SnapshotHead | null {
    return this.#snapshot
  }

  firstIndex(): number {
    return this.#index.first
  }

  lastIndex(): number {
    return Math.max(this.#durableLast, this.#snapshot?.index ?? 0)
  }

  term(index: number): number | null {
    return this.#snapshot?.index === index ? this.#snapshot.term : this.#index.term(index)
  }

  memberships(): readonly Membership[] {
    const behind = this.#snapshot?.index ?? 0
    return this.#memberships.filter(({ index }) => index > behind && index <= this.#durableLast)
  }

  startOf(index: number): number {
    return this.#index.startOf(index)
  }

  /**
   * Entries that are in the page cache are returned at once. For others it returns null, reads them off the loop, and calls `onAtHand`; the
   * next call then returns them.
   */
  entries(from: number, upTo: number, bytesMax: number): readonly Entry[] | null {
    if (this.#fetched[0]?.index === from) {
      const entries = this.#fetched.filter((entry) => lastIndexOf(entry) <= upTo)
      this.#fetched = []
      return entries
    }
    if (this.#isFetching) return null
    const reading = this.#log.read(from, upTo + 1, bytesMax)
    if (reading instanceof Promise) {
      this.#isFetching = true
      reading.then(
        (read) => {
          this.#isFetching = false
          this.#fetched = this.#entriesOf(read) ?? []
          this.#listener?.onAtHand()
        },
        (error: unknown) => this.#fail(error),
      )
      return null
    }
    return this.#entriesOf(reading)
  }

  /** Null: the log begins above them by now, so a snapshot has to be sent instead. */
  #entriesOf(read: Awaited<ReturnType<Log['read']>>): readonly Entry[] | null {
    if (read.kind === 'below-start') return null
    if (read.kind !== 'batches') {
      this.#fail(
        new Error(
          `the metadata log cannot be read at offset ${read.kind === 'damaged' ? read.offset : read.endOffset}`,
        ),
      )
      return null
    }
    const entries: Entry[] = []
    for (let at = 0; at < read.bytes.length; at += batchBytesOf(read.bytes, at)) {
      const entry = entryOf(read.bytes, at, this.#context.codec)
      assert(entry !== null, 'a checked batch is an entry')
      entries.push(entry)
    }
    return entries
  }

  // --- what changes it -------------------------------------------------------------------------------------------------

  saveVote(vote: Vote): Promise<void> {
    return this.#voteFile.save(vote)
  }

  append(seq: number, entries: readonly Entry[]): void {
    this.#work.push({ kind: 'append', seq, entries })
    this.#next()
  }

  install(seq: number, head: SnapshotHead): void {
    this.#work.push({ kind: 'install', seq, head })
    this.#next()
  }

  /** Appends that need no cut are done at once; anything else holds up what comes after it. */
  #next(): void {
    const { damage } = this.#log
    // A read has come across it on its way to good entries.
    if (damage !== null) return this.#fail(new Error(`the metadata log cannot be read at offset ${damage.offset}`))
    while (this.#working === null && this.#work.length > 0) {
      const work = this.#work.shift()!
      if (work.kind === 'append' && work.entries[0].index === this.#log.endOffset) {
        this.#append(work.seq, work.entries)
        continue
      }
      const working = work.kind === 'append' ? this.#cut(work.seq, work.entries) : this.#install(work.seq, work.head)
      this.#working = working.then(
        () => {
          this.#working = null
          this.#next()
        },
        (error: unknown) => this.#fail(error),
      )
    }
  }

  #append(seq: number, entries: readonly Entry[]): void {
    for (const entry of entries) {
      this.#log.append(batchOf(entry, this.#context.codec))
      this.#note(entry)
    }
    this.#underWay.push({ seq, last: this.#log.endOffset - 1 })
  }

  /** Entries that replace a part of the log which another leader has overruled. */
  async #cut(seq: number, entries: readonly Entry[]): Promise<void> {
    const from = entries[0].index
    assert(from < this.#log.endOffset && from >= this.#log.startOffset, 'entries are appended without gaps')
    if ((await this.#log.truncateTo(from)) === 'damaged')
      throw new Error(`the metadata log cannot be read below offset ${from}`)
    this.#reindex()
    // The disk was full meanwhile: raft has dropped what these entries were for.
    if (this.#isRefused) return
    this.#append(seq, entries)
  }

  /** A received snapshot takes the place of the whole log. */
  async #install(seq: number, head: SnapshotHead): Promise<void> {
    await this.#snapshots.install(head)
    await this.#log.resetTo(head.index + 1)
    this.#index.reset(head.index + 1)
    this.#memberships = []
    this.#fetched = []
    this.#underWay = []
    this.#durableLast = head.index
    this.#snapshot = head
    this.#listener?.onStored(seq)
  }

  #note(entry: Entry): void {
    this.#index.add(entry.index, entry.count, entry.term)
    if (entry.body.kind === 'voters') this.#memberships.push({ index: entry.index, voters: entry.body.voters })
  }

  /** The log has been truncated; the picture of it in memory follows. */
  #reindex(): void {
    const end = this.#log.endOffset
    this.#index.truncate(end)
    this.#memberships = this.#memberships.filter(({ index }) => index < end)
    this.#durableLast = Math.min(this.#durableLast, end - 1)
    this.#fetched = []
  }

  /** The log has synced up to `end`: raft is told of the last append that is wholly below it. */
  onDurable(end: number): void {
    this.#durableLast = end - 1
    let seq = 0
    while (this.#underWay.length > 0 && this.#underWay[0].last < end) seq = this.#underWay.shift()!.seq
    if (seq > 0) this.#listener?.onStored(seq)
  }

  onRefused(): void {
    this.#isRefused = true
    this.#work = []
    this.#underWay = []
    this.#reindex()
    this.#listener?.onRefused()
  }

  /** Resolves when nothing is being written. Appends are taken again from then on. */
  async settled(): Promise<void> {
    await this.#working
    this.#isRefused = false
  }

  async close(): Promise<void> {
    await this.#saving
    await this.#working
    await this.#log.close()
    await this.#voteFile.close()
    this.#snapshots.close()
  }

  // --- snapshots -------------------------------------------------------------------------------------------------------

  /** Visits the records of the newest snapshot, and resolves with the index at which the log continues it. */
  async readSnapshot(visit: (record: StoredRecord) => void): Promise<number> {
    const head = await this.#snapshots.read(visit)
    return head === null ? FIRST_INDEX : head.index + 1
  }

  /** `onMade` is called when the snapshot is durable and before the log below it is trimmed, so that raft asks for nothing that is gone. */
  saveSnapshot(
    head: SnapshotHead,
    records: Iterable<StoredRecord>,
    onMade: () => void,
  ): Promise<'saved' | 'disk-full'> {
    const saving = this.#save(head, records, onMade)
    this.#saving = saving.catch(() => {})
    return saving
  }

  async #save(head: SnapshotHead, records: Iterable<StoredRecord>, onMade: () => void): Promise<'saved' | 'disk-full'> {
    const made = await this.#snapshots.make(head, records)
    if (made !== 'made') return made === 'disk-full' ? made : 'saved'
    // A newer one may have been installed while this one was renamed.
    if (this.#snapshot !== null && this.#snapshot.index > head.index) return 'saved'
    this.#snapshot = head
    onMade()
    const keptFrom = this.#snapshots.oldest!.index + 1
    if (keptFrom <= this.#index.first || this.#snapshots.oldest === head) return 'saved'
    this.#index.forgetBefore(keptFrom)
    this.#memberships = this.#memberships.filter(({ index }) => index >= keptFrom)
    await this.#log.trim(keptFrom)
    return 'saved'
  }

  /** Writes a snapshot that makes the next `open` discard the log. Only `close` may follow. Returns false if the disk is full. */
  async supersedeLog(head: SnapshotHead, records: Iterable<StoredRecord>): Promise<boolean> {
    assert(head.index > this.lastIndex(), 'the snapshot lies beyond the log')
    return (await this.#snapshots.make(head, records)) === 'made'
  }

  snapshotChunk(place: Position, from: number, bytesMax: number): SnapshotChunk | null {
    const chunk = this.#snapshots.chunk(place, from, bytesMax, this.#index.first)
    const { newest } = this.#snapshots
    // The newest was found to be damaged.
    if (newest !== null && newest.index < (this.#snapshot?.index ?? 0)) this.#snapshot = newest
    return chunk
  }

  beginReceiving(head: SnapshotHead): void {
    this.#snapshots.beginReceiving(head)
  }

  receive(from: number, bytes: Uint8Array): boolean {
    return this.#snapshots.receive(from, bytes)
  }

  verifyReceived(head: SnapshotHead): Promise<boolean> {
    return this.#snapshots.verifyReceived(head)
  }

  // --- opening ---------------------------------------------------------------------------------------------------------

  /** Reads every entry once. Where one is damaged that the newest snapshot stands for, the log begins behind that. */
  async #scan(folder: string): Promise<void> {
    const { startOffset } = this.#log
    const coveredEnd = (this.#snapshot?.index ?? 0) + 1
    let unreadable = await this.#scanFrom(startOffset)
    if (unreadable >= 0 && coveredEnd > startOffset) {
      unreadable = await this.#scanFrom(coveredEnd)
      if (unreadable < 0) {
        await this.#log.trim(coveredEnd)
        // Of a refused sector all that its segment holds behind it is damaged.
        unreadable = this.#log.damage?.offset ?? -1
      }
    }
    if (unreadable >= 0) throw refused(`the metadata log in ${folder} cannot be read at offset ${unreadable}`)
  }

  /** For the index and the memberships. Resolves to the first offset that cannot be read; -1: all can. */
  async #scanFrom(from: number): Promise<number> {
    this.#index.reset(from)
    this.#memberships = []
    let unreadable = -1
    await this.#log.scan(from, this.#log.endOffset, (bytes, at) => {
      if (unreadable >= 0) return
      const entry = entryOf(bytes, at, this.#context.codec)
      if (entry === null || entry.index !== this.#index.last + 1) unreadable = baseOffsetOf(bytes, at)
      else this.#note(entry)
    })
    return unreadable < 0 && this.#index.last + 1 < this.#log.endOffset ? this.#index.last + 1 : unreadable
  }

  /** The first entry of a new cluster, durable when this resolves. */
  async #form(voters: readonly ReplicaId[], voteFile: VoteFile): Promise<void> {
    const { term } = voteFile.vote
    assert(term === 1, 'a new cluster begins with term 1')
    await new Promise<void>((resolve, reject) => {
      this.#listener = {
        onStored: () => resolve(),
        onAtHand: () => {},
        onRefused: () => reject(new StartRefused('the disk is full: the metadata log cannot be written')),
      }
      this.append(1, [{ index: FIRST_INDEX, count: 1, term, body: { kind: 'voters', voters } }])
    })
  }

  #fail(error: unknown): void {
    this.#context.commits.fail('the metadata log cannot go on', error)
  }
}

/** A log needs its listener when it is opened, before the folder that listens exists. */
class ListenerRelay implements LogListener {
  next: LogListener | null = null

  onDurable(end: number): void {
    this.next?.onDurable(end)
  }

  onRefused(from: number): void {
    this.next?.onRefused(from)
  }
}
