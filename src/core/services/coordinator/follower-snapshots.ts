// Takes state machine snapshots on followers, so that a follower can become the leader without replaying a long log. A
// follower keeps no state machine in memory. Instead, it periodically builds one from the last snapshot and the newer
// records, saves a new snapshot and discards the state machine.

import { PeriodicTask, type Timers } from '../../foundation/timers/index.ts'
import type { RecordCodec, StoredRecord } from '../../foundation/machine/index.ts'
import type { FollowerReplica } from '../../data/replicas/index.ts'
import {
  StateSnapshotStore,
  type StateSnapshotStoreContext,
  snapshotRenewalIntervalMs,
} from './state-snapshot-store.ts'
import { readStateLog } from './partition-state-log.ts'

const SNAPSHOT_CHECK_INTERVAL_MS = 5_000

/** The part of `StateMachine` that is needed to take a snapshot. */
interface SnapshotSource<Rec> {
  apply(record: Rec, offset: number): unknown
  snapshot(): Iterable<Rec>
}

export interface FollowerSnapshotterContext<Rec> extends StateSnapshotStoreContext {
  readonly timers: Timers
  /** Log growth that triggers a new snapshot. */
  readonly snapshotBytes: number
  readonly followed: () => Iterable<FollowerReplica>
  readonly create: () => SnapshotSource<Rec>
  readonly records: RecordCodec<Rec>
}

export class FollowerSnapshotter<Rec> {
  readonly #context: FollowerSnapshotterContext<Rec>
  readonly #task: PeriodicTask

  constructor(context: FollowerSnapshotterContext<Rec>) {
    this.#context = context
    this.#task = new PeriodicTask(context.timers, SNAPSHOT_CHECK_INTERVAL_MS, () => this.#saveDue())
  }

  start(): void {
    this.#task.start()
  }

  async #saveDue(): Promise<void> {
    for (const replica of [...this.#context.followed()]) {
      try {
        await this.#saveIfDue(replica)
      } catch (error) {
        const { folder, hasEnded } = replica
        if (!hasEnded) this.#context.events.warn('machine-snapshot-failed', { folder, why: String(error) })
      }
    }
  }

  async #saveIfDue(replica: FollowerReplica): Promise<void> {
    const { create, records, batchEncoder, clock, snapshotBytes } = this.#context
    if (replica.hasEnded) return
    const snapshots = new StateSnapshotStore(this.#context, replica)
    // A snapshot is renewed even if compaction has made the log small, because it has values that have been deleted since.
    const { nextOffset = replica.startOffset, bytes = 0, savedAt = Infinity } = snapshots.newest ?? {}
    const isOld = clock.now() - savedAt >= snapshotRenewalIntervalMs(replica) && replica.highWatermark > nextOffset
    if (!isOld && replica.bytesBetween(nextOffset, replica.highWatermark) < Math.max(snapshotBytes, bytes)) return
    const machine = create()
    const end = replica.highWatermark
    const from = await snapshots.read((stored) => void machine.apply(records.decode(stored), 0))
    await readStateLog(replica, batchEncoder.codec, from ?? replica.startOffset, end, (stored, offset) => {
      machine.apply(records.decode(stored), offset)
    })
    await snapshots.save(end, encodeRecords(machine.snapshot(), records))
  }
}

function* encodeRecords<Rec>(all: Iterable<Rec>, records: RecordCodec<Rec>): Iterable<StoredRecord> {
  for (const record of all) yield records.encode(record)
}
