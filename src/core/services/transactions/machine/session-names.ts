// Finds the Kafka sessions with a transactional id across all principals.

export class SessionNames {
  /** The names that have more than one producer id. */
  readonly shared = new Set<string>()
  /** No list is empty. */
  readonly #producerIds = new Map<string, number[]>()

  producerIdsOf(name: string): readonly number[] {
    return this.#producerIds.get(name) ?? []
  }

  add(name: string, producerId: number): void {
    if (this.#producerIds.getOrInsert(name, []).push(producerId) > 1) this.shared.add(name)
  }

  delete(name: string, producerId: number): void {
    const others = this.producerIdsOf(name).filter((other) => other !== producerId)
    if (others.length < 2) this.shared.delete(name)
    if (others.length === 0) this.#producerIds.delete(name)
    else this.#producerIds.set(name, others)
  }
}
