// Copies sealed segments of partitions that this broker leads to the archive, each partition in order and one object at a time, a few
// partitions at once. The order in which things become durable, so that a crash anywhere loses nothing and leaves nothing behind:
//
//   1  begin-upload is committed         the object is known before it exists
//   2  the object is written             by a name that no other upload has
//   3  it is read back, byte for byte    the local copy will be deleted on its word
//   4  add-part is committed             from here on readers and later leaders go by it
//   5  retention may take the local copy
//
// Whatever fails, the next attempt begins with a new name, and the coordinator removes what the last one may have left.

import { letters, Slices } from '../base/index.ts'
import type { ArchivedPart } from './machine/records.ts'
import { ObjectBuilder } from './machine/archived-object.ts'
import { objectName } from './machine/names.ts'
import { isArchived } from '../cluster/index.ts'
import type { Timed, Timers } from '../timers/index.ts'
import { ArchiveError, type Clock, type Codec, type Random } from '../ports/index.ts'
import { baseOffsetOf, batchBytesOf } from '../record/index.ts'
import type { Replica, ArchiveTier } from '../replicas/index.ts'
import { type ArchivedLog, type ArchivedLogContext, archivedLogOf } from './archived-log.ts'
import type { ArchiveStore } from './archive-store.ts'
import type { ArchivedReplica } from './upkeep.ts'

const TICK_MS = 1_000
/** Objects in memory at once. */
const UPLOADS_AT_ONCE = 2
/** Copied, or compared, before others have their turn. */
const STEP_BYTES = 1024 * 1024
/**
 * While so much is produced in a second, uploads take no more than `BUSY_UPLOAD_BYTES` of each, until `BACKLOG_BYTES` wait for them. It is
 * little, because small requests keep a broker busy with few bytes.
 */
const BUSY_BYTES = 256 * 1024
const BUSY_UPLOAD_BYTES = 8 * 1024 * 1024
const BACKLOG_BYTES = 1024 * 1024 * 1024
const READ_BACK_BYTES = 4 * 1024 * 1024
/** After a failure of the storage nothing is tried for so long, and twice as long each time. */
const AGAIN_MS_MIN = 1_000
const AGAIN_MS_MAX = 60_000

export interface UploadsContext {
  readonly store: ArchiveStore
  readonly clock: Clock
  readonly codec: Codec
  readonly random: Random
  readonly timers: Timers
  readonly ask: ArchivedLogContext['ask']
  archived(): Iterable<ArchivedReplica>
  /** Appended here as leader since the start. */
  producedBytes(): number
  /** Whether the storage is this cluster's to write to. Rejects with `ArchiveError`. */
  isOurs(): Promise<boolean>
  isStillOurs(): Promise<boolean>
}

export interface PendingUploads {
  readonly partitions: number
  readonly bytes: number
  /** How long the partition that waits longest has waited. */
  readonly oldestMs: number
}

export class Uploads implements Timed {
  readonly #context: UploadsContext
  readonly #running = new Map<Replica, Promise<void>>()
  /** Since when partitions have closed segments that are not archived. */
  readonly #dueSinceMs = new Map<Replica, number>()
  #againMs = AGAIN_MS_MIN
  #notBeforeMs = 0
  #producedBytes = 0
  #isBusy = false
  /** By then uploads have taken no more than they may while the broker is busy. */
  #pacedMs = 0
  #isClosed = false

  constructor(context: UploadsContext) {
    this.#context = context
  }

  start(): void {
    const { timers } = this.#context
    timers.at(timers.nowMs() + TICK_MS, this)
  }

  /** What waits to be archived, of partitions that this broker leads. */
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

  expire(): void {
    if (this.#isClosed) return
    this.#lookAtDue()
    const producedBytes = this.#context.producedBytes()
    this.#isBusy = producedBytes - this.#producedBytes > BUSY_BYTES && this.pending.bytes < BACKLOG_BYTES
    this.#producedBytes = producedBytes
    this.#beginSome()
    this.start()
  }

  /** Resolves when no upload goes on. What was not finished is begun anew by the next leader. */
  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all(this.#running.values())
  }

  #lookAtDue(): void {
    const nowMs = this.#context.timers.nowMs()
    const before = new Map(this.#dueSinceMs)
    this.#dueSinceMs.clear()
    for (const { replica, config } of this.#context.archived()) {
      const isWaiting = isArchived(config) && replica.archive !== null && isDue(replica, replica.archive)
      if (isWaiting) this.#dueSinceMs.set(replica, before.get(replica) ?? nowMs)
    }
  }

  #beginSome(): void {
    const nowMs = this.#context.timers.nowMs()
    if (this.#isClosed || nowMs < this.#notBeforeMs || (this.#isBusy && nowMs < this.#pacedMs)) return
    for (const { replica, config } of this.#context.archived()) {
      if (this.#running.size >= UPLOADS_AT_ONCE) return
      if (!isArchived(config)) continue
      const archive = archivedLogOf(replica)
      if (archive === null || this.#running.has(replica) || !isDue(replica, archive)) continue
      const running = this.#upload(replica, archive).finally(() => {
        this.#running.delete(replica)
        this.#beginSome()
      })
      this.#running.set(replica, running)
    }
  }

  async #upload(replica: Replica, archive: ArchivedLog): Promise<void> {
    try {
      if (!(await this.#context.isOurs())) return this.#wait()
      const isDone = await this.#uploadNext(replica, archive)
      if (isDone) this.#againMs = AGAIN_MS_MIN
      else this.#wait()
    } catch (error) {
      // The store has told of it.
      if (!(error instanceof ArchiveError)) throw error
      this.#wait()
    }
  }

  #wait(): void {
    this.#notBeforeMs = this.#context.timers.nowMs() + this.#againMs
    this.#againMs = Math.min(this.#againMs * 2, AGAIN_MS_MAX)
  }

  /** False: it has to be tried again after a while. */
  async #uploadNext(replica: Replica, archive: ArchivedLog): Promise<boolean> {
    const { store, ask, random, timers } = this.#context
    const { leaderEpoch, localStartOffset } = replica
    // It was turned off for a while, and nobody can read on from its end any more.
    if (archive.endOffset < localStartOffset && !(await archive.raiseStart(localStartOffset))) return false
    const builder = await this.#gather(replica, nextOffsetOf(replica, archive))
    if (builder === null) return false
    const letterBytes = new Uint8Array(8)
    random.fill(letterBytes)
    const { bytes, part } = builder.finish(`${leaderEpoch}-${letters(letterBytes)}`)
    // What goes at full speed is not added up: it would be waited for later, for hours after a large backlog.
    const fromMs = Math.max(this.#isBusy ? this.#pacedMs : 0, timers.nowMs())
    this.#pacedMs = fromMs + (bytes.length / BUSY_UPLOAD_BYTES) * 1_000
    const { baseOffset, attempt } = part
    const begun = await ask({ kind: 'begin-upload', ...archive.name, leaderEpoch, baseOffset, attempt })
    if (begun.kind === 'not-next') archive.reload()
    if (begun.kind !== 'upload-begun') return false
    const object = objectName(archive.name, baseOffset, attempt)
    await store.put(object, bytes)
    // What was written and read back may be in an empty folder where the disk of the archive was mounted before.
    if (!(await this.#isThere(object, bytes)) || !(await this.#context.isStillOurs())) return false
    return (await archive.keepStart(baseOffset)) && this.#add(replica, archive, part)
  }

  /** Null: the log cannot be read there, or this broker leads no more. */
  async #gather(replica: Replica, from: number): Promise<ObjectBuilder | null> {
    const { codec, clock } = this.#context
    const { archivableEnd } = replica
    const builder = new ObjectBuilder(codec, from, replica.localBytesBetween(from, archivableEnd))
    const slices = new Slices(clock)
    const add = (bytes: Uint8Array): undefined => {
      // What lies behind the last sealed segment is left to the next object.
      let end = 0
      while (end < bytes.length && baseOffsetOf(bytes, end) < archivableEnd) end += batchBytesOf(bytes, end)
      builder.add(bytes.subarray(0, end))
    }
    while (builder.nextOffset < archivableEnd && builder.roomBytes > 0) {
      if (this.#isClosed || replica.isRemoved) return null
      const before = builder.nextOffset
      const lending = replica.lendLocal(before, Math.min(STEP_BYTES, builder.roomBytes), add)
      const lent = lending instanceof Promise ? await lending : lending
      if (lent.kind !== 'lent' || builder.nextOffset === before) return null
      await slices.pause()
    }
    return builder
  }

  async #isThere(object: string, bytes: Uint8Array): Promise<boolean> {
    const fault = await this.#faultOf(object, bytes).catch((error: unknown) => {
      if (error instanceof ArchiveError && error.code === 'not-found') return 'is missing or incomplete'
      throw error
    })
    this.#context.store.checked(fault === null ? null : `the uploaded object ${object} ${fault}`)
    return fault === null
  }

  async #faultOf(object: string, bytes: Uint8Array): Promise<string | null> {
    const { store, codec, clock } = this.#context
    const slices = new Slices(clock)
    for (let at = 0; at < bytes.length; at += READ_BACK_BYTES) {
      const end = Math.min(at + READ_BACK_BYTES, bytes.length)
      const found = await store.readAll(object, at, end)
      if (codec.crc32(found) !== codec.crc32(bytes.subarray(at, end))) return 'has different content when read back'
      await slices.pause()
    }
    return null
  }

  /** The answer may be lost: then it is asked for again, until it is known. */
  async #add(replica: Replica, archive: ArchivedLog, part: ArchivedPart): Promise<boolean> {
    const { leaderEpoch } = replica
    while (!replica.isRemoved && !this.#isClosed) {
      const added = await this.#context.ask({ kind: 'add-part', ...archive.name, leaderEpoch, part })
      if (added.kind === 'part-added') {
        archive.added(part)
        replica.archivedTo(archive.endOffset)
        return true
      }
      if (added.kind === 'not-begun' || added.kind === 'stale-leader') return false
      const { timers } = this.#context
      await new Promise<void>((resolve) => timers.at(timers.nowMs() + AGAIN_MS_MIN, { expire: resolve }))
    }
    return false
  }
}

/**
 * Whether a sealed segment is not archived, and all of it can be. An open transaction in the midst of one would make many small objects.
 */
function isDue(replica: Replica, archive: ArchiveTier): boolean {
  return archive.isKnown && !replica.isRemoved && replica.archivableEnd > nextOffsetOf(replica, archive)
}

/** Where the next object begins: behind the last, or where the log does, if there is none or older ones cannot be reached any more. */
function nextOffsetOf(replica: Replica, archive: ArchiveTier): number {
  return Math.max(archive.endOffset, replica.localStartOffset)
}
