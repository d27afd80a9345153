// Delays selected commands of a coordinator while a backup captures the end offsets of all partitions.

export class BackupCommandBarrier {
  /** One promise for each backup that has closed the gate. */
  readonly #holds = new Set<Promise<void>>()

  /** Closes the gate until `released` resolves. */
  closeUntil(released: Promise<void>): void {
    const hold: Promise<void> = released.then(() => void this.#holds.delete(hold))
    this.#holds.add(hold)
  }

  /** Calls `submit` immediately if the gate is open, and otherwise as soon as it opens. */
  pass<Reply>(submit: () => Promise<Reply>): Promise<Reply> {
    return this.#holds.size === 0 ? submit() : Promise.all(this.#holds).then(() => this.pass(submit))
  }
}
