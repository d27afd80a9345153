// Tests each step by which the archive obeys an erasure, and each reason for which its check withholds the completion.

import { expect, test } from 'bun:test'
import type { ErasureOrder, TopicImage } from '../../../../src/core/cluster/metadata/index.ts'
import { concatBytes, type TopicId } from '../../../../src/core/foundation/base/index.ts'
import { ArchiveError } from '../../../../src/core/foundation/ports/index.ts'
import { checkErasedArchive, type ErasureCheckContext } from '../../../../src/core/services/archive/erasure-check.ts'
import { type ErasurePassContext, stepErasurePass } from '../../../../src/core/services/archive/erasure-pass.ts'
import { ArchivedObjectBuilder } from '../../../../src/core/services/archive/machine/archived-object.ts'
import type { ArchivedLogCommand } from '../../../../src/core/services/archive/machine/commands.ts'
import { formatArchivedObjectName } from '../../../../src/core/services/archive/machine/names.ts'
import type { ErasedMark } from '../../../../src/core/services/archive/machine/records.ts'
import { batchBytesOf, writeLeaderAssignedFields } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { buildBatchFromRecords } from '../../storage/record/batch-draft.ts'
import { createPlainRecord } from '../../storage/record/plain-record.ts'
import { readPlainRecords } from '../../storage/record/read-batch.ts'

const topicId = 'a'.repeat(20) as TopicId
const [USED, STRAY] = ['1-uuuuuuuu', '1-ssssssss']
const UNAVAILABLE = { kind: 'coordinator-loading' }
const objectOf = (partition: number, baseOffset: number, attempt: string): string =>
  formatArchivedObjectName({ topicId, partition }, baseOffset, attempt)

interface Pass {
  readonly mark?: ErasedMark | null
  readonly obeyedSerial?: number
  /** The end of the order, whose serial is 7. */
  readonly end?: number
  readonly erased?: readonly number[]
  readonly failing?: string
  /** The position of a byte that is flipped in the object. */
  readonly flipped?: number
  /** Whether the object was uploaded with a corrupt record, so that its own checksum matches. */
  readonly wasCorrupt?: true
  readonly nextOffset?: number
}

/** Makes one step over an object with the offsets 10 to 13, in two batches. */
async function step(given: Pass): Promise<{ outcome: unknown; mark?: ErasedMark; kept?: number[] }> {
  const { mark = { serial: 3, pass: { serial: 6, offset: 0 } }, obeyedSerial = 7, end = 99, erased = [11] } = given
  const batches = [10, 12].map((offset) => {
    const batch = buildBatchFromRecords([0, 1].map(() => createPlainRecord({ value: 'value' }))).slice()
    writeLeaderAssignedFields(batch, 0, offset, 1, 1)
    return batch
  })
  if (given.wasCorrupt) batches[1][batches[1].length - 2] ^= 1
  const builder = new ArchivedObjectBuilder(bunCodec, 10, 1_000)
  builder.add(concatBytes(batches))
  const { bytes, part } = builder.finish(USED)
  Object.assign(part, { nextOffset: given.nextOffset ?? part.nextOffset })
  if (given.flipped !== undefined) bytes[(given.flipped + bytes.length) % bytes.length] ^= 1
  const effects: { mark?: ErasedMark; kept?: number[] } = {}
  const answer = (command: ArchivedLogCommand): object => {
    if (command.kind === given.failing) return UNAVAILABLE
    if (command.kind === 'read-archive') return { kind: 'archive-read', parts: command.from < 14 ? [part] : [] }
    if (command.kind !== 'mark-erased') return { kind: 'erased-read', mark }
    effects.mark = command.mark
    return { kind: 'erased-marked' }
  }
  const context = {
    store: { readAll: async (_: string, from: number, until: number) => bytes.subarray(from).slice(0, until - from) },
    clock: { monotonic: () => 0 },
    codec: bunCodec,
    callCoordinator: async (command: ArchivedLogCommand) => answer(command),
  }
  const outcome = await stepErasurePass(context as unknown as ErasurePassContext, {
    name: { topicId, partition: 0 },
    leaderEpoch: 1,
    obeyedSerial,
    erasureAfter: (serial) =>
      serial < 7 ? { serial: 7, end, isErased: ({ offset }) => erased.includes(offset) } : null,
    noteParts() {},
    noteRead() {},
    async replace(rewritten) {
      const object = rewritten.finish(STRAY).bytes
      effects.kept = [0, batchBytesOf(object, 0)].flatMap((at) =>
        readPlainRecords(object, at).map(({ offset }) => offset),
      )
      return given.failing !== 'upload'
    },
  })
  return { outcome, ...effects }
}

const PASSED = { outcome: 'advanced', mark: { serial: 3, pass: { serial: 6, offset: 14 } } }
const FINISHED = { outcome: 'advanced', mark: { serial: 6 } }
const CORRUPT = { outcome: { corrupt: objectOf(0, 10, USED) } }

test.each<[Pass, Awaited<ReturnType<typeof step>>]>([
  [{ mark: null }, { outcome: 'idle' }],
  [{ mark: { serial: 7 }, obeyedSerial: 8 }, { outcome: 'idle' }],
  [{ mark: { serial: 3 }, obeyedSerial: 3 }, { outcome: 'idle' }],
  [{ mark: { serial: 3 } }, { outcome: 'advanced', mark: { serial: 3, pass: { serial: 7, offset: 0 } } }],
  [{}, { ...PASSED, kept: [10, 12, 13] }],
  [
    { end: 11, erased: [10] },
    { ...PASSED, kept: [11, 12, 13] },
  ],
  [{ erased: [] }, PASSED],
  [{ end: 10 }, FINISHED],
  [{ mark: PASSED.mark }, FINISHED],
  [{ failing: 'read-erased' }, { outcome: 'failed' }],
  [{ failing: 'read-archive' }, { outcome: 'failed' }],
  [{ failing: 'mark-erased', erased: [] }, { outcome: 'failed' }],
  [{ failing: 'upload' }, { outcome: 'failed', kept: [10, 12, 13] }],
  [{ flipped: 8 }, CORRUPT],
  [{ flipped: 85 }, CORRUPT],
  [{ flipped: -1 }, CORRUPT],
  [{ wasCorrupt: true }, CORRUPT],
  [{ nextOffset: 15 }, CORRUPT],
])('the step of a pass with %j has the effects %j', async (given, expected) => {
  expect(await step(given)).toEqual(expected)
})

interface Check {
  readonly status?: object
  readonly objects?: readonly string[]
  readonly isFinal?: false
  readonly mayBeArchived?: true
  readonly lacks?: 'topic' | 'store' | 'index' | 'listing' | 'owner'
}

/** The order has the serial 7, and covers the offsets below 10 of partition 0 and nothing of partition 1. */
function check({ status, objects = [], isFinal, mayBeArchived, lacks }: Check): ReturnType<typeof checkErasedArchive> {
  const list = async (_: string, after: string): Promise<{ name: string }[]> => {
    if (lacks === 'listing') throw new ArchiveError('refused', 'AccessDenied')
    return objects
      .filter((name) => name > after)
      .slice(0, 1)
      .map((name) => ({ name }))
  }
  const answer = (command: ArchivedLogCommand): object => {
    if (command.kind === 'read-archive')
      return lacks === 'index' ? UNAVAILABLE : { kind: 'archive-read', parts: [{ baseOffset: 0, attempt: USED }] }
    const isCovered = command.kind === 'read-erased' && command.partition === 0 && command.beforeOffset === 10
    return isCovered ? { kind: 'erased-read', mark: { serial: 7 }, dead: null, ...status } : UNAVAILABLE
  }
  const context = {
    store: lacks === 'store' ? null : { list },
    callCoordinator: async (command: ArchivedLogCommand) => answer(command),
    isStillOurs: async () => lacks !== 'owner',
  }
  const ends = [1, 0].map((partition) => ({ partition, offset: partition === 0 ? 10 : 0, epoch: 1 }))
  const order: ErasureOrder = { name: 'source', erases: 'source', topic: 't', topicId, serial: 7, ends }
  const topic =
    lacks === 'topic' ? null : ({ partitions: [0, 1, 2].map((partition) => ({ partition })) } as unknown as TopicImage)
  return checkErasedArchive(context as unknown as ErasureCheckContext, {
    order,
    topic,
    isFinal: isFinal ?? true,
    mayBeArchived: mayBeArchived ?? false,
  })
}

const DEAD = { object: 'old', until: 0 }
const NEVER_ARCHIVED = { mark: null }

test.each<[Check, string | null]>([
  [{ objects: [objectOf(0, 0, USED), objectOf(0, 10, STRAY), objectOf(1, 0, STRAY), objectOf(2, 0, STRAY)] }, null],
  [{ status: UNAVAILABLE }, 'unavailable'],
  [{ status: { mark: { serial: 6 } }, isFinal: false }, 'yet to rewrite partition 0'],
  [{ lacks: 'topic' }, 'yet to rewrite partition 0'],
  [{ status: { dead: DEAD } }, 'yet to delete old'],
  [{ status: { dead: DEAD, refusal: 'AccessDenied' } }, 'refuses to delete old'],
  [{ status: { dead: { ...DEAD, until: 1 } } }, 'abandoned upload'],
  [{ status: { dead: DEAD }, objects: [objectOf(0, 0, STRAY)], isFinal: false }, null],
  [{ objects: [objectOf(0, 0, USED), objectOf(0, 9, STRAY)] }, objectOf(0, 9, STRAY)],
  [{ objects: [objectOf(3, 0, USED)] }, objectOf(3, 0, USED)],
  [{ objects: [`topics/${topicId}/other`] }, 'other'],
  [{ status: NEVER_ARCHIVED, lacks: 'topic', objects: [objectOf(0, 10, USED)] }, objectOf(0, 10, USED)],
  [{ status: NEVER_ARCHIVED, lacks: 'listing' }, null],
  [{ status: NEVER_ARCHIVED, lacks: 'listing', mayBeArchived: true }, 'cannot be listed'],
  [{ lacks: 'index', objects: [objectOf(0, 0, USED)] }, 'unavailable'],
  [{ lacks: 'store' }, '--archive'],
  [{ lacks: 'owner' }, 'another cluster'],
])('the check of an archive with %j finds the obstacle %p', async (given, expected) => {
  expect((await check(given)).obstacle).toEqual(expected && expect.stringContaining(expected))
})
