// Tracks the producer buffer space used by records that are not yet acknowledged or failed.

export class ProducerBufferBudget {
  usedBytes = 0
  readonly #bytesMax: number

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  /**
   * Whether another record can be buffered. The last record may exceed the limit, so that a record larger than the
   * buffer does not wait forever.
   */
  get hasCapacity(): boolean {
    return this.usedBytes < this.#bytesMax
  }
}
