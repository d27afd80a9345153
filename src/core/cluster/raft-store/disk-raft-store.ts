// Implements `RaftStore` on disk with a `core/storage/log`, a vote file and snapshot files. `RaftStateLog` opens it and
// `RaftDriver` calls it.
//
//   <log files>         entries as batches: base offset = index, leader epoch = term; the first index is 1
//   vote                term and vote, in two copies
//   <offset>.snapshot   the two newest snapshots
//
// A replica may participate only if it still has everything that it acknowledged. Otherwise a majority could lose
// committed entries. Opening therefore throws `StartupRefusedError`, with advice for the operator, if synced log data is
// corrupt, the vote is lost, or there is a gap between the snapshot and the log. Unsynced data was never acknowledged,
// and core/storage/log truncates or rewrites it during recovery.
//
// Writes are serialized because a truncation waits for the disk. An append without truncation goes to the log
// immediately.
//
// The log retains all entries after the older of the two snapshots. A corrupt newest snapshot therefore loses nothing,
// and a slightly lagging follower receives entries instead of a snapshot.

import { assert } from '../../foundation/base/index.ts'
import { Log, type LogConfig, type LogListener, type LogContext } from '../../storage/log/index.ts'
import type { StoredRecord } from '../../foundation/machine/index.ts'
import {
  encodeRaftEntry,
  type RaftEntry,
  RaftEntryIndex,
  decodeRaftEntry,
  lastIndexOf,
  type RaftMembership,
  type RaftLogPosition,
  type RaftStore,
  type RaftStoreListener,
  type ReplicaId,
  type SnapshotChunk,
  type RaftSnapshotMetadata,
  type VoteState,
} from '../raft/index.ts'
import { baseOffsetOf, batchBytesOf } from '../../storage/record/index.ts'
import { RaftSnapshots } from './raft-snapshots.ts'
import {
  alignLogWithSnapshot,
  FIRST_RAFT_INDEX,
  openVoteFile,
  unusableFolderError,
  StartupRefusedError,
} from './startup-checks.ts'
import { VoteFile } from './vote-file.ts'

/** Retention is disabled. Only snapshots allow this log to be trimmed. */
const CONFIG: LogConfig = {
  segmentBytes: 16 << 20,
  segmentMs: Number.MAX_SAFE_INTEGER,
  retentionMs: -1,
  retentionBytes: -1,
  cleanup: 'delete',
  deleteRetentionMs: 0,
  flush: 'group',
  // A voter must detect the loss of acknowledged entries, because it must not take part in the quorum after such a
  // loss.
  syncsCheckpoint: true,
}

/** A queued write from Raft. `seq` identifies it in `onStored`. */
type PendingWrite =
  | { readonly kind: 'append'; readonly seq: number; readonly entries: readonly RaftEntry[] }
  | { readonly kind: 'install'; readonly seq: number; readonly head: RaftSnapshotMetadata }

export interface DiskRaftStoreOptions {
  readonly folder: string
  readonly replica: ReplicaId
  /**
   * The initial voters if the data folder is new. If this replica forms a cluster, the list contains only this replica.
   * If it joins an existing cluster, the list is empty.
   */
  readonly forms: readonly ReplicaId[]
  /** Whether the replica has run before, in which case its log or a snapshot must exist. */
  readonly isUsed: boolean
}

export class DiskRaftStore implements RaftStore, LogListener {
  readonly #context: LogContext
  readonly #log: Log
  readonly #voteFile: VoteFile
  readonly #snapshots: RaftSnapshots
  /** An in-memory index of the terms and boundaries of all entries. */
  readonly #index: RaftEntryIndex
  /** The voter sets in the log's entries, in log order. */
  #memberships: RaftMembership[] = []
  /** The newest snapshot. The log contains all entries that follow it. */
  #snapshot: RaftSnapshotMetadata | null
  #listener: RaftStoreListener | null = null
  /** The last synced index. Raft does not count entries above it as stored. */
  #durableLast: number
  #work: PendingWrite[] = []
  #working: Promise<void> | null = null
  /** Appends that are not synced yet. */
  #unsyncedAppends: { readonly seq: number; readonly last: number }[] = []
  /** Entries read asynchronously because they were not in the page cache. */
  #fetched: readonly RaftEntry[] = []
  #isFetching = false
  #saving: Promise<unknown> = Promise.resolve()
  /** Set when the disk is full. Pending writes are dropped until Raft has handled the failure and calls `settled`. */
  #isRefused = false

  private constructor(context: LogContext, log: Log, voteFile: VoteFile, snapshots: RaftSnapshots) {
    this.#context = context
    this.#log = log
    this.#voteFile = voteFile
    this.#snapshots = snapshots
    this.#snapshot = snapshots.newest
    this.#index = new RaftEntryIndex(log.startOffset)
    this.#durableLast = log.endOffset - 1
  }

  /** Opens or initializes the folder. Rejects with `StartupRefusedError` if its state is missing or corrupt. */
  static async open(options: DiskRaftStoreOptions, context: LogContext): Promise<DiskRaftStore> {
    const { folder, replica, forms, isUsed } = options
    const relay = new ListenerRelay()
    const log = await Log.open(folder, CONFIG, context, relay)
    if (log.damage !== null) {
      const { path, offset, detail } = log.damage
      throw unusableFolderError(`the metadata log is damaged: ${path} cannot be read at offset ${offset} (${detail})`)
    }
    const snapshots = RaftSnapshots.open(folder, context)
    const voteFile = new VoteFile(folder, replica, context)
    const isEmpty = log.startOffset === log.endOffset && log.endOffset <= FIRST_RAFT_INDEX
    const isFresh = isEmpty && snapshots.newest === null
    if (isFresh && isUsed)
      throw unusableFolderError(`this data directory has been used, but its metadata in ${folder} is gone`)
    await openVoteFile(voteFile, log, isFresh, forms.length > 0)
    await alignLogWithSnapshot(log, snapshots, folder)
    const raftFolder = new DiskRaftStore(context, log, voteFile, snapshots)
    await raftFolder.#scan(folder)
    relay.next = raftFolder
    if (log.endOffset === FIRST_RAFT_INDEX && forms.length > 0) await raftFolder.#bootstrap(forms, voteFile)
    return raftFolder
  }

  listen(listener: RaftStoreListener): void {
    this.#listener = listener
  }

  get appendedAtMax(): number {
    return this.#log.appendedAtMax
  }

  // --- reads ---------------------------------------------------------------------------------------------------------

  vote(): VoteState {
    return this.#voteFile.vote
  }

  snapshot(): RaftSnapshotMetadata | null {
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

  memberships(): readonly RaftMembership[] {
    const snapshotIndex = this.#snapshot?.index ?? 0
    return this.#memberships.filter(({ index }) => index > snapshotIndex && index <= this.#durableLast)
  }

  startOf(index: number): number {
    return this.#index.startOf(index)
  }

  /**
   * Returns entries synchronously if they are in the page cache. Otherwise returns null, reads them in the background
   * and calls `onEntriesAvailable`, after which the next call returns them.
   */
  entries(from: number, upTo: number, bytesMax: number): readonly RaftEntry[] | null {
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
          // The entries may have been truncated during the read.
          this.#fetched = read.kind === 'beyond-end' ? [] : (this.#entriesOf(read) ?? [])
          this.#listener?.onEntriesAvailable()
        },
        (error: unknown) => this.#fail(error),
      )
      return null
    }
    return this.#entriesOf(reading)
  }

  /**
   * Decodes the entries of a read. Returns null if the read failed or the entries have been trimmed. A snapshot must
   * then be sent instead.
   */
  #entriesOf(read: Awaited<ReturnType<Log['read']>>): readonly RaftEntry[] | null {
    if (read.kind === 'below-start') return null
    if (read.kind !== 'batches') {
      this.#fail(
        new Error(
          `the metadata log cannot be read at offset ${read.kind === 'damaged' ? read.offset : read.endOffset}`,
        ),
      )
      return null
    }
    const entries: RaftEntry[] = []
    for (let at = 0; at < read.bytes.length; at += batchBytesOf(read.bytes, at)) {
      const entry = decodeRaftEntry(read.bytes, at, this.#context.codec)
      assert(entry !== null, 'a checked batch is an entry')
      entries.push(entry)
    }
    return entries
  }

  // --- writes --------------------------------------------------------------------------------------------------------

  saveVote(vote: VoteState): Promise<void> {
    return this.#voteFile.save(vote)
  }

  append(seq: number, entries: readonly RaftEntry[]): void {
    this.#work.push({ kind: 'append', seq, entries })
    this.#processQueue()
  }

  install(seq: number, head: RaftSnapshotMetadata): void {
    this.#work.push({ kind: 'install', seq, head })
    this.#processQueue()
  }

  /**
   * Processes queued writes. Plain appends run immediately. A truncation or snapshot installation blocks the writes
   * after it.
   */
  #processQueue(): void {
    const { damage } = this.#log
    // Even a successful read may have found corruption while it scanned the log for the requested entries.
    if (damage !== null) return this.#fail(new Error(`the metadata log cannot be read at offset ${damage.offset}`))
    while (this.#working === null && this.#work.length > 0) {
      const work = this.#work.shift()!
      if (work.kind === 'append' && work.entries[0].index === this.#log.endOffset) {
        this.#append(work.seq, work.entries)
        continue
      }
      const working =
        work.kind === 'append' ? this.#truncateAndAppend(work.seq, work.entries) : this.#install(work.seq, work.head)
      this.#working = working.then(
        () => {
          this.#working = null
          this.#processQueue()
        },
        (error: unknown) => this.#fail(error),
      )
    }
  }

  #append(seq: number, entries: readonly RaftEntry[]): void {
    for (const entry of entries) {
      this.#log.append(encodeRaftEntry(entry, this.#context.codec))
      this.#indexEntry(entry)
    }
    this.#unsyncedAppends.push({ seq, last: this.#log.endOffset - 1 })
  }

  /** Truncates a log suffix that conflicts with the leader's, then appends the entries that replace it. */
  async #truncateAndAppend(seq: number, entries: readonly RaftEntry[]): Promise<void> {
    const from = entries[0].index
    assert(from < this.#log.endOffset && from >= this.#log.startOffset, 'entries are appended without gaps')
    if ((await this.#log.truncateTo(from)) === 'damaged')
      throw new Error(`the metadata log cannot be read below offset ${from}`)
    this.#reindex()
    // The disk filled up during the truncation, so Raft has already discarded this write.
    if (this.#isRefused) return
    this.#append(seq, entries)
  }

  /** Replaces the entire log with a received snapshot. */
  async #install(seq: number, head: RaftSnapshotMetadata): Promise<void> {
    await this.#snapshots.install(head)
    await this.#log.resetTo(head.index + 1)
    this.#index.reset(head.index + 1)
    this.#memberships = []
    this.#fetched = []
    this.#unsyncedAppends = []
    this.#durableLast = head.index
    this.#snapshot = head
    this.#listener?.onStored(seq)
  }

  #indexEntry(entry: RaftEntry): void {
    this.#index.add(entry.index, entry.count, entry.term)
    if (entry.body.kind === 'voters') this.#memberships.push({ index: entry.index, voters: entry.body.voters })
  }

  /** Updates the in-memory index after a truncation. */
  #reindex(): void {
    const end = this.#log.endOffset
    this.#index.truncate(end)
    this.#memberships = this.#memberships.filter(({ index }) => index < end)
    this.#durableLast = Math.min(this.#durableLast, end - 1)
    this.#fetched = []
  }

  /** Called when the log is synced up to `end`. Reports the last fully synced append to Raft. */
  onDurable(end: number): void {
    this.#durableLast = end - 1
    let seq = 0
    while (this.#unsyncedAppends.length > 0 && this.#unsyncedAppends[0].last < end)
      seq = this.#unsyncedAppends.shift()!.seq
    if (seq > 0) this.#listener?.onStored(seq)
  }

  onRefused(): void {
    this.#isRefused = true
    this.#work = []
    this.#unsyncedAppends = []
    this.#reindex()
    this.#listener?.onRefused()
  }

  /** Waits until no write is in progress, and then lets the store accept appends again. */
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

  // --- snapshots -----------------------------------------------------------------------------------------------------

  /** Visits the records of the newest snapshot, and resolves to the index of the first log entry after it. */
  async readSnapshot(visit: (record: StoredRecord) => void): Promise<number> {
    const head = await this.#snapshots.read(visit)
    return head === null ? FIRST_RAFT_INDEX : head.index + 1
  }

  /**
   * Saves a snapshot and trims the log. Calls `onCreated` after the snapshot is durable and before the trim, so that
   * Raft never requests deleted entries.
   */
  saveSnapshot(
    head: RaftSnapshotMetadata,
    records: Iterable<StoredRecord>,
    onCreated: () => void,
  ): Promise<'saved' | 'disk-full'> {
    const saving = this.#save(head, records, onCreated)
    this.#saving = saving.catch(() => {})
    return saving
  }

  async #save(
    head: RaftSnapshotMetadata,
    records: Iterable<StoredRecord>,
    onCreated: () => void,
  ): Promise<'saved' | 'disk-full'> {
    const created = await this.#snapshots.create(head, records)
    if (created !== 'made') return created === 'disk-full' ? created : 'saved'
    // A newer snapshot may have been installed while this one was being renamed.
    if (this.#snapshot !== null && this.#snapshot.index > head.index) return 'saved'
    this.#snapshot = head
    onCreated()
    const retainedFrom = this.#snapshots.oldest!.index + 1
    if (retainedFrom <= this.#index.first || this.#snapshots.oldest === head) return 'saved'
    this.#index.forgetBefore(retainedFrom)
    this.#memberships = this.#memberships.filter(({ index }) => index >= retainedFrom)
    await this.#log.trim(retainedFrom)
    return 'saved'
  }

  /**
   * Writes a snapshot that makes the next `open` discard the log. Only `close` may be called afterwards. Returns false
   * if the disk is full.
   */
  async supersedeLog(head: RaftSnapshotMetadata, records: Iterable<StoredRecord>): Promise<boolean> {
    assert(head.index > this.lastIndex(), 'the snapshot lies beyond the log')
    return (await this.#snapshots.create(head, records)) === 'made'
  }

  snapshotChunk(position: RaftLogPosition, from: number, bytesMax: number): SnapshotChunk | null {
    const chunk = this.#snapshots.chunk(position, from, bytesMax, this.#index.first)
    const { newest } = this.#snapshots
    // Fall back to the older snapshot if the newest one turned out to be corrupt.
    if (newest !== null && newest.index < (this.#snapshot?.index ?? 0)) this.#snapshot = newest
    return chunk
  }

  beginReceiving(head: RaftSnapshotMetadata): void {
    this.#snapshots.beginReceiving(head)
  }

  receive(from: number, bytes: Uint8Array): boolean {
    return this.#snapshots.receive(from, bytes)
  }

  verifyReceived(head: RaftSnapshotMetadata): Promise<boolean> {
    return this.#snapshots.verifyReceived(head)
  }

  // --- opening -------------------------------------------------------------------------------------------------------

  /**
   * Reads every entry once. If an entry is corrupt but the newest snapshot covers it, trims the log up to that
   * snapshot.
   */
  async #scan(folder: string): Promise<void> {
    const { startOffset } = this.#log
    const coveredEnd = (this.#snapshot?.index ?? 0) + 1
    let unreadable = await this.#scanFrom(startOffset)
    if (unreadable >= 0 && coveredEnd > startOffset) {
      unreadable = await this.#scanFrom(coveredEnd)
      if (unreadable < 0) {
        await this.#log.trim(coveredEnd)
        // Check for corruption again after the trim. If a sector was unreadable, the rest of its segment also counts as
        // corrupt.
        unreadable = this.#log.damage?.offset ?? -1
      }
    }
    if (unreadable >= 0)
      throw unusableFolderError(`the metadata log in ${folder} cannot be read at offset ${unreadable}`)
  }

  /** Rebuilds the index and the memberships. Resolves to the first unreadable offset, or -1 if there is none. */
  async #scanFrom(from: number): Promise<number> {
    this.#index.reset(from)
    this.#memberships = []
    let unreadable = -1
    await this.#log.scan(from, this.#log.endOffset, (bytes, at) => {
      if (unreadable >= 0) return
      const entry = decodeRaftEntry(bytes, at, this.#context.codec)
      if (entry === null || entry.index !== this.#index.last + 1) unreadable = baseOffsetOf(bytes, at)
      else this.#indexEntry(entry)
    })
    return unreadable < 0 && this.#index.last + 1 < this.#log.endOffset ? this.#index.last + 1 : unreadable
  }

  /** Durably writes the first entry of a new cluster, which lists its voters. */
  async #bootstrap(voters: readonly ReplicaId[], voteFile: VoteFile): Promise<void> {
    const { term } = voteFile.vote
    assert(term === 1, 'a new cluster begins with term 1')
    await new Promise<void>((resolve, reject) => {
      this.#listener = {
        onStored: () => resolve(),
        onEntriesAvailable: () => {},
        onRefused: () => reject(new StartupRefusedError('the disk is full: the metadata log cannot be written')),
      }
      this.append(1, [{ index: FIRST_RAFT_INDEX, count: 1, term, body: { kind: 'voters', voters } }])
    })
  }

  #fail(error: unknown): void {
    this.#context.commits.fail('the metadata log cannot go on', error)
  }
}

/** Forwards log events. The log needs a listener when it is opened, before the `DiskRaftStore` exists. */
class ListenerRelay implements LogListener {
  next: LogListener | null = null

  onDurable(end: number): void {
    this.next?.onDurable(end)
  }

  onRefused(from: number): void {
    this.next?.onRefused(from)
  }
}
