// Watches the dead letters that are the only copies of their jobs. With `keepDead: false`, a dead job is left to the
// retention of the dead-letter topic.

import { limits } from '../foundation/base/index.ts'
import type { Broker } from '../broker/index.ts'
import { retentionPeriodMs } from '../cluster/metadata/index.ts'
import type { HealthFinding } from './finding.ts'

const ADVICE =
  'Process the dead letters with a queue, or keep them with `naru topic alter TOPIC --config retentionMs=-1`.'

export class DeadLetterMonitor {
  readonly #broker: Broker
  /** The number of deleted copies of each queue, and the time at which this broker first saw that number. */
  #losses = new Map<string, { readonly count: number; readonly sinceMs: number }>()

  constructor(broker: Broker) {
    this.#broker = broker
  }

  async measure(lossReportMs: number): Promise<HealthFinding[]> {
    const broker = this.#broker
    const findings: HealthFinding[] = []
    const before = this.#losses
    this.#losses = new Map()
    for (const { topicId, queue, settings, totals } of broker.queues.localQueues()) {
      const [source, letters] = [broker.image.topicById(topicId), broker.image.topicNamed(settings.deadLetter ?? '')]
      if (totals?.deadMoved === undefined || letters === null || source === null) continue
      const periodMs = retentionPeriodMs(broker.metadataRouteOf(letters).config)
      // A queue on the dead-letter topic reports its own risks and losses.
      if (periodMs === Infinity || (await broker.queues.listEverywhere(letters.id)).length > 0) continue
      const statuses = await broker.statuses(letters)
      if (statuses.size < letters.partitions.length) continue
      let [deleted, remaining, oldestAt] = [0, 0, Infinity]
      for (const [partition, { startOffset, endOffset }] of statuses) {
        deleted += startOffset
        remaining += endOffset - startOffset
        const first = { topicId: letters.id, partition, nextOffset: startOffset }
        if (startOffset < endOffset) oldestAt = Math.min(oldestAt, (await broker.queues.appendedAt(first)) ?? Infinity)
      }
      const common = { subject: { topic: letters.name }, doNext: ADVICE }
      const copies = `the only copies of dead jobs of queue ${queue} of topic ${source.name}`
      if (broker.nowMs() - oldestAt >= (periodMs * limits.RETENTION_NOTICE_PERCENT) / 100)
        findings.push({
          ...common,
          code: 'work-at-risk',
          what: `Retention of topic ${letters.name} may soon delete ${copies}`,
        })
      const count = Math.min(deleted, totals.deadMoved - remaining)
      const known = before.get(copies)
      const sinceMs = known?.count === count ? known.sinceMs : broker.nowMs()
      this.#losses.set(copies, { count, sinceMs })
      if (count > 0 && broker.nowMs() - sinceMs < lossReportMs)
        findings.push({
          ...common,
          code: 'work-lost',
          what: `Topic ${letters.name} has deleted ${copies} (at least ${count} in total)`,
          sinceMs,
        })
    }
    return findings
  }
}
