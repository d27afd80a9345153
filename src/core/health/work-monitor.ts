// Reports the unfinished work of this broker's queues and groups that cleanup is about to delete, or has deleted.

import { isBugInjected, limits, type TopicId, type AgePause } from '../foundation/base/index.ts'
import type { Broker } from '../broker/index.ts'
import {
  withHoldAge,
  retentionPeriodMs,
  retentionSizeBytes,
  type TopicConfig,
  compactsJobs,
  isArchived,
  jobRetentionMs,
} from '../cluster/metadata/index.ts'
import { FINDINGS_PER_CODE_MAX, type HealthFinding } from './finding.ts'
import { QUEUE_LOSS_REPORT_MS, sqsAdviceFor } from './coordinator-findings.ts'
import { DeadLetterMonitor } from './dead-letter-findings.ts'
import { collectStoppageFindings } from './stoppage-findings.ts'

/** An unfinished record of a queue or group. */
interface Work {
  readonly topicId: TopicId
  readonly partition: number
  readonly nextOffset: number
  readonly appendedAt: number
  readonly queue?: string
  readonly group?: string
  /** The time of its retry. */
  readonly dueAt?: number | undefined
  readonly isBacklog?: true
}

type Statuses = Awaited<ReturnType<Broker['statuses']>>

const CODES = [
  'work-at-risk',
  'work-lost',
  'group-idle',
  'delete-done-blocked',
  'work-overdue',
  'writes-refused',
  'harmful-change',
  'work-deleted',
  'erasure-overdue',
] as const
const MEASUREMENT_CACHE_MS = 2_000
const HOUR_MS = 3_600_000
const LOSS_REPORT_MS = 7 * 24 * HOUR_MS
/** A job on a compacted topic is reported once it has waited this long. */
const COMPACTION_EXPOSURE_MS = 60_000
const SIZE_ADVICE = 'Process the backlog, or raise `retentionBytes` of the topic, which overrides `keep`.'
const BACKLOG_ADVICE =
  'Start its workers, or delete the queue. The topic keeps the jobs, and refuses writes once a partition holds more ' +
  'than `overdueBytesMax` beyond its retention.'

export class WorkMonitor {
  readonly #broker: Broker
  readonly #deadLetters: DeadLetterMonitor
  #measured: readonly HealthFinding[] = []
  #measuring: Promise<void> = Promise.resolve()
  #nextAtMs = 0

  constructor(broker: Broker) {
    this.#broker = broker
    this.#deadLetters = new DeadLetterMonitor(broker)
  }

  get findings(): HealthFinding[] {
    const all = [...this.#measured, ...this.#losses()]
    return [...Map.groupBy(all, ({ code }) => code).values()].flatMap((alike) => alike.slice(0, FINDINGS_PER_CODE_MAX))
  }

  /** The number of findings with each code. */
  get counts(): [code: string, count: number][] {
    const { findings } = this
    return CODES.map((code) => [code, findings.filter((finding) => finding.code === code).length])
  }

  /** Refreshes the findings that need reads, unless they are recent. Concurrent calls share one measurement. */
  measure(): Promise<void> {
    if (this.#broker.monotonicMs() < this.#nextAtMs) return this.#measuring
    this.#nextAtMs = Infinity
    this.#measuring = this.#measure().finally(() => {
      this.#nextAtMs = this.#broker.monotonicMs() + MEASUREMENT_CACHE_MS
    })
    return this.#measuring
  }

  async #measure(): Promise<void> {
    const broker = this.#broker
    const [jobs] = await Promise.all([broker.queues.findExposedJobs(), broker.groups.lag.refresh()])
    const risks = new Map<string, HealthFinding>()
    for (const [topicId, works] of Map.groupBy<TopicId, Work>(
      [...jobs, ...broker.groups.lag.unread],
      (one) => one.topicId,
    )) {
      const topic = broker.image.topicById(topicId)
      if (topic === null) continue
      const { config } = broker.metadataRouteOf(topic)
      const statuses = retentionSizeBytes(config) === Infinity ? null : await broker.statuses(topic)
      for (const work of works.sort((a, b) => a.appendedAt - b.appendedAt)) {
        const risk = this.#assess(work, config, statuses, topic.config.agePause)
        if (risk === null) continue
        const subject = {
          topic: topic.name,
          ...(work.queue === undefined ? { group: work.group! } : { queue: work.queue }),
        }
        const owner =
          work.queue === undefined
            ? `Consumer group ${work.group} has unread records in topic ${topic.name}`
            : `Queue ${work.queue} of topic ${topic.name} has unfinished jobs`
        risks.getOrInsert(owner, {
          ...sqsAdviceFor(topic),
          ...risk,
          code: 'work-at-risk',
          subject,
          what: `${owner} ${risk.what}`,
        })
      }
    }
    this.#measured = [
      ...(await this.#undeliverableSchedules()),
      ...(await collectStoppageFindings(broker)),
      ...risks.values(),
      ...(await this.#deadLetters.measure(LOSS_REPORT_MS)),
      ...this.#idleGroups(),
      ...this.#ineffectiveDeleteDone(),
    ]
  }

  #assess(
    work: Work,
    config: TopicConfig,
    statuses: Statuses | null,
    pause: AgePause | undefined,
  ): Pick<HealthFinding, 'what' | 'doNext'> | null {
    const share = NARU_INJECT_BUGS && isBugInjected('miss-aging-work') ? 2 : limits.RETENTION_NOTICE_PERCENT / 100
    const agingFrom = work.appendedAt + (pause !== undefined && work.appendedAt < pause.until ? pause.ms : 0)
    const ageMs = this.#broker.nowMs() - agingFrom
    const holdMs = withHoldAge(config).retentionMs
    if (work.isBacklog && holdMs >= 0 && !isArchived(config) && ageMs >= share * holdMs)
      return { what: `that have waited for ${Math.floor(ageMs / HOUR_MS)} hours`, doNext: BACKLOG_ADVICE }
    const periodMs = work.queue === undefined ? retentionPeriodMs(config) : jobRetentionMs(config)
    const isDueLater = (work.dueAt ?? 0) >= agingFrom + periodMs
    if (isDueLater || ageMs >= share * periodMs) {
      const hoursLeft = Math.floor((periodMs - ageMs) / HOUR_MS)
      const deadline = hoursLeft < 2 ? 'within two hours' : `in ${hoursLeft} hours`
      return { what: `that retention may delete ${deadline}${isDueLater ? ', before their retry is due' : ''}` }
    }
    const status = statuses?.get(work.partition)
    if (status !== undefined) {
      const bytesPerOffset =
        status.bytes / Math.max(1, status.endOffset - (status.localStartOffset ?? status.startOffset))
      if (bytesPerOffset * (status.endOffset - work.nextOffset) >= share * retentionSizeBytes(config))
        return { what: `that are near the size limit of partition ${work.partition}`, doNext: SIZE_ADVICE }
    }
    const isExposed = work.queue !== undefined && compactsJobs(config)
    return isExposed && ageMs >= COMPACTION_EXPOSURE_MS
      ? { what: 'that compaction deletes if their keys are written again' }
      : null
  }

  async #undeliverableSchedules(): Promise<HealthFinding[]> {
    return Array.from(await this.#broker.schedules.crons.countUndeliverable(), ([topic, count]) => ({
      code: 'work-at-risk',
      subject: { topic },
      what:
        `Every occurrence of ${count} recurring schedule${count === 1 ? '' : 's'} is dropped, because topic ${topic} ` +
        (this.#broker.image.topicNamed(topic) === null ? 'does not exist' : 'rejects the record'),
      doNext:
        'Run `naru schedule list` to find them, and change their records or the topic. A record must fit in ' +
        '`recordBytesMax`, and on a compacted topic it needs a key and no TTL.',
    }))
  }

  *#idleGroups(): Generator<HealthFinding> {
    const { coordinators, lag } = this.#broker.groups
    for (const coordinator of coordinators.all()) {
      for (const [group, usedAt] of coordinator.idleGroups()) {
        const unread = lag.of(group)?.records ?? 0
        const days = Math.floor((this.#broker.nowMs() - usedAt) / (24 * HOUR_MS))
        const hoursLeft = Math.ceil(coordinator.graceLeftMs(group, usedAt) / HOUR_MS)
        const what =
          `Consumer group ${group} has not been used for ${days} days (unread records: ${unread}). ` +
          (hoursLeft > 0 ? `They count as unfinished for ${hoursLeft} more hours` : 'They now count as finished')
        if (unread > 0) yield { code: 'group-idle', subject: { group }, what }
      }
    }
  }

  #ineffectiveDeleteDone(): HealthFinding[] {
    const { queues, image } = this.#broker
    return [...queues.lackingDeleteDone].flatMap(([topicId, queue]): HealthFinding[] => {
      const topic = image.topicById(topicId)?.name
      const what = `Topic ${topic} keeps its finished jobs, because only some of its queues have deleteDone. Queue ${queue} does not`
      return topic === undefined ? [] : [{ code: 'delete-done-blocked', subject: { topic, queue }, what }]
    })
  }

  /** Yields the recent losses that `queue-records-lost` does not cover, or no longer does. */
  *#losses(): Generator<HealthFinding> {
    const { queues, groups, image } = this.#broker
    const isRecent = ({ at }: { at: number }): boolean => this.#broker.nowMs() - at < LOSS_REPORT_MS
    for (const { topicId, queue, losses, totals } of queues.localQueues()) {
      const hasWarning = this.#broker.nowMs() - (totals?.lostAt ?? 0) < QUEUE_LOSS_REPORT_MS
      const loss = losses.findLast((one) => isRecent(one) && (!hasWarning || one.isDead || one.cause === 'compaction'))
      const topic = image.topicById(topicId)?.name
      if (loss === undefined || topic === undefined) continue
      // Unread jobs are counted by their offsets, which transaction markers and other tags also occupy.
      const what =
        `Queue ${queue} of topic ${topic} lost ${loss.isDead ? 'dead' : 'waiting'} jobs to ${loss.cause} ` +
        `(most recently ${loss.isDead ? '' : 'up to '}${loss.count} in partition ${loss.partition})`
      yield {
        code: 'work-lost',
        subject: { topic, queue },
        what,
        sinceMs: loss.at,
        ...sqsAdviceFor(image.topicById(topicId)),
      }
    }
    for (const [group, { latest, lost }] of groups.unreadLosses.all()) {
      const loss = latest.findLast(isRecent)
      const topic = loss && image.topicById(loss.topicId)?.name
      if (loss === undefined || topic === undefined) continue
      const what = `Records of topic ${topic} were deleted before consumer group ${group} read them (up to ${lost} in total)`
      yield {
        code: 'work-lost',
        subject: { topic, group },
        what,
        sinceMs: loss.at,
        ...sqsAdviceFor(image.topicById(loss.topicId)),
      }
    }
  }
}
