// The coordinator of what is scheduled in one partition of `__schedules`: a generic coordinator with the schedule machine, and around
// it the deliveries of each topic. When a loss has made the machine anew, so are the deliveries: what they did not finish is in it.

import { SCHEDULES_TOPIC } from '../cluster/index.ts'
import type { Disk } from '../ports/index.ts'
import type { ScheduleCommand, ScheduleReply } from './machine/commands.ts'
import { ScheduleMachine } from './machine/schedule-machine.ts'
import { type ScheduleRecord, scheduleRecords } from './machine/records.ts'
import { Coordinator, type CoordinatorRefusal, type NotCoordinator, type JournalPen } from '../coordinator/index.ts'
import type { Replica } from '../replicas/index.ts'
import type { DeliveryContext } from './delivery-host.ts'
import { Deliveries } from './deliveries.ts'
import { StoredRecords } from './stored-records.ts'

/** What all coordinators of schedules share. */
export interface ScheduleCoordinatorContext extends DeliveryContext {
  readonly pen: JournalPen
  readonly disk: Disk
  /** Growth of a log after which the machine is saved. */
  readonly snapshotBytes: number
  readonly notCoordinator: (partition: number) => NotCoordinator
  readonly hasLease: () => boolean
}

export class ScheduleCoordinator {
  readonly stored: StoredRecords
  readonly #context: ScheduleCoordinatorContext
  readonly #coordinator: Coordinator<ScheduleCommand, ScheduleRecord, ScheduleReply, null>
  /** The machine of the latest load, which may be under way. */
  #machine: ScheduleMachine
  #deliveries: Deliveries | null = null

  constructor(replica: Replica, context: ScheduleCoordinatorContext) {
    this.#context = context
    const { clock, timers, codec, events, pen, disk, snapshotBytes, notCoordinator, hasLease } = context
    this.stored = new StoredRecords(replica, codec, () => new Promise((resolve) => clock.nextTurn(resolve)))
    this.#machine = new ScheduleMachine(clock.now())
    this.#coordinator = new Coordinator({
      topic: SCHEDULES_TOPIC,
      offlineEvent: 'schedules-unreadable',
      replica,
      clock,
      timers,
      events,
      pen,
      hasLease,
      create: () => (this.#machine = new ScheduleMachine(clock.now())),
      records: scheduleRecords,
      snapshots: { disk, everyBytes: snapshotBytes },
      onView: () => this.#wake(),
      onLoaded: () => this.#wake(),
      onEnded: () => this.#deliveries?.end(),
      notCoordinator: () => notCoordinator(replica.partition),
    })
  }

  /** Resolves when the answer is committed. */
  submit(command: ScheduleCommand): Promise<ScheduleReply | CoordinatorRefusal> {
    return this.#coordinator.submit(command)
  }

  /** As it is applied, committed or not. */
  get machine(): ScheduleMachine {
    return this.#machine
  }

  get dueCount(): number {
    return this.#deliveries?.dueCount ?? 0
  }

  /** Topics were deleted. */
  topicRemoved(): void {
    this.#deliveries?.wakeAll()
  }

  #wake(): void {
    if (this.#deliveries?.machine !== this.#machine) {
      this.#deliveries?.end()
      this.#deliveries = new Deliveries(this.#context, this.#machine, this.stored, (command) => this.submit(command))
    }
    this.#deliveries.wake()
  }

  /** Takes no more work; resolves when all that was appended is committed or lost. */
  async close(): Promise<void> {
    this.#deliveries?.end()
    await this.#coordinator.close()
  }
}
