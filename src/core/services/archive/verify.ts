// Verifies the archive of a partition by reading every object in full, and reports the corrupt objects.

import { TimeSlicer } from '../../foundation/base/index.ts'
import { type ArchivedPartitionId, formatArchivedObjectName } from './machine/names.ts'
import type { ArchivedObjectMetadata } from './machine/records.ts'
import { ArchivedObjectIndex } from './machine/archived-object.ts'
import type { Timers } from '../../foundation/timers/index.ts'
import { ArchiveError, type Clock, type Codec } from '../../foundation/ports/index.ts'
import type { ArchivedLogContext } from './archived-log.ts'
import type { ArchiveStore } from './archive-store.ts'

const READ_BYTES = 4 * 1024 * 1024
/**
 * Time limit of one call. When it is reached, the call returns a partial result, and the caller continues the
 * verification from that point.
 */
const VERIFY_TIME_LIMIT_MS = 5_000

export interface ArchiveVerifyResult {
  readonly objects: number
  readonly bytes: number
  readonly damaged: readonly string[]
  /** The offset at which to continue, or null if all objects have been verified. */
  readonly nextOffset: number | null
}

export interface ArchiveVerifyContext {
  readonly store: ArchiveStore
  readonly clock: Clock
  readonly codec: Codec
  readonly timers: Timers
  readonly callCoordinator: ArchivedLogContext['callCoordinator']
}

/**
 * Verifies the archived objects starting at offset `from`. Returns null if the coordinator is unavailable. Rejects with
 * `ArchiveError`.
 */
export async function verifyArchivedObjects(
  context: ArchiveVerifyContext,
  name: ArchivedPartitionId,
  from: number,
): Promise<ArchiveVerifyResult | null> {
  const { timers, callCoordinator } = context
  const untilMs = timers.nowMs() + VERIFY_TIME_LIMIT_MS
  const reply = await callCoordinator({ kind: 'read-archive', ...name, from })
  if (reply.kind !== 'archive-read') return null
  const damaged: string[] = []
  let objects = 0
  let bytes = 0
  for (const part of reply.parts) {
    const object = formatArchivedObjectName(name, part.baseOffset, part.attempt)
    if (!(await isObjectIntact(context, object, part))) damaged.push(object)
    objects++
    bytes += part.bytes
    const isLast = part === reply.parts.at(-1) && !reply.isMore
    if (!isLast && timers.nowMs() > untilMs) return { objects, bytes, damaged, nextOffset: part.nextOffset }
  }
  return { objects, bytes, damaged, nextOffset: reply.isMore ? reply.parts.at(-1)!.nextOffset : null }
}

async function isObjectIntact(
  { store, codec, clock }: ArchiveVerifyContext,
  object: string,
  part: ArchivedObjectMetadata,
): Promise<boolean> {
  const slices = new TimeSlicer(clock)
  try {
    let crc = 0
    for (let at = 0; at < part.batchesBytes; at += READ_BYTES) {
      crc = codec.crc32(await store.readAll(object, at, Math.min(at + READ_BYTES, part.batchesBytes)), crc)
      await slices.pause()
    }
    return (
      ArchivedObjectIndex.read(await store.readAll(object, part.batchesBytes, part.bytes), part, codec)?.crc === crc
    )
  } catch (error) {
    if (error instanceof ArchiveError && error.code === 'not-found') return false
    throw error
  }
}
