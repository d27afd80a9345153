// A coordinator: one machine on the log of one partition of an internal topic, for as long as this broker leads the partition.
// Groups, transactions, queues and schedules each give it a machine and the codec of its records; loading, waiting for commits,
// failing and the end of the lead are the same for all of them and are here.
//
// What it answers is committed. Calls wait while it loads. After the lead has ended, or the machine could not apply what is
// stored, it answers every call with that refusal, and its owner replaces it when the partition is led again.

import { type Machine, type RecordCodec, Runtime } from '../machine/index.ts'
import type { Timers } from '../timers/index.ts'
import type { Clock, Disk, Events } from '../ports/index.ts'
import type { Replica } from '../replicas/index.ts'
import type { CoordinatorRefusal, NotCoordinator } from '../contracts/index.ts'
import type { JournalPen } from './journal-pen.ts'
import { MachineSnapshots, renewalMs } from './machine-snapshots.ts'
import { PartitionJournal } from './partition-journal.ts'

export type { CoordinatorRefusal, NotCoordinator } from '../contracts/index.ts'

/** The lease has run out: another broker may coordinate by now, and this one has not heard of it. */
const NOBODY_YET: NotCoordinator = { kind: 'not-coordinator', leader: null }

/** How long a caller waits for a commit, which may need followers that are away. */
const ANSWER_MS = 10_000

/** How long a close waits for followers, which may be gone for good. */
const CLOSE_MS = 1_000

/** The machine of a coordinator, and what it tells its owner. */
export interface CoordinatorOptions<Command, Rec, Reply, View> {
  readonly topic: string
  /** The event that says that the machine cannot apply what is stored. */
  readonly offlineEvent: `${'groups' | 'queues' | 'transactions' | 'schedules' | 'archive'}-unreadable`
  readonly replica: Replica
  readonly clock: Clock
  readonly timers: Timers
  readonly events: Events
  readonly pen: JournalPen
  /** For machines whose logs are long; the others read them whole. */
  readonly snapshots?: { readonly disk: Disk; readonly everyBytes: number }
  /** Makes an empty machine, once for each load. */
  readonly create: () => Machine<Command, Rec, Reply, View>
  readonly records: RecordCodec<Rec>
  /** Receives each committed view, in order. */
  readonly onView: (view: View) => void
  /** The machine is loaded for the first time. */
  readonly onLoaded: () => void
  /** The lead has ended or the machine has failed: calls that are held back have to be answered now. */
  readonly onEnded: () => void
  /** Names the broker that leads the partition now. */
  readonly notCoordinator: () => NotCoordinator
  /** Whether no other broker can lead by now. Without it, what wrote nothing is not answered. */
  readonly hasLease: () => boolean
}

export class Coordinator<Command, Rec, Reply, View> {
  readonly #options: CoordinatorOptions<Command, Rec, Reply, View>
  readonly #journal: PartitionJournal
  /** Null when what is stored could not be loaded. */
  readonly #opened: Promise<Runtime<Command, Rec, Reply, View> | null>
  #isLoaded = false
  /** Why it answers nothing any more; null while it does. */
  #end: 'closing' | 'lead-ended' | null = null
  /** What the machine could not apply. */
  #failure: string | null = null

  constructor(options: CoordinatorOptions<Command, Rec, Reply, View>) {
    this.#options = options
    const { replica, pen, snapshots, clock, events, hasLease } = options
    const stored =
      snapshots === undefined ? null : new MachineSnapshots({ disk: snapshots.disk, clock, events, pen }, replica)
    this.#journal = new PartitionJournal(replica, pen, hasLease, () => this.#leadEnded(), stored)
    this.#opened = this.#open()
  }

  /** Loads the machine from the log. A log that cannot be applied takes this coordinator offline, and no other. */
  async #open(): Promise<Runtime<Command, Rec, Reply, View> | null> {
    const { create, records, clock, onView, onLoaded, events, topic, replica } = this.#options
    try {
      const runtime = await Runtime.open<Command, Rec, Reply, View>({
        create,
        records,
        journal: this.#journal,
        clock,
        snapshotBytes: this.#options.snapshots?.everyBytes ?? Number.POSITIVE_INFINITY,
        snapshotMs: renewalMs(replica),
        onCommitted: onView,
        onFailed: (error) => this.#failed(error),
        onUndecided: (error) => {
          events.error('command-failed', { topic, partition: replica.partition, why: String(error) })
        },
      })
      this.#isLoaded = true
      onView(runtime.committedView)
      onLoaded()
      return runtime
    } catch (error) {
      this.#failed(error)
      return null
    }
  }

  /** Whether it answers nothing any more because the lead has ended or the broker closes. */
  get hasEnded(): boolean {
    return this.#end !== null
  }

  /** Null: it still loads, or is offline. */
  #loaded(): Promise<Runtime<Command, Rec, Reply, View> | null> {
    return this.#isLoaded ? this.#opened : this.#options.timers.within(ANSWER_MS, this.#opened)
  }

  /** Resolves when the answer is committed, or to `unknown-outcome` where that takes too long. */
  async submit(command: Command): Promise<Reply | CoordinatorRefusal> {
    const runtime = await this.#loaded()
    const refusal = this.#refusal
    if (refusal !== null || runtime === null) return refusal ?? { kind: 'coordinator-loading' }
    const submitted = await this.#options.timers.within(ANSWER_MS, runtime.submit(command))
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
        return this.#refusal ?? (this.#options.hasLease() ? { kind: 'no-space' } : NOBODY_YET)
    }
  }

  /** Resolves when all that is applied by now is committed, and no other broker led; or to why that is not known. Null: it is so. */
  async sure(): Promise<CoordinatorRefusal | null> {
    const runtime = await this.#loaded()
    const refusal = this.#refusal
    if (refusal !== null || runtime === null) return refusal ?? { kind: 'coordinator-loading' }
    const read = await this.#options.timers.within(
      ANSWER_MS,
      runtime.read(() => null),
    )
    return read?.kind === 'committed' ? null : (this.#refusal ?? NOBODY_YET)
  }

  /** The machine as it is committed. */
  async view(): Promise<{ view: View } | CoordinatorRefusal> {
    const runtime = await this.#loaded()
    const refusal = this.#refusal ?? (this.#options.hasLease() ? null : NOBODY_YET)
    if (refusal !== null || runtime === null) return refusal ?? { kind: 'coordinator-loading' }
    return { view: runtime.committedView }
  }

  /** Tells when a timer of the machine fires, by the wall clock. Null: it is not set, or the machine is not loaded. */
  async timerTimes(): Promise<(timer: string) => number | null> {
    const { clock } = this.#options
    const runtime = await this.#loaded()
    const offMs = clock.now() - clock.monotonic()
    return (timer) => {
      const dueMs = runtime?.dueMs(timer) ?? null
      return dueMs === null ? null : Math.round(dueMs + offMs)
    }
  }

  /**
   * Takes no more work; resolves when what was appended is committed or lost, or its outcome is unknown because no follower has taken it
   * in time. The partition is closed after this.
   */
  async close(): Promise<void> {
    const { clock } = this.#options
    this.#end ??= 'closing'
    // Loading, too, ends when what was found in the log is committed, which needs followers.
    const cancel = clock.wakeAt(clock.monotonic() + CLOSE_MS, () => this.#journal.endLead())
    const runtime = await this.#opened
    await runtime?.close()
    cancel()
    this.#journal.close()
  }

  /** Why calls are refused now; null while the machine takes them. */
  get #refusal(): CoordinatorRefusal | null {
    const { topic, replica, notCoordinator } = this.#options
    if (this.#end === 'closing') return { kind: 'closing' }
    if (this.#end === 'lead-ended') return notCoordinator()
    if (this.#failure === null) return null
    return { kind: 'coordinator-offline', topic, partition: replica.partition, why: this.#failure }
  }

  /** What is appended and not committed may be committed under the next leader: those calls are told that it is unknown. */
  #leadEnded(): void {
    if (this.#end !== null) return
    this.#end = 'lead-ended'
    if (!this.#isLoaded) this.#journal.endLead()
    void this.#opened.then((runtime) => {
      const closed = runtime?.close()
      this.#journal.endLead()
      return closed
    })
    this.#options.onEnded()
  }

  /** The machine cannot apply a stored record: it would stop at the same record at every load, so it stays offline. */
  #failed(error: unknown): void {
    const { events, topic, replica, offlineEvent, onEnded } = this.#options
    if (this.#end !== null) return
    this.#failure = String(error)
    events.error(offlineEvent, { topic, partition: replica.partition, why: this.#failure })
    onEnded()
  }
}
