// Counts the work of the metadata state machine from outside, so that the counts do not depend on its implementation.
// A partition counts as examined if the machine reads its replicas, ISR or leader.

import { type ClusterImage, ClusterMachine, type PartitionImage } from '../../../src/core/cluster/metadata/index.ts'

type WatchedFields = Pick<PartitionImage, 'replicas' | 'isr' | 'leader'>

export class WorkCounter implements Disposable {
  /** The records that controllers have decided. */
  records = 0
  /** The decisions that produced records. Each is one entry in the metadata log. */
  entries = 0
  #examined: Set<object>[] = []
  #depth = 0
  readonly #watched = new WeakMap<object, WatchedFields & { readonly examined: Set<object> }>()
  readonly #getters = {
    replicas: this.#getterOf('replicas'),
    isr: this.#getterOf('isr'),
    leader: this.#getterOf('leader'),
  }
  readonly #originals = Object.getOwnPropertyDescriptors(ClusterMachine.prototype)

  constructor() {
    for (const name of ['decide', 'apply', 'view'] as const) {
      const original = this.#originals[name].value as (...args: unknown[]) => unknown
      const run = (machine: object, args: unknown[]): unknown => {
        this.#depth++
        try {
          const result = original.apply(machine, args)
          const decided = name === 'decide' ? (result as { records: unknown[] }).records.length : 0
          this.records += decided
          if (decided > 0) this.entries++
          return result
        } finally {
          this.#depth--
        }
      }
      Object.assign(ClusterMachine.prototype, {
        [name](...args: unknown[]) {
          return run(this, args)
        },
      })
    }
  }

  /** The largest number of different partitions that were examined in one of the watched images. */
  get examined(): number {
    return Math.max(...this.#examined.map(({ size }) => size))
  }

  /** Resets the counts, and watches the partitions of the given brokers' images. */
  restart(images: readonly ClusterImage[]): void {
    this.records = this.entries = 0
    this.#examined = images.map((image) => this.#watch(image))
  }

  #watch(image: ClusterImage): Set<object> {
    const examined = new Set<object>()
    for (const { partitions } of image.topics()) {
      for (const partition of partitions) {
        const watched = this.#watched.get(partition)
        const { replicas, isr, leader } = watched ?? partition
        this.#watched.set(partition, { replicas, isr, leader, examined })
        if (watched === undefined) Object.defineProperties(partition, this.#getters)
      }
    }
    return examined
  }

  #getterOf(field: keyof WatchedFields): PropertyDescriptor {
    const read = (partition: object): unknown => {
      const watched = this.#watched.get(partition)!
      if (this.#depth > 0) watched.examined.add(partition)
      return watched[field]
    }
    return {
      get() {
        return read(this)
      },
      enumerable: true,
    }
  }

  [Symbol.dispose](): void {
    Object.defineProperties(ClusterMachine.prototype, this.#originals)
  }
}
