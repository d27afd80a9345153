// Logs what happens to the brokers of the cluster, and why. Every broker derives the events from its metadata, so the
// log of any survivor explains an incident. Changes to partitions are summed per broker.

import { forEachTimeSliced } from '../../foundation/base/index.ts'
import {
  type BrokerImage,
  type ClusterImage,
  findPartition,
  IMPAIRMENT_DESCRIPTIONS,
  isImpaired,
  type PartitionImage,
  quietPeriodMs,
} from '../metadata/index.ts'
import type { Clock, EventLogger } from '../../foundation/ports/index.ts'

type PartitionEvent = 'leaders-elected' | 'leaders-lost' | 'isr-left' | 'isr-joined' | 'replicas-moving'

const SUMMARY_DELAY_MS = 500
const FENCE_DESCRIPTIONS = {
  'session-expired': 'it sent no heartbeat within its session timeout',
  'process-exited': 'its port refuses connections',
  stopped: 'it was shut down',
  unknown: 'it stopped or sent no heartbeat',
}

export class ClusterTimeline {
  readonly #clock: Clock
  readonly #events: EventLogger
  readonly #sums = new Map<string, { event: PartitionEvent; nodeId: number; why: string; partitions: number }>()
  #controller: number | null
  #cancelSummary: (() => void) | null = null

  constructor(clock: Clock, events: EventLogger, controller: number | null) {
    this.#clock = clock
    this.#events = events
    this.#controller = controller
  }

  /** Logs the changes between two consecutive images. */
  record(before: ClusterImage, after: ClusterImage): void {
    if (after.haveBrokersChangedSince(before)) {
      this.#logSums()
      for (const broker of after.brokers()) this.#logBroker(before.broker(broker.nodeId), broker)
    }
    void forEachTimeSliced(this.#clock, after.deltaSince(before).changed, ({ id, partitions }) => {
      const topic = before.topicById(id)
      for (const now of partitions) {
        const was = now.partition < (topic?.nextPartition ?? 0) ? findPartition(topic, now.partition) : undefined
        if (was !== undefined && was !== now) this.#countChanges(was, now, after)
      }
    })
  }

  recordController(nodeId: number): void {
    if (nodeId === this.#controller) return
    const why =
      this.#controller === null ? 'there was no controller' : `broker ${this.#controller} resigned or did not respond`
    this.#controller = nodeId
    this.#events.info('controller-elected', { nodeId, why })
  }

  #logBroker(was: BrokerImage | null, now: BrokerImage): void {
    const { nodeId, isFenced, fenceReason = 'unknown', condition } = now
    const events = this.#events
    const hasRestarted = was?.brokerEpoch !== now.brokerEpoch
    if (was?.isFenced === false && (isFenced || hasRestarted))
      events.info('broker-fenced', { nodeId, why: hasRestarted ? 'it restarted' : FENCE_DESCRIPTIONS[fenceReason] })
    if (!isFenced && (hasRestarted || was.isFenced))
      events.info('broker-unfenced', { nodeId, why: 'it sends heartbeats and has the current metadata' })
    if (now.isStopping && !was?.isStopping) events.info('broker-stopping', { nodeId })
    if (condition?.cause !== undefined && !isImpaired(was))
      events.warn('broker-impaired', { nodeId, cause: condition.cause, why: IMPAIRMENT_DESCRIPTIONS[condition.cause] })
    if (was?.condition?.cause !== undefined && !isImpaired(now)) {
      const why = hasRestarted ? 'it restarted' : `it had no symptom for ${quietPeriodMs(was.condition) / 1000} s`
      events.info('broker-recovered', { nodeId, why })
    }
  }

  #countChanges(was: PartitionImage, now: PartitionImage, image: ClusterImage): void {
    const explain = (nodeId: number, otherwise: string): string => {
      const broker = image.broker(nodeId)
      if (broker?.isFenced !== false) return `broker ${nodeId} is fenced`
      if (isImpaired(broker)) return `broker ${nodeId} is impaired`
      if (broker.isStopping) return `broker ${nodeId} is stopping`
      if (broker.drains !== undefined) return `broker ${nodeId} is draining`
      return now.replicas.includes(nodeId) ? otherwise : 'the partitions were reassigned'
    }
    if (now.leader !== was.leader) {
      const planned =
        now.leader === now.replicas[0] ? 'it is the preferred leader' : `it took over from broker ${was.leader}`
      if (now.leader === null) this.#count('leaders-lost', was.leader!, 'no live replica has all committed records')
      else
        this.#count(
          'leaders-elected',
          now.leader,
          was.leader === null ? 'there was no leader' : explain(was.leader, planned),
        )
    }
    for (const id of was.isr)
      if (!now.isr.includes(id))
        this.#count('isr-left', id, explain(id, 'its replicas lag, or are unreachable or corrupt'))
    for (const id of now.isr) if (!was.isr.includes(id)) this.#count('isr-joined', id, 'its replicas caught up')
    for (const id of now.removing)
      if (!was.removing.includes(id)) this.#count('replicas-moving', id, explain(id, 'the partitions were reassigned'))
  }

  #count(event: PartitionEvent, nodeId: number, why: string): void {
    this.#sums.getOrInsertComputed(`${event} ${nodeId} ${why}`, () => ({ event, nodeId, why, partitions: 0 }))
      .partitions++
    this.#cancelSummary ??= this.#clock.wakeAt(this.#clock.monotonic() + SUMMARY_DELAY_MS, () => this.#logSums())
  }

  #logSums(): void {
    this.#cancelSummary?.()
    this.#cancelSummary = null
    for (const { event, ...fields } of this.#sums.values()) this.#events.info(event, fields)
    this.#sums.clear()
  }
}
