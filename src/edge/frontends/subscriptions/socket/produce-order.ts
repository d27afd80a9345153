// Keeps the pipelined `produce` operations of one socket in order while the leaders of their topic move. An earlier
// operation may be waiting at the old leader, and a later one would reach the new leader first.

import type { ClusterImage, TopicImage } from '../../../../core/cluster/metadata/index.ts'

/** The operations in flight for one topic. All of them began under the leaders of `topic`. */
interface InFlight {
  topic: TopicImage | null
  count: number
  onIdle: (() => void) | null
}

export class ProduceOrder {
  readonly #topics = new Map<string, InFlight>()

  /** Returns a promise if the operation must wait for the earlier ones. Call `begin` again afterwards. */
  begin(image: ClusterImage, name: string): Promise<void> | null {
    const topic = image.topicNamed(name)
    const inFlight = this.#topics.get(name)
    if (inFlight === undefined) this.#topics.set(name, { topic, count: 1, onIdle: null })
    else if (!hasOtherLeaders(inFlight.topic, topic)) {
      inFlight.topic = topic
      inFlight.count++
    } else return new Promise((resolve) => (inFlight.onIdle = resolve))
    return null
  }

  end(name: string): void {
    const inFlight = this.#topics.get(name)!
    if (--inFlight.count > 0) return
    this.#topics.delete(name)
    inFlight.onIdle?.()
  }
}

function hasOtherLeaders(before: TopicImage | null, after: TopicImage | null): boolean {
  if (before === after || before === null || after === null) return false
  return before.partitions.some(({ leaderEpoch }, at) => after.partitions[at]?.leaderEpoch !== leaderEpoch)
}
