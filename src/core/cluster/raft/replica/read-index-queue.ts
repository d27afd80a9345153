// Implements linearizable reads without a clock (ReadIndex). A read records the commit index. It then waits for a
// majority to acknowledge a heartbeat round that started after the read arrived. This proves that no newer leader
// existed when the read arrived. A leader never reuses a round number during its term, so a late response cannot
// confirm a later read. Acknowledging a round also acknowledges all earlier ones. Pending reads are dropped when
// leadership ends.

interface PendingRead {
  readonly id: number
  readonly index: number
  readonly round: number
}

export class ReadIndexQueue {
  #round = 0
  #begun = 0
  #pending: PendingRead[] = []

  /** The latest started round. Every heartbeat carries it. */
  get round(): number {
    return this.#begun
  }

  get waiting(): boolean {
    return this.#pending.length > 0
  }

  /** Queues a read. Reads that arrive before the next round starts share that round. */
  add(id: number, index: number, reuseRound = false): void {
    if (this.#round === this.#begun && !(reuseRound && this.#begun > 0)) this.#round++
    this.#pending.push({ id, index, round: this.#round })
  }

  /** Starts a new round if reads are waiting for one. Returns true if heartbeats must be sent. */
  begin(): boolean {
    if (this.#begun === this.#round) return false
    this.#begun = this.#round
    return true
  }

  /**
   * Removes and returns the reads that can be served. A read can be served if `round` confirms it and its read index
   * has been applied.
   */
  take(round: number, applied: number): readonly number[] {
    const ready: number[] = []
    this.#pending = this.#pending.filter((read) => {
      if (read.round > round || read.index > applied) return true
      ready.push(read.id)
      return false
    })
    return ready
  }

  drop(): readonly number[] {
    return this.#pending.splice(0).map((read) => read.id)
  }
}
