// Counts partitions by state for the broker's metrics. The count visits every partition in the cluster, so it yields to
// the event loop between slices and runs only if the metadata has changed.

import type { Broker } from '../../core/broker/index.ts'
import { type ClusterImage, healthOf, type TopicImage } from '../../core/cluster/index.ts'

interface Counts {
  held: number
  led: number
  offline: number
  underMinIsr: number
  underReplicated: number
  moving: number
}

const none = (): Counts => ({ held: 0, led: 0, offline: 0, underMinIsr: 0, underReplicated: 0, moving: 0 })

export class PartitionCounts {
  /** The most recent counts. `offline` and `moving` cover the entire cluster, and the others cover only this broker. */
  latest: Readonly<Counts> = none()
  readonly #broker: Broker
  #of: ClusterImage | null = null

  constructor(broker: Broker) {
    this.#broker = broker
  }

  async measure(): Promise<void> {
    const { image } = this.#broker
    if (image === this.#of) return
    const counts = none()
    await this.#broker.inSlices(image.topics(), (topic) => this.#add(topic, counts))
    this.latest = counts
    this.#of = image
  }

  #add(topic: TopicImage, counts: Counts): void {
    const { nodeId } = this.#broker.identity
    for (const partition of topic.partitions) {
      const { leader, replicas, adding, removing } = partition
      if (replicas.includes(nodeId)) counts.held++
      if (leader === null) counts.offline++
      if (adding.length > 0 || removing.length > 0) counts.moving++
      if (leader !== nodeId) continue
      counts.led++
      const health = healthOf(topic, partition)
      if (health === 'under-min-isr') counts.underMinIsr++
      if (health === 'under-min-isr' || health === 'under-replicated') counts.underReplicated++
    }
  }
}
