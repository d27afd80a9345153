// Detects partitions that receive most of their topic's records and therefore overload one consumer. For each busy
// topic, the end offsets of all partitions, including remote ones, are compared periodically. The leader of the hot
// partition reports it.

import type { TopicId } from '../foundation/base/index.ts'
import type { TopicImage } from '../cluster/metadata/index.ts'
import type { Broker } from '../broker/index.ts'
import type { HealthFinding } from './finding.ts'

const CHECK_INTERVAL_MS = 60_000
/** A topic is checked only if this broker receives at least this many records per second for it. */
const RECORDS_PER_S_MIN = 50
/** Maximum number of topics per check, which limits the requests to other leaders. */
const TOPICS_MAX = 20
const PARTITIONS_MIN = 3
const SHARE_MIN = 0.6
/** How long a partition must stay hot before it is reported, so that a single burst is ignored. */
const REPORT_AFTER_MS = 2 * 60_000

interface EndOffsetSample {
  readonly atMs: number
  readonly byPartition: ReadonlyMap<number, number>
}

export class HotPartitionDetector {
  findings: readonly HealthFinding[] = []
  readonly #broker: Broker
  #checkedAtMs = Number.NEGATIVE_INFINITY
  #before: ReadonlyMap<TopicId, EndOffsetSample> = new Map()

  constructor(broker: Broker) {
    this.#broker = broker
  }

  /** Updates the findings. Does nothing if the last check was less than `CHECK_INTERVAL_MS` ago. */
  async check(): Promise<void> {
    const nowMs = this.#broker.monotonicMs()
    if (nowMs - this.#checkedAtMs < CHECK_INTERVAL_MS) return
    this.#checkedAtMs = nowMs
    const findings: HealthFinding[] = []
    const ends = new Map<TopicId, EndOffsetSample>()
    for (const topic of this.#busyTopics()) {
      const statuses = await this.#broker.statuses(topic)
      const byPartition = new Map(Array.from(statuses, ([partition, { endOffset }]) => [partition, endOffset]))
      ends.set(topic.id, { atMs: nowMs, byPartition })
      findings.push(...this.#compare(topic, this.#before.get(topic.id), { atMs: nowMs, byPartition }))
    }
    this.#before = ends
    this.findings = findings
  }

  #busyTopics(): TopicImage[] {
    const { throughput, image } = this.#broker
    const busy: TopicImage[] = []
    for (const [name, { rates }] of throughput.topics()) {
      const topic = rates.producedRecords < RECORDS_PER_S_MIN ? null : image.topicNamed(name)
      const active = topic?.partitions.filter(({ state }) => state === 'active') ?? []
      if (topic !== null && active.length >= PARTITIONS_MIN && busy.length < TOPICS_MAX) busy.push(topic)
    }
    return busy
  }

  #compare({ id, name }: TopicImage, before: EndOffsetSample | undefined, now: EndOffsetSample): HealthFinding[] {
    if (before === undefined) return []
    const grown = Array.from(now.byPartition, ([partition, end]) => {
      return { partition, records: Math.max(0, end - (before.byPartition.get(partition) ?? end)) }
    })
    const all = grown.reduce((sum, { records }) => sum + records, 0)
    const hot = grown.find(({ records }) => records > all * SHARE_MIN)
    const replica = hot === undefined ? null : (this.#broker.route(id)?.replica(hot.partition) ?? null)
    if (hot === undefined || replica === null) return []
    const { partition, records } = hot
    const perSecond = Math.round((records * 1_000) / (now.atMs - before.atMs))
    const what =
      `Partition ${partition} of topic ${name} receives ${Math.floor((records / all) * 100)}% of the topic's records ` +
      `(${perSecond} per second)`
    const subject = { topic: name, partitions: [partition] }
    return [{ code: 'partition-hot', subject, what, reportAfterMs: REPORT_AFTER_MS }]
  }
}
