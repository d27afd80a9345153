// Opens the metadata folder of a stopped broker for a quorum recovery, without running Raft.

import type { LogContext } from '../../storage/log/index.ts'
import type { StoredRecord } from '../../foundation/machine/index.ts'
import { lastIndexOf, type ReplicaId } from '../raft/index.ts'
import { RecordReader } from '../../storage/record/index.ts'
import { DiskRaftStore } from './disk-raft-store.ts'
import { copyStoredRecord } from './raft-records.ts'
import { removeRollbackFiles } from './disk-rollback-evidence-store.ts'
import { StartupRefusedError } from './startup-checks.ts'

const READ_BYTES = 1 << 20

export class OfflineMetadata {
  readonly #folder: string
  readonly #replica: ReplicaId
  readonly #context: LogContext
  readonly #store: DiskRaftStore

  private constructor(folder: string, replica: ReplicaId, context: LogContext, store: DiskRaftStore) {
    this.#folder = folder
    this.#replica = replica
    this.#context = context
    this.#store = store
  }

  /** Rejects with `StartupRefusedError` if the metadata is missing or corrupt. */
  static async open(folder: string, replica: ReplicaId, context: LogContext): Promise<OfflineMetadata> {
    const store = await DiskRaftStore.open({ folder, replica, forms: [], isUsed: true }, context)
    return new OfflineMetadata(folder, replica, context, store)
  }

  get voters(): readonly ReplicaId[] {
    return (this.#store.memberships().at(-1) ?? this.#store.snapshot())?.voters ?? []
  }

  /**
   * Visits the records of the snapshot and of the entire log. This includes entries that may be uncommitted, because
   * the commit index is not stored on disk.
   */
  async read(visit: (record: StoredRecord) => void): Promise<void> {
    const store = this.#store
    const reader = new RecordReader()
    for (let from = await store.readSnapshot(visit); from <= store.lastIndex();) {
      const fetched = Promise.withResolvers<void>()
      store.listen({ onEntriesAvailable: () => fetched.resolve(), onStored: () => {}, onRefused: () => {} })
      const entries = store.entries(from, store.lastIndex(), READ_BYTES)
      if (entries === null) await fetched.promise
      for (const entry of entries ?? []) {
        from = lastIndexOf(entry) + 1
        if (entry.body.kind !== 'records' || !reader.open(entry.body.bytes, 0, this.#context.codec)) continue
        for (let record = reader.next(); record !== null; record = reader.next()) visit(copyStoredRecord(record))
      }
    }
  }

  /**
   * Atomically replaces the metadata with `records` and makes this replica the only voter. The new state is written as
   * a snapshot whose index is beyond the end of the log. The next start then discards the log, just as it does after an
   * interrupted snapshot installation.
   */
  async replaceAsSoleVoter(records: Iterable<StoredRecord>): Promise<void> {
    const store = this.#store
    const term = store.vote().term + 1
    await removeRollbackFiles(this.#folder, this.#context)
    await store.saveVote({ term, votedFor: this.#replica })
    const head = { index: store.lastIndex() + 1, term, voters: [this.#replica] }
    if (!(await store.supersedeLog(head, records)))
      throw new StartupRefusedError('the disk is full: free some space and run the command again')
  }

  close(): Promise<void> {
    return this.#store.close()
  }
}
