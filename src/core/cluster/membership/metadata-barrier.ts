// Brings the local metadata up to date before a broker responds to a read, or reports something as missing or denied.
//
// A lease cannot make reads linearizable. It depends on clocks, and the controller replaces a leader before its lease
// has expired if an operator moves the partition or the leader's port refuses connections. A read therefore waits for a
// linearizable metadata read that started after it. Concurrent reads share one.

import type { Timers } from '../../foundation/timers/index.ts'
import type { MetadataRefusal } from './metadata.ts'

/** Maximum time that a read waits for the previous one, whose response may be lost. */
const PREVIOUS_READ_WAIT_MS = 50

type MetadataRead = Promise<MetadataRefusal | null>

export class MetadataBarrier {
  readonly #timers: Timers
  readonly #read: () => MetadataRead
  #running: MetadataRead | null = null
  #next: MetadataRead | null = null

  constructor(timers: Timers, read: () => MetadataRead) {
    this.#timers = timers
    this.#read = read
  }

  /** Resolves to null once the local metadata has every change that was committed before this call, or to a refusal. */
  pass(): MetadataRead {
    if (this.#next !== null) return this.#next
    if (this.#running === null) return this.#start()
    this.#next = this.#timers.within(PREVIOUS_READ_WAIT_MS, this.#running).then(() => {
      this.#next = null
      return this.#start()
    })
    return this.#next
  }

  #start(): MetadataRead {
    const read = this.#read().finally(() => {
      if (this.#running === read) this.#running = null
    })
    this.#running = read
    return read
  }
}
