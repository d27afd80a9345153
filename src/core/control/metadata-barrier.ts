// Brings the local metadata up to date before a broker responds to a key read or reports something as missing.
//
// A lease cannot make reads linearizable. It depends on clocks, and the controller replaces a leader before its lease
// has expired if an operator moves the partition or the leader's port refuses connections. A read therefore waits for a
// linearizable metadata read that started after it. Concurrent reads share one.

export class MetadataBarrier {
  readonly #catchUp: () => Promise<boolean>
  #running: Promise<boolean> | null = null
  #next: Promise<boolean> | null = null

  constructor(catchUp: () => Promise<boolean>) {
    this.#catchUp = catchUp
  }

  /** Resolves to true once the local metadata has every change that was committed before this call. */
  pass(): Promise<boolean> {
    if (this.#next !== null) return this.#next
    if (this.#running === null) return this.#start()
    this.#next = this.#running.then(() => {
      this.#next = null
      return this.#start()
    })
    return this.#next
  }

  #start(): Promise<boolean> {
    this.#running = this.#catchUp().finally(() => (this.#running = null))
    return this.#running
  }
}
