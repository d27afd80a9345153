// Counts partitions by state for the broker's metrics. The count visits every partition in the cluster, so it yields to
// the event loop between slices and runs only if the metadata has changed.

import type { Broker } from '../../core/broker/index.ts'
import { type ClusterImage, partitionHealth, type TopicImage } from '../../core/cluster/metadata/index.ts'

interface PartitionStateCounts {
  held: number
  led: number
  offline: number
  underMinIsr: number
  underReplicated: number
  moving: number
}

const emptyCounts = (): PartitionStateCounts => ({
  held: 0,
  led: 0,
  offline: 0,
  underMinIsr: 0,
  underReplicated: 0,
  moving: 0,
})

export class PartitionStateCounter {
  /** The most recent counts. `offline` and `moving` cover the entire cluster, and the others cover only this broker. */
  latest: Readonly<PartitionStateCounts> = emptyCounts()
  readonly #broker: Broker
  #countedImage: ClusterImage | null = null

  constructor(broker: Broker) {
    this.#broker = broker
  }

  async measure(): Promise<void> {
    const { image } = this.#broker
    if (image === this.#countedImage) return
    const counts = emptyCounts()
    await this.#broker.inSlices(image.topics(), (topic) => this.#add(topic, counts))
    this.latest = counts
    this.#countedImage = image
  }

  #add(topic: TopicImage, counts: PartitionStateCounts): void {
    const { nodeId } = this.#broker.identity
    for (const partition of topic.partitions) {
      const { leader, replicas, adding, removing } = partition
      if (replicas.includes(nodeId)) counts.held++
      if (leader === null) counts.offline++
      if (adding.length > 0 || removing.length > 0) counts.moving++
      if (leader !== nodeId) continue
      counts.led++
      const health = partitionHealth(topic, partition)
      if (health === 'under-min-isr') counts.underMinIsr++
      if (health === 'under-min-isr' || health === 'under-replicated') counts.underReplicated++
    }
  }
}
