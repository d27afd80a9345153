// Runs one state machine on one state log.
//
//                      elected
//   loading ──▶ following ──▶ active ──▶ loading (an append or leadership was lost: the state is dropped
//      │                                          and reloaded from the snapshot and the log)
//      └──────▶ failed (the stored data is unreadable)
//
// The leader applies records when it appends them, so each decision sees all earlier ones. Every reply and read
// therefore waits until all earlier appends are committed, so that no client sees state that could be lost. Replies
// that depend on a lost append resolve to `lost`. A request that wrote nothing also waits for leadership to be
// confirmed. Only a lazy decision (`StateMachineDecision.isLazy`) replies before it is written.
//
// A follower applies committed records and makes no decisions. A new leader first applies its entire log.

import { assert, Deque } from '../base/index.ts'
import type { Clock } from '../ports/index.ts'
import {
  RecordsReplacedError,
  SnapshotDiscardedError,
  type StateLog,
  type StateLogListener,
  type StateLogRefusal,
} from './state-log.ts'
import { totalRecordBytes, isDecisionWithinLimits, StateLogWriter } from './state-log-writer.ts'
import { MachineTimers } from './machine-timers.ts'
import {
  type StateMachineDecision,
  type StateMachine,
  type RecordCodec,
  type StoredRecord,
  RecordReplayError,
  type TimerChange,
} from './machine.ts'

export interface StateMachineRuntimeOptions<Command, Rec, Reply, View> {
  /** Creates an empty state machine. */
  create: () => StateMachine<Command, Rec, Reply, View>
  records: RecordCodec<Rec>
  /**
   * Selects the records that are decoded before they are written. A command fails if that throws, because no replica
   * could load its record. Select those that hold a user's settings and are rarely written.
   */
  isVerified?: ((record: Rec) => boolean) | undefined
  journal: StateLog
  clock: Clock
  /**
   * A snapshot is taken when the log has grown by at least this many bytes and by at least the size of the last
   * snapshot.
   */
  snapshotBytes: number
  /**
   * A snapshot is also taken when the last one reaches this age and the log has grown. By default there is no age
   * limit.
   */
  snapshotMs?: number
  /**
   * Called in order with each committed view of the state. The view reflects all records below offset `end`. Also
   * called after each load, and if `end` advanced and the view is unchanged.
   */
  onCommitted?: (view: View, end: number) => void
  /**
   * Called if a stored or newly decided record cannot be applied. The runtime enters `failed` and rejects all commands.
   */
  onFailed?: (error: unknown) => void
  /** Called if deciding a command throws. The command is rejected, and the state machine continues unchanged. */
  onUndecided?: (error: unknown) => void
  /** Lets the owner delay the command of a timer. It must call `submit` once. */
  runTimer?: (command: Command, submit: () => Promise<SubmitResult<Reply>>) => Promise<SubmitResult<Reply>>
  /** Receives the reply to each command that a timer has submitted, once it is committed. */
  onTimerReply?: ((command: Command, reply: Reply) => void) | undefined
}

export type StateMachineRuntimePhase = 'loading' | 'following' | 'active' | 'failed' | 'closed'

/**
 * The result of a command or read. `refused` means that nothing was changed. `lost` means that the reply depended on an
 * append that was lost. In that case, `outcome` indicates whether the append may still have been committed.
 */
export type SubmitResult<Reply> =
  | { kind: 'committed'; reply: Reply }
  | { kind: 'refused'; reason: Exclude<StateMachineRuntimePhase, 'active'> | StateLogRefusal['kind'] }
  | { kind: 'refused'; reason: 'undecided'; why: string }
  | { kind: 'lost'; outcome: 'none' | 'unknown' }

type PendingReplyOutcome = 'committed' | 'none' | 'unknown'

interface PendingReply<View> {
  /** The reply is released when all offsets below this one are committed. */
  end: number
  settle: (outcome: PendingReplyOutcome) => void
  /** The view to publish when `end` is committed. */
  view: View | undefined
}

interface SnapshotCapture<Rec> {
  nextOffset: number
  records: Iterable<Rec>
}

/**
 * Delay before a timer resubmits its command after the append was rejected. An append is rejected if, for example, the
 * disk is full or leadership is unconfirmed.
 */
const TIMER_RETRY_MS = 1_000
const NO_RECORDS: readonly StoredRecord[] = []

export class StateMachineRuntime<Command, Rec, Reply, View> implements StateLogListener {
  readonly #options: StateMachineRuntimeOptions<Command, Rec, Reply, View>
  #phase: StateMachineRuntimePhase = 'loading'
  #machine: StateMachine<Command, Rec, Reply, View>
  #timers: MachineTimers<Command>
  /** Generation number of the current load. A load stops if a newer one has started. */
  #loadGeneration = 0
  /**
   * All records below this offset have been applied. While the runtime is active, the log end offset is used instead of
   * this field.
   */
  #appliedEnd = 0
  #isCatchingUp = false
  readonly #pendingReplies = new Deque<PendingReply<View>>()
  #committedView: View
  #publishedEnd = 0
  readonly #writer: StateLogWriter
  #capture: SnapshotCapture<Rec> | null = null
  #isSaving = false
  /** Size of the last snapshot, or 0 if there is none. */
  #savedBytes = 0
  /** Monotonic time at which the last snapshot was taken or loaded. */
  #savedMs = 0
  /** Cancels the timer that fires when the last snapshot reaches its maximum age. */
  #cancelSnapshotTimer: (() => void) | null = null

  private constructor(options: StateMachineRuntimeOptions<Command, Rec, Reply, View>) {
    this.#options = options
    this.#writer = new StateLogWriter(
      options.journal,
      options.clock,
      () => void this.#replyWhenCommitted(null, this.#machine.view()),
    )
    this.#machine = options.create()
    this.#timers = this.#newTimers()
    this.#committedView = this.#machine.view()
  }

  /** Loads the state machine and resolves when it is active or following. Rejects if the stored data is unreadable. */
  static async open<Command, Rec, Reply, View>(
    options: StateMachineRuntimeOptions<Command, Rec, Reply, View>,
  ): Promise<StateMachineRuntime<Command, Rec, Reply, View>> {
    const runtime = new StateMachineRuntime(options)
    options.journal.listen(runtime)
    await runtime.#loadState()
    return runtime
  }

  get phase(): StateMachineRuntimePhase {
    return this.#phase
  }

  /** The latest view that contains only committed records. */
  get committedView(): View {
    return this.#committedView
  }

  /** Returns the monotonic time at which the named timer fires, or null if it is not set. */
  dueMs(timer: string): number | null {
    return this.#timers.dueMs(timer)
  }

  /**
   * `onApplied` is called if the command's records were appended and applied, so that a further command can share their
   * commit. It is not called on an only replica. A lazy decision waits for no commit there, so its timers would run while
   * the caller still waits for this one.
   */
  submit(command: Command, onApplied?: (reply: Reply) => void): Promise<SubmitResult<Reply>> {
    if (this.#phase !== 'active') return Promise.resolve({ kind: 'refused', reason: this.#phase })
    const { clock, journal } = this.#options
    let decision: StateMachineDecision<Rec, Reply, Command>
    let encoded: readonly StoredRecord[]
    try {
      decision = this.#machine.decide(command, clock.now(), this.#writer.endOffset)
      encoded = this.#encode(decision.records)
    } catch (error) {
      // `decide` does not change the state, so it is safe to continue. Clients and timers repeat commands, so crashing
      // here would cause a crash loop.
      this.#options.onUndecided?.(error)
      return Promise.resolve({ kind: 'refused', reason: 'undecided', why: String(error) })
    }
    const { records, reply, timers, isLazy = false } = decision
    if (records.length === 0) {
      if (timers !== undefined) this.#timers.change(timers)
      return this.#replyWhenConfirmed(reply)
    }
    const isPostponed = isLazy === 'always' || (isLazy && journal.isOnlyReplica)
    const appended = isPostponed ? this.#writer.postpone(encoded) : this.#writer.append(encoded)
    if (appended.kind !== 'appended') return Promise.resolve({ kind: 'refused', reason: appended.kind })
    let view: View
    try {
      view = this.#applyOwn(records, encoded, appended.baseOffset)
    } catch (error) {
      // The records are already in the log, and a reload would fail on them too.
      this.#takeOffline(error)
      return Promise.resolve({ kind: 'lost', outcome: 'unknown' })
    }
    if (timers !== undefined) this.#timers.change(timers)
    if (!journal.isOnlyReplica) onApplied?.(reply)
    return isPostponed ? Promise.resolve({ kind: 'committed', reply }) : this.#replyWhenCommitted(reply, view)
  }

  /** Runs `query` on the current state and resolves once that state is committed. */
  read<Result>(query: (view: View) => Result): Promise<SubmitResult<Result>> {
    if (this.#phase !== 'active') return Promise.resolve({ kind: 'refused', reason: this.#phase })
    return this.#replyWhenConfirmed(query(this.#machine.view()))
  }

  /** Stops accepting commands and resolves when every append is either committed or lost. */
  async close(): Promise<void> {
    const wasActive = this.#phase === 'active'
    this.#phase = 'closed'
    this.#loadGeneration++
    this.#timers.close()
    this.#cancelSnapshotTimer?.()
    if (!wasActive) return
    this.#writer.flush()
    // Drop the records that could not be flushed. They belong to decisions with `isLazy` set, whose records are allowed
    // to be lost.
    this.#writer.clear()
    await this.#replyWhenCommitted(null)
  }

  onCommitted(end: number): void {
    for (
      let parked = this.#pendingReplies.first();
      parked !== undefined && parked.end <= end;
      parked = this.#pendingReplies.first()
    ) {
      this.#pendingReplies.shift()
      this.#publish(parked.view, parked.end)
      parked.settle('committed')
    }
    if (this.#phase === 'active') this.#publish(undefined, end)
    this.#saveCapture()
    if (this.#phase === 'following') this.#catchUp()
  }

  onLeading(): void {
    if (this.#phase === 'following') this.#catchUp()
  }

  onRestored(end: number): void {
    if (this.#phase === 'closed' || this.#phase === 'failed' || this.#appliedEnd >= end) return
    this.#capture = null
    this.#reload()
  }

  onLost(from: number, outcome: 'none' | 'unknown'): void {
    const lost: PendingReply<View>[] = []
    for (
      let parked = this.#pendingReplies.last();
      parked !== undefined && parked.end > from;
      parked = this.#pendingReplies.last()
    ) {
      this.#pendingReplies.pop()
      lost.push(parked)
    }
    for (const parked of lost.reverse()) parked.settle(outcome)
    if (this.#capture !== null && this.#capture.nextOffset > from) this.#capture = null
    if (this.#phase === 'closed' || this.#phase === 'failed') return
    this.#reload()
  }

  // --- Loading ---

  #reload(): void {
    this.#loadState().catch((error: unknown) => this.#options.onFailed?.(error))
  }

  async #loadState(): Promise<void> {
    const { create, records, journal } = this.#options
    const load = ++this.#loadGeneration
    this.#phase = 'loading'
    this.#timers.close()
    this.#writer.clear()
    const timers = this.#newTimers()
    const machine = create()
    try {
      let savedBytes = 0
      const from = await journal.readSnapshot((stored) => {
        savedBytes += totalRecordBytes([stored])
        timers.change(applyStoredRecord(machine, records, stored, null))
      })
      if (load !== this.#loadGeneration) return
      this.#machine = machine
      this.#timers = timers
      this.#appliedEnd = from
      this.#savedBytes = savedBytes
      this.#savedMs = this.#options.clock.monotonic()
      this.#writer.writtenBytes = 0
      await this.#applyThrough(load)
    } catch (error) {
      return this.#onLoadError(load, error)
    }
    // A standalone broker commits its log by syncing it. Wait for that, so that the view is available when `open`
    // resolves.
    if (load === this.#loadGeneration && this.phase === 'active') await this.#replyWhenCommitted(null)
  }

  /** Applies new records after a commit or an election. Only one catch-up runs at a time. */
  #catchUp(): void {
    if (this.#isCatchingUp) return
    this.#isCatchingUp = true
    const load = this.#loadGeneration
    this.#applyThrough(load)
      .catch((error: unknown) => this.#onLoadError(load, error))
      .finally(() => {
        this.#isCatchingUp = false
        if (this.#phase === 'following' && this.#appliedEnd < this.#readableEnd) this.#catchUp()
      })
      .catch((error: unknown) => this.#options.onFailed?.(error))
  }

  get #readableEnd(): number {
    const { journal } = this.#options
    return journal.isLeading ? journal.endOffset : journal.committedEnd
  }

  /** Applies the committed records (on the leader, all records), then enters the phase `active` or `following`. */
  async #applyThrough(load: number): Promise<void> {
    const { journal, records } = this.#options
    while (this.#appliedEnd < this.#readableEnd) {
      const end = this.#readableEnd
      await journal.read(this.#appliedEnd, end, (stored, offset) => {
        if (load !== this.#loadGeneration) return
        this.#writer.writtenBytes += totalRecordBytes([stored])
        this.#timers.change(applyStoredRecord(this.#machine, records, stored, offset))
      })
      if (load !== this.#loadGeneration) return
      this.#appliedEnd = end
      if (journal.isLeading) continue
      this.#captureAt(end)
      this.#saveCapture()
    }
    if (!journal.isLeading) {
      this.#phase = 'following'
      this.#publish(this.#machine.view(), this.#appliedEnd)
      return
    }
    this.#phase = 'active'
    this.#timers.start()
    this.#captureAt(this.#appliedEnd)
    this.#saveCapture()
    void this.#replyWhenCommitted(null, this.#machine.view())
  }

  /** Starts again if another snapshot has become the one to load. Any other error of the current load is final. */
  #onLoadError(load: number, error: unknown): Promise<void> | undefined {
    if (load !== this.#loadGeneration) return undefined
    if (error instanceof SnapshotDiscardedError || error instanceof RecordsReplacedError) return this.#loadState()
    this.#phase = 'failed'
    this.#timers.close()
    throw error
  }

  #newTimers(): MachineTimers<Command> {
    return new MachineTimers(this.#options.clock, (timer, command) => this.#onTimer(timer, command))
  }

  #onTimer(timer: string, command: Command): void {
    const timers = this.#timers
    const submit = (): Promise<SubmitResult<Reply>> => this.submit(command)
    void (this.#options.runTimer?.(command, submit) ?? submit()).then((submitted) => {
      if (submitted.kind === 'committed') return this.#options.onTimerReply?.(command, submitted.reply)
      // Do not retry if the state was reloaded in the meantime. A reload restarts the timers with their full duration.
      const isRefused = submitted.kind === 'refused' && submitted.reason !== 'undecided'
      if (isRefused && timers === this.#timers) timers.set({ timer, afterMs: TIMER_RETRY_MS, command })
    })
  }

  // --- Appending ---

  #encode(records: readonly Rec[]): readonly StoredRecord[] {
    if (records.length === 0) return NO_RECORDS
    const { records: codec, isVerified } = this.#options
    const encoded = records.map((record) => {
      const stored = codec.encode(record)
      if (isVerified?.(record) === true) codec.decode(stored)
      return stored
    })
    assert(isDecisionWithinLimits(encoded), 'a decision fits one batch; what does not is decided in steps')
    return encoded
  }

  #applyOwn(records: readonly Rec[], encoded: readonly StoredRecord[], baseOffset: number): View {
    let offset = baseOffset
    for (const [i, record] of records.entries()) {
      this.#timers.change(this.#machine.apply(record, offset))
      offset += encoded[i].run?.count ?? 1
    }
    assert(offset === this.#writer.endOffset, 'the journal takes one batch at a time')
    if (!this.#writer.hasPostponed) this.#captureAt(offset)
    return this.#machine.view()
  }

  #takeOffline(error: unknown): void {
    this.#phase = 'failed'
    this.#loadGeneration++
    this.#timers.close()
    this.#writer.clear()
    this.#options.onFailed?.(error)
  }

  /**
   * Delays the reply to a request that wrote nothing. The reply is released when all earlier appends are committed and
   * leadership is confirmed.
   */
  async #replyWhenConfirmed<Result>(result: Result): Promise<SubmitResult<Result>> {
    const confirmed = this.#options.journal.confirm()
    const parked = await this.#replyWhenCommitted(result)
    if (parked.kind === 'lost' || (confirmed !== null && !(await confirmed))) return { kind: 'lost', outcome: 'none' }
    return parked
  }

  #replyWhenCommitted<Result>(reply: Result, view?: View): Promise<SubmitResult<Result>> {
    const end = this.#options.journal.endOffset
    if (this.#pendingReplies.count === 0 && this.#options.journal.committedEnd >= end) {
      this.#publish(view, end)
      return Promise.resolve({ kind: 'committed', reply })
    }
    return new Promise((resolve) => {
      const settle = (outcome: PendingReplyOutcome): void =>
        resolve(outcome === 'committed' ? { kind: 'committed', reply } : { kind: 'lost', outcome })
      this.#pendingReplies.push({ end, settle, view })
    })
  }

  /** Publishes the committed view and offset. Without `view`, the current one is retained. Null is a valid view. */
  #publish(view: View | undefined, end: number): void {
    if (view === undefined && end <= this.#publishedEnd) return
    if (view !== undefined) this.#committedView = view
    this.#publishedEnd = Math.max(this.#publishedEnd, end)
    this.#options.onCommitted?.(this.#committedView, this.#publishedEnd)
  }

  // --- Snapshots ---

  #captureAt(nextOffset: number): void {
    const { clock, snapshotBytes, snapshotMs = Infinity } = this.#options
    const { writtenBytes } = this.#writer
    const mayAge = this.#savedBytes > 0 && writtenBytes > 0 && snapshotMs < Infinity
    const isOld = mayAge && clock.monotonic() - this.#savedMs >= snapshotMs
    const isDue = isOld || writtenBytes >= Math.max(snapshotBytes, this.#savedBytes)
    if (mayAge && !isDue)
      this.#cancelSnapshotTimer ??= clock.wakeAt(this.#savedMs + snapshotMs, () => this.#snapshotByAge())
    if (!isDue || this.#capture !== null || this.#isSaving) return
    this.#savedMs = clock.monotonic()
    this.#capture = { nextOffset, records: this.#machine.snapshot() }
    this.#writer.writtenBytes = 0
  }

  /**
   * Takes a snapshot when the last one has reached its maximum age. A timer triggers this, because the next append may
   * not come for a long time.
   */
  #snapshotByAge(): void {
    this.#cancelSnapshotTimer = null
    if (this.#phase !== 'active' || this.#writer.hasPostponed) return
    this.#captureAt(this.#options.journal.endOffset)
    this.#saveCapture()
  }

  /**
   * Saves the captured snapshot once its offset is committed, so that a snapshot never contains state that could be
   * lost.
   */
  #saveCapture(): void {
    const { journal } = this.#options
    const capture = this.#capture
    if (capture === null || capture.nextOffset > journal.committedEnd) return
    this.#capture = null
    this.#isSaving = true
    this.#savedBytes = 0
    journal
      .saveSnapshot(capture.nextOffset, this.#encodedEach(capture.records))
      // If the disk is too full for the snapshot, the log keeps growing. The next snapshot is attempted at the usual
      // threshold.
      .finally(() => {
        this.#isSaving = false
      })
      .catch((error: unknown) => this.#options.onFailed?.(error))
  }

  *#encodedEach(records: Iterable<Rec>): Iterable<StoredRecord> {
    for (const record of records) {
      const stored = this.#options.records.encode(record)
      this.#savedBytes += totalRecordBytes([stored])
      yield stored
    }
  }
}

/**
 * Decodes and applies a stored record, wrapping any error in `RecordReplayError`. `offset` is null for a snapshot
 * record.
 */
function applyStoredRecord<Command, Rec>(
  machine: StateMachine<Command, Rec, unknown, unknown>,
  records: RecordCodec<Rec>,
  stored: StoredRecord,
  offset: number | null,
): readonly TimerChange<Command>[] {
  try {
    return machine.apply(records.decode(stored), offset ?? 0)
  } catch (error) {
    throw new RecordReplayError(offset, error)
  }
}
