// Reads back what is archived of a partition, all of every object, and says which of them are not as they were written.

import { Slices } from '../base/index.ts'
import { type ArchivedName, objectName } from './machine/names.ts'
import type { ArchivedPart } from './machine/records.ts'
import { ObjectIndex } from './machine/archived-object.ts'
import type { Timers } from '../timers/index.ts'
import { ArchiveError, type Clock, type Codec } from '../ports/index.ts'
import type { ArchivedLogContext } from './archived-log.ts'
import type { ArchiveStore } from './archive-store.ts'

const READ_BYTES = 4 * 1024 * 1024
/** After this time who asks is told what was read until then, and asks on. */
const ANSWER_MS = 5_000

export interface VerifiedObjects {
  readonly objects: number
  readonly bytes: number
  readonly damaged: readonly string[]
  /** Where to go on; null: that was all. */
  readonly nextOffset: number | null
}

export interface VerifyContext {
  readonly store: ArchiveStore
  readonly clock: Clock
  readonly codec: Codec
  readonly timers: Timers
  readonly ask: ArchivedLogContext['ask']
}

/** Null: the coordinator does not answer now. Rejects with `ArchiveError`. */
export async function verifyObjects(
  context: VerifyContext,
  name: ArchivedName,
  from: number,
): Promise<VerifiedObjects | null> {
  const { timers, ask } = context
  const untilMs = timers.nowMs() + ANSWER_MS
  const reply = await ask({ kind: 'read-archive', ...name, from })
  if (reply.kind !== 'archive-read') return null
  const damaged: string[] = []
  let objects = 0
  let bytes = 0
  for (const part of reply.parts) {
    const object = objectName(name, part.baseOffset, part.attempt)
    if (!(await isGood(context, object, part))) damaged.push(object)
    objects++
    bytes += part.bytes
    const isLast = part === reply.parts.at(-1) && !reply.isMore
    if (!isLast && timers.nowMs() > untilMs) return { objects, bytes, damaged, nextOffset: part.nextOffset }
  }
  return { objects, bytes, damaged, nextOffset: reply.isMore ? reply.parts.at(-1)!.nextOffset : null }
}

async function isGood({ store, codec, clock }: VerifyContext, object: string, part: ArchivedPart): Promise<boolean> {
  const slices = new Slices(clock)
  try {
    let crc = 0
    for (let at = 0; at < part.batchesBytes; at += READ_BYTES) {
      crc = codec.crc32(await store.readAll(object, at, Math.min(at + READ_BYTES, part.batchesBytes)), crc)
      await slices.pause()
    }
    return ObjectIndex.read(await store.readAll(object, part.batchesBytes, part.bytes), part, codec)?.crc === crc
  } catch (error) {
    if (error instanceof ArchiveError && error.code === 'not-found') return false
    throw error
  }
}
