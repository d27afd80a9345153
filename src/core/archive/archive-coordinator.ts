// The coordinator of what is archived, of the partitions whose names hash to one partition of `__archive`: a generic coordinator with the
// archive machine. It alone removes objects, and only those that the machine says, committed, have to go.

import type { ArchiveCommand, ArchiveReply } from './machine/commands.ts'
import { ArchiveMachine, type ArchivedStart, type ArchivedTopics } from './machine/archive-machine.ts'
import { type ArchiveRecord, archiveRecords } from './machine/records.ts'
import { ARCHIVE_TOPIC } from '../cluster/index.ts'
import type { Timed, Timers } from '../timers/index.ts'
import { ArchiveError, type Clock, type Events } from '../ports/index.ts'
import { Coordinator, type CoordinatorRefusal, type NotCoordinator, type JournalPen } from '../coordinator/index.ts'
import type { Replica } from '../replicas/index.ts'
import type { ArchiveStore } from './archive-store.ts'

/** How often it is looked whether objects have to go. */
const SWEEP_MS = 10_000

export interface ArchiveCoordinatorContext {
  readonly clock: Clock
  readonly events: Events
  readonly timers: Timers
  readonly pen: JournalPen
  /** Null: this broker has no storage, and leaves objects for one that has. */
  readonly store: ArchiveStore | null
  readonly topics: ArchivedTopics
  readonly notCoordinator: (partition: number) => NotCoordinator
  readonly hasLease: () => boolean
  /** Whether the storage is this cluster's to write to. Rejects with `ArchiveError`. */
  isOurs(): Promise<boolean>
  isStillOurs(): Promise<boolean>
}

export class ArchiveCoordinator implements Timed {
  /** Of `__archive`. */
  readonly partition: number
  readonly #context: ArchiveCoordinatorContext
  readonly #coordinator: Coordinator<ArchiveCommand, ArchiveRecord, ArchiveReply, null>
  /** The machine of the latest load. */
  #machine: ArchiveMachine | null = null
  /** Removed once, and kept in mind as an upload may bring them back. */
  readonly #removed = new Set<string>()
  #sweeping: Promise<void> = Promise.resolve()

  constructor(replica: Replica, context: ArchiveCoordinatorContext) {
    this.#context = context
    this.partition = replica.partition
    const { clock, timers, events, pen, notCoordinator, hasLease, topics } = context
    this.#coordinator = new Coordinator({
      topic: ARCHIVE_TOPIC,
      offlineEvent: 'archive-unreadable',
      replica,
      clock,
      timers,
      events,
      pen,
      hasLease,
      create: () => (this.#machine = new ArchiveMachine(topics)),
      records: archiveRecords,
      onView: () => {},
      onLoaded: () => this.#later(),
      onEnded: () => {},
      notCoordinator: () => notCoordinator(replica.partition),
    })
  }

  /** Objects that have to go. */
  get deadCount(): number {
    return this.#machine?.deadCount ?? 0
  }

  /** Of partitions that begin in the midst of an object. */
  starts(): Iterable<ArchivedStart> {
    return this.#machine?.starts() ?? []
  }

  /** Resolves when the answer is committed. */
  submit(command: ArchiveCommand): Promise<ArchiveReply | CoordinatorRefusal> {
    return this.#coordinator.submit(command)
  }

  expire(): void {
    if (this.#coordinator.hasEnded) return
    this.#sweeping = this.#sweep()
      .catch((error: unknown) => {
        // The store has told of it, and the next sweep tries again.
        if (!(error instanceof ArchiveError)) throw error
      })
      .finally(() => this.#later())
  }

  async close(): Promise<void> {
    await this.#coordinator.close()
    await this.#sweeping
  }

  #later(): void {
    const { timers } = this.#context
    if (!this.#coordinator.hasEnded) timers.at(timers.nowMs() + SWEEP_MS, this)
  }

  /** What belongs to deleted topics has to go too; then objects are removed, and forgotten once they cannot come back. */
  async #sweep(): Promise<void> {
    for (;;) {
      const reply = await this.submit({ kind: 'refresh' })
      if (reply.kind !== 'refreshed') return
      if (!reply.isMore) break
    }
    const { store, clock } = this.#context
    if (store === null || this.deadCount === 0 || !(await this.#context.isOurs())) return
    while (!this.#coordinator.hasEnded) {
      const reply = await this.submit({ kind: 'read-dead' })
      if (reply.kind !== 'dead-read') return
      const gone: string[] = []
      const due = reply.objects.filter(({ object, until }) => until <= clock.now() || !this.#removed.has(object))
      // Another cluster may have taken the storage over, and these objects with it.
      if (due.length === 0 || !(await this.#context.isStillOurs())) return
      for (const { object, until } of due) {
        if (this.#coordinator.hasEnded) return
        const isLast = until <= clock.now()
        await store.remove(object)
        this.#removed.add(object)
        if (isLast) gone.push(object)
      }
      // In the empty folder of a disk that is not mounted any more every removal succeeds.
      if (gone.length === 0 || !(await this.#context.isStillOurs())) return
      const forgotten = await this.submit({ kind: 'forget-dead', objects: gone })
      if (forgotten.kind !== 'dead-forgotten') return
      for (const object of gone) this.#removed.delete(object)
    }
  }
}
