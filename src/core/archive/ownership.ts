// Whose the storage is. An object that is written before anything is archived names the cluster: where that is another one, or the object
// is gone while there is something archived, nothing is written or removed, nor deleted here on the word of the storage.

import { OWNER_OBJECT } from './machine/names.ts'
import { isRecoveryOf } from '../base/index.ts'
import { ARCHIVE_TOPIC, type ClusterImage } from '../cluster/index.ts'
import type { Timers } from '../timers/index.ts'
import { ArchiveError, type Events } from '../ports/index.ts'
import type { ArchiveStore } from './archive-store.ts'

/** It is looked again after so long. */
const KNOWN_MS = 60_000

export interface OwnershipContext {
  readonly store: ArchiveStore
  readonly clusterId: string
  readonly timers: Timers
  readonly events: Events
  readonly image: () => ClusterImage
}

export class Ownership {
  /** Null: the storage is this cluster's, as far as is known. */
  fault: 'foreign' | 'emptied' | null = null
  readonly #context: OwnershipContext
  #knownUntilMs = 0

  constructor(context: OwnershipContext) {
    this.#context = context
  }

  /** Rejects with `ArchiveError`. */
  async isOurs(): Promise<boolean> {
    const { store, timers, clusterId, events, image } = this.#context
    if (timers.nowMs() < this.#knownUntilMs) return true
    let owner = await this.owner()
    // A recovered cluster takes the archive over, which also stops the members that it left behind from writing there.
    if (isRecoveryOf(clusterId, owner) || (owner === null && image().topicNamed(ARCHIVE_TOPIC) === null)) {
      await this.#write()
      owner = await this.owner()
    }
    const before = this.fault
    this.fault = owner === clusterId ? null : owner === null ? 'emptied' : 'foreign'
    if (this.fault === null) this.#knownUntilMs = timers.nowMs() + KNOWN_MS
    else if (before !== this.fault) {
      events.error('archive-not-ours', { archive: store.address, why: this.fault, owner })
    }
    return this.fault === null
  }

  /** As `isOurs`, by what is there at this moment: a folder may be of a disk that is not there any more. */
  isStillOurs(): Promise<boolean> {
    this.#knownUntilMs = 0
    return this.isOurs()
  }

  /** Takes the storage over from whoever has it. */
  async take(): Promise<void> {
    await this.#write()
    this.fault = null
  }

  /** The id of the cluster that writes there; null: none does. */
  async owner(): Promise<string | null> {
    try {
      const text = new TextDecoder().decode(await this.#context.store.read(OWNER_OBJECT, 0, 100))
      if (!text.endsWith('\n')) throw new ArchiveError('unavailable', `the object "${OWNER_OBJECT}" is incomplete`)
      return text.trim()
    } catch (error) {
      if (error instanceof ArchiveError && error.code === 'not-found') return null
      throw error
    }
  }

  #write(): Promise<void> {
    const { store, clusterId } = this.#context
    return store.put(OWNER_OBJECT, new TextEncoder().encode(`${clusterId}\n`))
  }
}
