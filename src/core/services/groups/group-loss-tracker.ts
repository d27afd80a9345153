// Notices the records that are deleted before a group reads them. A poll reports its own resets, and a periodic sweep
// covers the groups that have stopped.

import { forEachTimeSliced, limits } from '../../foundation/base/index.ts'
import { hasFeature } from '../../cluster/metadata/index.ts'
import type { OutOfRangeOffsetReset } from '../../data/contracts/index.ts'
import type { FetchService } from '../../data/fetch/index.ts'
import type { TopicRouter } from '../../data/replicas/index.ts'
import type { Clock, EventLogger } from '../../foundation/ports/index.ts'
import { PeriodicTask, type Timers } from '../../foundation/timers/index.ts'
import type { CoordinatorRegistry } from '../coordinator/index.ts'
import { fetchOffsetBounds } from './end-offsets.ts'
import type { GroupCoordinator } from './group-coordinator.ts'
import type { CommittedOffset, NoteLossCommand } from './machine/commands.ts'
import type { GroupLosses } from './machine/state/records.ts'

interface GroupLossContext {
  readonly routes: TopicRouter
  readonly fetchPath: FetchService
  readonly clock: Clock
  readonly timers: Timers
  readonly events: EventLogger
  readonly coordinators: () => CoordinatorRegistry<GroupCoordinator>
}

const SWEEP_INTERVAL_MS = 30_000
/** The grace period of an idle group is stored in this many steps. A restart repeats at most one of them. */
const GRACE_STEPS = 168

export class GroupLossTracker {
  readonly task: PeriodicTask
  readonly #context: GroupLossContext
  /** The running time since the last step of the grace periods. */
  #elapsedMs = 0

  constructor(context: GroupLossContext) {
    this.#context = context
    this.task = new PeriodicTask(context.timers, SWEEP_INTERVAL_MS, () => this.#sweep())
  }

  /** Returns the losses of a group that this broker coordinates, or null if it has none. */
  of(group: string): GroupLosses | null {
    const losses = this.#context.coordinators().localCoordinator(group)?.lossesOf(group) ?? null
    return losses?.lost === 0 ? null : losses
  }

  *all(): Generator<[group: string, losses: GroupLosses]> {
    for (const coordinator of this.#context.coordinators().all()) {
      for (const group of coordinator.groups.keys()) {
        const losses = coordinator.lossesOf(group)
        if (losses !== null) yield [group, losses]
      }
    }
  }

  noteResets(group: string, resets: readonly OutOfRangeOffsetReset[]): void {
    for (const { topic, from, refusal } of resets) {
      const topicId = this.#context.routes.image.topicNamed(topic)?.id
      if (topicId !== undefined && refusal.kind === 'below-start')
        void this.#note({
          group,
          topicId,
          partition: refusal.partition,
          from: from ?? refusal.offset,
          until: refusal.logStartOffset,
        })
    }
  }

  async #sweep(): Promise<void> {
    const { coordinators, fetchPath, clock } = this.#context
    const stopped = new Map<string, { group: string; offset: CommittedOffset }[]>()
    for (const coordinator of coordinators().all()) {
      await forEachTimeSliced(clock, coordinator.committed(), ({ group, offsets }) => {
        // A member may have read more than it has committed.
        if (coordinator.groups.get(group)?.members.size !== 0) return
        for (const offset of offsets)
          stopped.getOrInsert(`${offset.topicId}/${offset.partition}`, []).push({ group, offset })
      })
    }
    for (const readers of stopped.values()) {
      if (this.task.isClosed) return
      const { topicId, partition } = readers[0].offset
      const bounds = await fetchOffsetBounds(fetchPath, topicId, partition)
      if ('kind' in bounds) continue
      for (const {
        group,
        offset: { nextOffset: from, committedAt },
      } of readers) {
        // Kafka clients commit the offset after their last record, which can be that of a marker.
        const isBlank = from >= bounds.visibleEnd && clock.now() - committedAt > SWEEP_INTERVAL_MS
        const until = isBlank ? bounds.nextOffset : bounds.logStartOffset
        if (from >= until) continue
        await this.#note({ group, topicId, partition, from, until, isBlank })
        await fetchPath.waiting.yieldToEventLoop()
      }
      await fetchPath.waiting.yieldToEventLoop()
    }
    await this.#sweepIdle([...stopped.values()].flat())
    await this.#advanceGracePeriods()
  }

  async #advanceGracePeriods(): Promise<void> {
    const { coordinators, routes } = this.#context
    if (!hasFeature(routes.image, 'jobOutcomes')) return
    const elapsedMs = (this.#elapsedMs += SWEEP_INTERVAL_MS)
    if (elapsedMs < limits.GROUP_IDLE_GRACE_MS / GRACE_STEPS) return
    this.#elapsedMs = 0
    for (const coordinator of coordinators().all())
      for (const [group, usedAt] of coordinator.idleGroups())
        if (coordinator.graceLeftMs(group, usedAt) > 0)
          await coordinator.submit({ kind: 'note-idle', group, elapsedMs })
  }

  /** Sparse cleaning passes an idle group without raising the start of the log. */
  async #sweepIdle(stopped: readonly { group: string; offset: CommittedOffset }[]): Promise<void> {
    const { coordinators, fetchPath, routes } = this.#context
    const idle = new Set([...coordinators().all()].flatMap((one) => [...one.idleGroups().keys()]))
    for (const [topicId, readers] of Map.groupBy(
      stopped.filter(({ group }) => idle.has(group)),
      ({ offset }) => offset.topicId,
    )) {
      const topic = routes.image.topicById(topicId)
      if (topic === null || this.task.isClosed) continue
      const statuses = await fetchPath.statuses(topic)
      for (const { group, offset } of readers) {
        const { partition, nextOffset: from } = offset
        const until = statuses.get(partition)?.cleanedEnd ?? 0
        if (from < until) await this.#note({ group, topicId, partition, from, until })
      }
      await fetchPath.waiting.yieldToEventLoop()
    }
  }

  async #note(loss: Omit<NoteLossCommand, 'kind'>): Promise<void> {
    const { coordinators, routes, events } = this.#context
    const { group, topicId, partition, until } = loss
    if (!hasFeature(routes.image, 'jobOutcomes')) return
    const reply = await coordinators()
      .localCoordinator(group)
      ?.submit({ kind: 'note-loss', ...loss })
    if (reply?.kind !== 'loss-noted' || reply.count === 0) return
    const topic = routes.image.topicById(topicId)?.name ?? topicId
    events.warn('group-records-lost', { group, topic, partition, count: reply.count, from: until - reply.count, until })
  }
}
