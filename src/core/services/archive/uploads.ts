// Uploads the sealed segments of locally led partitions to the archive. A few partitions upload concurrently, each one
// object at a time and in offset order. The following order ensures that a crash at any point neither loses records nor
// leaks objects:
//
//   1  Commit `begin-upload`, so that the object is tracked before it exists.
//   2  Write the object under a unique name.
//   3  Read the entire object back, because it will replace the local copy.
//   4  Commit `add-part`, which makes the object visible to readers and later leaders.
//   5  Allow retention to delete the local copy.
//
// After any failure, the next attempt uses a new name, and the coordinator deletes the object of the failed attempt.

import { Backoff, toBase32Letters, TimeSlicer } from '../../foundation/base/index.ts'
import type { ArchivedObjectMetadata } from './machine/records.ts'
import { ArchivedObjectBuilder } from './machine/archived-object.ts'
import { formatArchivedObjectName } from './machine/names.ts'
import { isArchived } from '../../cluster/metadata/index.ts'
import { PeriodicTask, type Timers } from '../../foundation/timers/index.ts'
import { ArchiveError, type Clock, type Codec, type Random } from '../../foundation/ports/index.ts'
import { baseOffsetOf, batchBytesOf } from '../../storage/record/index.ts'
import type { Replica, ArchiveTier } from '../../data/replicas/index.ts'
import { type ArchivedLog, type ArchivedLogContext, archivedLogOf } from './archived-log.ts'
import type { ArchiveStore } from './archive-store.ts'
import type { ArchiveEnabledReplica } from './archive-retention.ts'

const TICK_MS = 1_000
/** Maximum number of concurrent uploads. Each buffers one object in memory. */
const CONCURRENT_UPLOADS_MAX = 2
/** Bytes to process between yields to the event loop. */
const STEP_BYTES = 1024 * 1024
/**
 * The broker counts as busy if its produce rate exceeds this many bytes per second. A busy broker throttles uploads to
 * `BUSY_UPLOAD_BYTES` per second, unless the upload backlog has reached `BACKLOG_BYTES`. The threshold is low, because
 * many small requests can keep a broker busy even at a low byte rate.
 */
const BUSY_BYTES = 256 * 1024
const BUSY_UPLOAD_BYTES = 8 * 1024 * 1024
const BACKLOG_BYTES = 1024 * 1024 * 1024
const READ_BACK_BYTES = 4 * 1024 * 1024
/** Initial backoff after a storage failure. It doubles with each consecutive failure. */
const BACKOFF_MS_MIN = 1_000
const BACKOFF_MS_MAX = 60_000

export interface ArchiveUploaderContext {
  readonly store: ArchiveStore
  readonly clock: Clock
  readonly codec: Codec
  readonly random: Random
  readonly timers: Timers
  readonly callCoordinator: ArchivedLogContext['callCoordinator']
  archived(): Iterable<ArchiveEnabledReplica>
  /** Returns the bytes that this broker has appended as leader since it started. */
  producedBytes(): number
  /** Checks whether this cluster owns the storage and may write to it. Rejects with `ArchiveError`. */
  isOurs(): Promise<boolean>
  isStillOurs(): Promise<boolean>
}

export interface PendingUploads {
  readonly partitions: number
  readonly bytes: number
  /** The longest time that any partition has been waiting for an upload. */
  readonly oldestMs: number
}

export class ArchiveUploader {
  readonly #context: ArchiveUploaderContext
  readonly #task: PeriodicTask
  readonly #running = new Map<Replica, Promise<void>>()
  /** For each partition with unarchived sealed segments, the time at which it started waiting. */
  readonly #dueSinceMs = new Map<Replica, number>()
  readonly #backoff = new Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX)
  #notBeforeMs = 0
  #producedBytes = 0
  #isBusy = false
  /** Earliest start time of the next upload while uploads are throttled. */
  #pacedMs = 0

  constructor(context: ArchiveUploaderContext) {
    this.#context = context
    this.#task = new PeriodicTask(context.timers, TICK_MS, () => this.#tick())
  }

  start(): void {
    this.#task.start()
  }

  /** The upload backlog of the partitions that this broker leads. */
  get pending(): PendingUploads {
    let bytes = 0
    let oldestMs = 0
    const nowMs = this.#context.timers.nowMs()
    for (const [replica, sinceMs] of this.#dueSinceMs) {
      const { archive, archivableEnd } = replica
      if (archive !== null)
        bytes += Math.max(0, replica.localBytesBetween(nextOffsetOf(replica, archive), archivableEnd))
      oldestMs = Math.max(oldestMs, nowMs - sinceMs)
    }
    return { partitions: this.#dueSinceMs.size, bytes, oldestMs }
  }

  #tick(): void {
    this.#updateBacklog()
    const producedBytes = this.#context.producedBytes()
    this.#isBusy = producedBytes - this.#producedBytes > BUSY_BYTES && this.pending.bytes < BACKLOG_BYTES
    this.#producedBytes = producedBytes
    this.#startDueUploads()
  }

  /** Stops uploading and resolves when all running uploads have ended. The next leader restarts incomplete uploads. */
  async close(): Promise<void> {
    void this.#task.close()
    await Promise.all(this.#running.values())
  }

  #updateBacklog(): void {
    const nowMs = this.#context.timers.nowMs()
    const before = new Map(this.#dueSinceMs)
    this.#dueSinceMs.clear()
    for (const { replica, config } of this.#context.archived()) {
      const isWaiting = isArchived(config) && replica.archive !== null && isDue(replica, replica.archive)
      if (isWaiting) this.#dueSinceMs.set(replica, before.get(replica) ?? nowMs)
    }
  }

  #startDueUploads(): void {
    const nowMs = this.#context.timers.nowMs()
    if (this.#task.isClosed || nowMs < this.#notBeforeMs || (this.#isBusy && nowMs < this.#pacedMs)) return
    for (const { replica, config } of this.#context.archived()) {
      if (this.#running.size >= CONCURRENT_UPLOADS_MAX) return
      if (!isArchived(config)) continue
      const archive = archivedLogOf(replica)
      if (archive === null || this.#running.has(replica) || !isDue(replica, archive)) continue
      const running = this.#upload(replica, archive).finally(() => {
        this.#running.delete(replica)
        this.#startDueUploads()
      })
      this.#running.set(replica, running)
    }
  }

  async #upload(replica: Replica, archive: ArchivedLog): Promise<void> {
    try {
      if (!(await this.#context.isOurs())) return this.#backOff()
      const isDone = await this.#uploadNext(replica, archive)
      if (isDone) this.#backoff.reset()
      else this.#backOff()
    } catch (error) {
      // The store has already logged the error.
      if (!(error instanceof ArchiveError)) throw error
      this.#backOff()
    }
  }

  #backOff(): void {
    this.#notBeforeMs = this.#context.timers.nowMs() + this.#backoff.nextDelayMs()
  }

  /** Uploads the next object of a partition. Returns false if the upload must be retried after a backoff. */
  async #uploadNext(replica: Replica, archive: ArchivedLog): Promise<boolean> {
    const { store, callCoordinator, random, timers } = this.#context
    if (!isDue(replica, archive)) return true
    const { leaderEpoch } = replica
    const { reloads } = archive
    if (!(await archive.closeGap())) return false
    const builder = await this.#buildObject(replica, nextOffsetOf(replica, archive))
    if (builder === null) return false
    const letterBytes = new Uint8Array(8)
    random.fill(letterBytes)
    const { bytes, part } = builder.finish(`${leaderEpoch}-${toBase32Letters(letterBytes)}`)
    // Compute the earliest start of the next throttled upload. Delays add up only while the broker is busy. Otherwise,
    // uploading a large backlog at full speed would build up hours of delay for later uploads.
    const fromMs = Math.max(this.#isBusy ? this.#pacedMs : 0, timers.nowMs())
    this.#pacedMs = fromMs + (bytes.length / BUSY_UPLOAD_BYTES) * 1_000
    const { baseOffset, attempt } = part
    // A reload during the steps above may have emptied `parts`, and `baseOffset` would then be wrong.
    if (archive.reloads !== reloads) return false
    const upload = { ...archive.name, leaderEpoch, baseOffset, attempt, followsPart: archive.parts.length > 0 }
    const begun = await callCoordinator({ kind: 'begin-upload', ...upload })
    if (begun.kind === 'not-next') archive.reload()
    if (begun.kind !== 'upload-begun' || archive.reloads !== reloads) return false
    const object = formatArchivedObjectName(archive.name, baseOffset, attempt)
    await store.put(object, bytes)
    // If the archive disk was unmounted, the object may have been written to the empty mount point, so check ownership
    // again.
    if (!(await this.#verifyUpload(object, bytes)) || !(await this.#context.isStillOurs())) return false
    return (await archive.preserveStartOffset(baseOffset)) && this.#add(replica, archive, part, reloads)
  }

  /**
   * Reads local batches into a new object. Returns null if the log has no readable sealed batch at `from` or this
   * broker is no longer the leader.
   */
  async #buildObject(replica: Replica, from: number): Promise<ArchivedObjectBuilder | null> {
    const { codec, clock } = this.#context
    const { archivableEnd } = replica
    if (from >= archivableEnd) return null
    const builder = new ArchivedObjectBuilder(codec, from, replica.localBytesBetween(from, archivableEnd))
    const slices = new TimeSlicer(clock)
    const add = (bytes: Uint8Array): undefined => {
      // Batches after the last sealed segment belong to the next object.
      let end = 0
      while (end < bytes.length && baseOffsetOf(bytes, end) < archivableEnd) end += batchBytesOf(bytes, end)
      builder.add(bytes.subarray(0, end))
    }
    while (builder.nextOffset < archivableEnd && builder.remainingBytes > 0) {
      if (this.#task.isClosed || replica.isRemoved) return null
      const before = builder.nextOffset
      const readResult = replica.readBorrowedFromLocalLog(before, Math.min(STEP_BYTES, builder.remainingBytes), add)
      const result = readResult instanceof Promise ? await readResult : readResult
      if (result.kind !== 'lent' || builder.nextOffset === before) return null
      await slices.pause()
    }
    return builder
  }

  async #verifyUpload(object: string, bytes: Uint8Array): Promise<boolean> {
    const problem = await this.#findMismatch(object, bytes).catch((error: unknown) => {
      if (error instanceof ArchiveError && error.code === 'not-found') return 'is missing or incomplete'
      throw error
    })
    this.#context.store.recordReadBackResult(problem === null ? null : `the uploaded object ${object} ${problem}`)
    return problem === null
  }

  async #findMismatch(object: string, bytes: Uint8Array): Promise<string | null> {
    const { store, codec, clock } = this.#context
    const slices = new TimeSlicer(clock)
    for (let at = 0; at < bytes.length; at += READ_BACK_BYTES) {
      const end = Math.min(at + READ_BACK_BYTES, bytes.length)
      const found = await store.readAll(object, at, end)
      if (codec.crc32(found) !== codec.crc32(bytes.subarray(at, end))) return 'has different content when read back'
      await slices.pause()
    }
    return null
  }

  /** Commits `add-part`. Retries until the outcome is known, because the reply may be lost. */
  async #add(replica: Replica, archive: ArchivedLog, part: ArchivedObjectMetadata, reloads: number): Promise<boolean> {
    const { leaderEpoch } = replica
    while (!replica.isRemoved && !this.#task.isClosed) {
      const added = await this.#context.callCoordinator({ kind: 'add-part', ...archive.name, leaderEpoch, part })
      if (archive.reloads !== reloads) return false
      if (added.kind === 'part-added') {
        archive.added(part)
        replica.markArchived(archive.endOffset)
        return true
      }
      if (added.kind === 'not-begun' || added.kind === 'stale-leader') return false
      await this.#context.timers.sleep(BACKOFF_MS_MIN)
    }
    return false
  }
}

/**
 * Whether the replica has a sealed segment that is ready for upload. A segment is ready if it is not archived yet and
 * can be uploaded in full. A segment that contains an open transaction has to wait, because uploading it in parts would
 * create many small objects.
 */
function isDue(replica: Replica, archive: ArchiveTier): boolean {
  return archive.isKnown && !replica.isRemoved && replica.archivableEnd > nextOffsetOf(replica, archive)
}

/**
 * Returns the base offset of the next object to upload. This is normally the end offset of the archive. If the archive
 * is empty or is not contiguous with the local log, it is the local log start offset.
 */
function nextOffsetOf(replica: Replica, archive: ArchiveTier): number {
  return Math.max(archive.endOffset, replica.localStartOffset)
}
