// Tracks which cluster owns the archive storage. Before anything is archived, the broker writes an `owner` object that
// names the cluster. The ownership check fails if this object names another cluster, or if it is missing after
// archiving has started. The broker then writes and deletes no objects, and keeps the local segments that it has
// archived.

import { ARCHIVE_OWNER_OBJECT_NAME } from './machine/names.ts'
import { isClusterIdRecoveredFrom } from '../../foundation/base/index.ts'
import { ARCHIVE_TOPIC, type ClusterImage } from '../../cluster/metadata/index.ts'
import type { Timers } from '../../foundation/timers/index.ts'
import { ArchiveError, type EventLogger } from '../../foundation/ports/index.ts'
import type { ArchiveStore } from './archive-store.ts'

/** How long a successful ownership check is cached. */
const OWNERSHIP_CACHE_MS = 60_000

export interface ArchiveOwnershipContext {
  readonly store: ArchiveStore
  readonly clusterId: string
  readonly timers: Timers
  readonly events: EventLogger
  readonly image: () => ClusterImage
}

export class ArchiveOwnershipChecker {
  /** The reason why this cluster does not own the storage, or null if the latest check found that it does. */
  problem: 'foreign' | 'emptied' | null = null
  readonly #context: ArchiveOwnershipContext
  #knownUntilMs = 0

  constructor(context: ArchiveOwnershipContext) {
    this.#context = context
  }

  /** Checks whether this cluster owns the storage, and claims it on first use. Rejects with `ArchiveError`. */
  async isOurs(): Promise<boolean> {
    const { store, timers, clusterId, events, image } = this.#context
    if (timers.nowMs() < this.#knownUntilMs) return true
    let owner = await this.owner()
    // After a quorum recovery, the cluster takes over the archive under its new id. This also stops brokers that still
    // have the old cluster id from writing to it.
    if (isClusterIdRecoveredFrom(clusterId, owner) || (owner === null && image().topicNamed(ARCHIVE_TOPIC) === null)) {
      await this.#write()
      owner = await this.owner()
    }
    const before = this.problem
    this.problem = owner === clusterId ? null : owner === null ? 'emptied' : 'foreign'
    if (this.problem === null) this.#knownUntilMs = timers.nowMs() + OWNERSHIP_CACHE_MS
    else if (before !== this.problem) {
      events.error('archive-not-ours', { archive: store.address, why: this.problem, owner })
    }
    return this.problem === null
  }

  /** Like `isOurs`, but bypasses the cache, because the archive disk may have been unmounted since the last check. */
  isStillOurs(): Promise<boolean> {
    this.#knownUntilMs = 0
    return this.isOurs()
  }

  /** Makes this cluster the owner, regardless of the current owner. */
  async take(): Promise<void> {
    await this.#write()
    this.problem = null
  }

  /** Returns the id of the cluster that owns the storage, or null if there is no owner. */
  async owner(): Promise<string | null> {
    try {
      const text = new TextDecoder().decode(await this.#context.store.read(ARCHIVE_OWNER_OBJECT_NAME, 0, 100))
      if (!text.endsWith('\n'))
        throw new ArchiveError('unavailable', `the object "${ARCHIVE_OWNER_OBJECT_NAME}" is incomplete`)
      return text.trim()
    } catch (error) {
      if (error instanceof ArchiveError && error.code === 'not-found') return null
      throw error
    }
  }

  #write(): Promise<void> {
    const { store, clusterId } = this.#context
    return store.put(ARCHIVE_OWNER_OBJECT_NAME, new TextEncoder().encode(`${clusterId}\n`))
  }
}
