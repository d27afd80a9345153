// A coordinator runs one state machine on one partition of an internal topic while this broker leads that partition.
// Groups, transactions, queues and schedules each supply a state machine and a record codec. This class implements the
// shared parts: loading, waiting for commits, and handling failure and loss of leadership.
//
// Replies reflect only committed state, and calls wait during loading. If leadership is lost or a stored record cannot
// be applied, all further calls fail. The owner creates a new coordinator when this broker leads the partition again.

import { type StateMachine, type RecordCodec, StateMachineRuntime } from '../../foundation/machine/index.ts'
import type { Timers } from '../../foundation/timers/index.ts'
import type { Clock, Disk, EventLogger } from '../../foundation/ports/index.ts'
import type { Replica } from '../../data/replicas/index.ts'
import type { CoordinatorRefusal, NotCoordinatorRefusal } from '../../data/contracts/index.ts'
import type { StateBatchEncoder } from './state-batch-encoder.ts'
import { StateSnapshotStore, snapshotRenewalIntervalMs } from './state-snapshot-store.ts'
import { LatestRecordStateLog, type LatestRecordStateLogOptions } from './latest-record-state-log.ts'
import { PartitionStateLog } from './partition-state-log.ts'

export type { CoordinatorRefusal, NotCoordinatorRefusal } from '../../data/contracts/index.ts'

/** The error that is returned after the lease has expired. By then, another broker may be the coordinator. */
const UNKNOWN_COORDINATOR: NotCoordinatorRefusal = { kind: 'not-coordinator', leader: null }

/** How long a caller waits for a commit, which can stall if followers are unavailable. */
const COMMIT_TIMEOUT_MS = 10_000

/** How long `close` waits for followers, which may never return. */
const CLOSE_TIMEOUT_MS = 1_000

/** How long the report of a reload waits. The owner then repeats its lost writes, which fail again on a full disk. */
const RELOAD_PAUSE_MS = 1_000

/** The state machine, dependencies and callbacks of a coordinator. */
export interface CoordinatorOptions<Command, Rec, Reply, View> {
  readonly topic: string
  /** The event to log if the state machine cannot apply a stored record. */
  readonly offlineEvent: `${'groups' | 'queues' | 'transactions' | 'schedules' | 'archive' | 'attempts'}-unreadable`
  readonly replica: Replica
  readonly clock: Clock
  readonly timers: Timers
  readonly events: EventLogger
  readonly batchEncoder: StateBatchEncoder
  /** Enables snapshots, for state machines with long logs. Without it, each load replays the full log. */
  readonly snapshots?: { readonly disk: Disk; readonly everyBytes: number }
  /** Selects `LatestRecordStateLog`, which is faster if keys are rewritten often. It takes no snapshots. */
  readonly latestOnly?: Pick<LatestRecordStateLogOptions, 'commits'>
  /** Creates an empty state machine. Called once per load. */
  readonly create: () => StateMachine<Command, Rec, Reply, View>
  readonly records: RecordCodec<Rec>
  /** See `StateMachineRuntimeOptions.isVerified`. */
  readonly isVerified?: (record: Rec) => boolean
  /** Receives each committed view, in order. It is also called after a reload. */
  readonly onView: (view: View) => void
  /** Receives the reply to each command that a timer has submitted, once it is committed. */
  readonly onTimerReply?: (command: Command, reply: Reply) => void
  /** Called when the state machine has loaded for the first time. */
  readonly onLoaded: () => void
  /**
   * Called when leadership is lost or the state machine fails. The owner of the coordinator must then respond to the
   * calls that are still waiting.
   */
  readonly onEnded: () => void
  /** Builds the error that identifies the partition's current leader. */
  readonly notCoordinator: () => NotCoordinatorRefusal
  /**
   * Whether the leader lease is valid. While it is, no other broker can be the leader. Calls that write nothing require
   * a valid lease.
   */
  readonly hasLease: () => boolean
}

export class Coordinator<Command, Rec, Reply, View> {
  /** The failures of the open coordinators of every kind. Each leader epoch has a new replica object. */
  static readonly #failures = new WeakMap<Replica, string>()
  readonly #options: CoordinatorOptions<Command, Rec, Reply, View>
  readonly #stateLog: PartitionStateLog
  /** Resolves to the loaded runtime, or to null if loading failed. */
  readonly #opened: Promise<StateMachineRuntime<Command, Rec, Reply, View> | null>
  #isLoaded = false
  #runtime: StateMachineRuntime<Command, Rec, Reply, View> | null = null
  /** The reason why the coordinator stopped, or null while it is running. */
  #stopReason: 'closing' | 'lead-ended' | null = null
  #reportedView: View | undefined
  #reportedEnd = -1
  #isPausing = false

  /** Returns the error message if the replica's coordinator is offline because it failed to apply a record. */
  static failureOf(replica: Replica): string | null {
    return Coordinator.#failures.get(replica) ?? null
  }

  constructor(options: CoordinatorOptions<Command, Rec, Reply, View>) {
    this.#options = options
    const { replica, batchEncoder, snapshots, latestOnly, clock, events, hasLease } = options
    const stored =
      snapshots === undefined
        ? null
        : new StateSnapshotStore({ disk: snapshots.disk, clock, events, batchEncoder }, replica)
    const onLeadEnded = (): void => this.#onLeadershipLost()
    this.#stateLog =
      latestOnly === undefined
        ? new PartitionStateLog(replica, batchEncoder, hasLease, onLeadEnded, stored)
        : new LatestRecordStateLog({ ...options, ...latestOnly }, onLeadEnded)
    this.#opened = this.#open()
  }

  /** Loads the state machine from the log. If a record cannot be applied, only this coordinator goes offline. */
  async #open(): Promise<StateMachineRuntime<Command, Rec, Reply, View> | null> {
    const { create, records, clock, onView, onLoaded, events, topic, replica } = this.#options
    try {
      const runtime = await StateMachineRuntime.open<Command, Rec, Reply, View>({
        create,
        records,
        isVerified: this.#options.isVerified,
        journal: this.#stateLog,
        clock,
        snapshotBytes: this.#options.snapshots?.everyBytes ?? Number.POSITIVE_INFINITY,
        snapshotMs: snapshotRenewalIntervalMs(replica),
        onCommitted: (view, end) => this.#report(view, end),
        onTimerReply: this.#options.onTimerReply,
        onFailed: (error) => this.#goOffline(error),
        onUndecided: (error) => {
          events.error('command-failed', { topic, partition: replica.partition, why: String(error) })
        },
      })
      this.#isLoaded = true
      this.#runtime = runtime
      onView(runtime.committedView)
      onLoaded()
      return runtime
    } catch (error) {
      this.#goOffline(error)
      return null
    }
  }

  /** Passes a view to the owner. If neither the view nor the log has changed, only a reload has happened. */
  #report(view: View, end: number): void {
    const { onView, timers } = this.#options
    if (view !== this.#reportedView || end !== this.#reportedEnd) {
      this.#reportedView = view
      this.#reportedEnd = end
      return onView(view)
    }
    if (this.#isPausing) return
    this.#isPausing = true
    void timers.sleep(RELOAD_PAUSE_MS).then(() => {
      this.#isPausing = false
      if (this.isActive && !this.hasEnded) onView(this.#runtime!.committedView)
    })
  }

  /** Whether the state machine has all its state. It is loaded again after records that it applied were lost. */
  get isActive(): boolean {
    return this.#runtime?.phase === 'active'
  }

  /** Whether the coordinator has stopped because leadership was lost or the broker is closing. */
  get hasEnded(): boolean {
    return this.#stopReason !== null
  }

  /** Waits for the runtime to load. Resolves to null if loading times out or has failed. */
  #waitUntilLoaded(): Promise<StateMachineRuntime<Command, Rec, Reply, View> | null> {
    return this.#isLoaded ? this.#opened : this.#options.timers.within(COMMIT_TIMEOUT_MS, this.#opened)
  }

  /**
   * Submits a command. Resolves to the reply once it is committed, or to `unknown-outcome` after a timeout. During a
   * planned move, the command is held and then refused, so that the caller can repeat it at the next coordinator.
   */
  async submit(command: Command, onApplied?: (reply: Reply) => void): Promise<Reply | CoordinatorRefusal> {
    const runtime = await this.#waitUntilLoaded()
    const { handover } = this.#options.replica
    if (handover !== null) await handover
    const refusal = this.#refusal
    if (refusal !== null || runtime === null) return refusal ?? { kind: 'coordinator-loading' }
    const { failedWrites } = this.#stateLog
    const submitted = await this.#options.timers.within(COMMIT_TIMEOUT_MS, runtime.submit(command, onApplied))
    if (submitted === null) return { kind: 'unknown-outcome' }
    switch (submitted.kind) {
      case 'committed':
        return submitted.reply
      case 'refused':
        if (submitted.reason === 'undecided') return { kind: 'undecidable', why: submitted.why }
        if (submitted.reason === 'disk-full') return { kind: 'no-space' }
        return this.#refusal ?? { kind: submitted.reason === 'closed' ? 'closing' : 'coordinator-loading' }
      case 'lost':
        if (submitted.outcome === 'unknown') return { kind: 'unknown-outcome' }
        // Otherwise the lease had expired, although it may have been renewed since.
        return (
          this.#refusal ?? (this.#stateLog.failedWrites > failedWrites ? { kind: 'no-space' } : UNKNOWN_COORDINATOR)
        )
    }
  }

  /**
   * Read barrier. Resolves to null once everything applied so far is committed and this broker is confirmed as the
   * leader. Otherwise resolves to the error.
   */
  async confirmLeadership(): Promise<CoordinatorRefusal | null> {
    const runtime = await this.#waitUntilLoaded()
    const refusal = this.#refusal
    if (refusal !== null || runtime === null) return refusal ?? { kind: 'coordinator-loading' }
    const read = await this.#options.timers.within(
      COMMIT_TIMEOUT_MS,
      runtime.read(() => null),
    )
    return read?.kind === 'committed' ? null : (this.#refusal ?? UNKNOWN_COORDINATOR)
  }

  /** Returns the committed view of the state machine. */
  async view(): Promise<{ view: View } | CoordinatorRefusal> {
    const runtime = await this.#waitUntilLoaded()
    const refusal = this.#refusal ?? (this.#options.hasLease() ? null : UNKNOWN_COORDINATOR)
    if (refusal !== null || runtime === null) return refusal ?? { kind: 'coordinator-loading' }
    return { view: runtime.committedView }
  }

  /**
   * Returns a function that maps the name of a state machine timer to its wall-clock due time. That function returns
   * null if the timer is not set or the state machine is not loaded.
   */
  async timerTimes(): Promise<(timer: string) => number | null> {
    const { clock } = this.#options
    const runtime = await this.#waitUntilLoaded()
    const offMs = clock.now() - clock.monotonic()
    return (timer) => {
      const dueMs = runtime?.dueMs(timer) ?? null
      return dueMs === null ? null : Math.round(dueMs + offMs)
    }
  }

  /**
   * Stops accepting commands. Resolves when all appended records are committed or lost, or the wait for followers has
   * timed out. The partition may be closed afterwards.
   */
  async close(): Promise<void> {
    const { clock } = this.#options
    this.#stopReason ??= 'closing'
    Coordinator.#failures.delete(this.#options.replica)
    // The timeout also applies while the coordinator is still loading. Loading depends on the followers too, because it
    // waits until the existing log records are committed.
    const cancel = clock.wakeAt(clock.monotonic() + CLOSE_TIMEOUT_MS, () => this.#stateLog.endLead())
    const runtime = await this.#opened
    await runtime?.close()
    cancel()
    this.#stateLog.close()
  }

  /** The error with which calls are currently rejected, or null if they are accepted. */
  get #refusal(): CoordinatorRefusal | null {
    const { topic, replica, notCoordinator } = this.#options
    // A coordinator is also closed when its replica moves to another broker.
    if (this.#stopReason === 'closing') return notCoordinator().leader === null ? { kind: 'closing' } : notCoordinator()
    if (this.#stopReason === 'lead-ended') return notCoordinator()
    const why = Coordinator.failureOf(replica)
    return why === null ? null : { kind: 'coordinator-offline', topic, partition: replica.partition, why }
  }

  /**
   * Handles loss of leadership. Pending calls fail with an unknown outcome, because the next leader may still commit
   * their records.
   */
  #onLeadershipLost(): void {
    // A close would otherwise wait for commits that this replica can no longer see.
    if (this.#stopReason === 'closing') void this.#opened.then(() => this.#stateLog.endLead())
    if (this.#stopReason !== null) return
    this.#stopReason = 'lead-ended'
    if (!this.#isLoaded) this.#stateLog.endLead()
    void this.#opened.then((runtime) => {
      const closed = runtime?.close()
      this.#stateLog.endLead()
      return closed
    })
    this.#options.onEnded()
  }

  /**
   * Takes the coordinator offline after a stored record could not be applied. A reload would fail at the same record.
   */
  #goOffline(error: unknown): void {
    const { events, topic, replica, offlineEvent, onEnded } = this.#options
    if (this.#stopReason !== null) return
    const why = String(error)
    Coordinator.#failures.set(replica, why)
    events.error(offlineEvent, { topic, partition: replica.partition, why })
    onEnded()
  }
}
