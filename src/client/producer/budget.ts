// Tracks how much of the producer's buffer is in use. A record occupies space until it is acknowledged or has failed.

export class ProducerBufferBudget {
  usedBytes = 0
  readonly #bytesMax: number

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  /**
   * Whether another record can be buffered. The last record added may take the buffer over its limit. Otherwise a
   * record that is larger than the buffer would wait forever.
   */
  get hasCapacity(): boolean {
    return this.usedBytes < this.#bytesMax
  }
}
