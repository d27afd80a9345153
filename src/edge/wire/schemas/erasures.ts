// The request for an erasure, its preview and its receipt.

import { z } from '@hono/zod-openapi'
import type { Broker } from '../../../core/broker/index.ts'
import { type Erasure, OBSTACLES_MAX } from '../../../core/cluster/metadata/index.ts'
import { isInternalName, limits } from '../../../core/foundation/base/index.ts'
import type { ErasurePreview } from '../../../core/services/erasure/index.ts'
import { describeSchedules, LEFTOVER_PLACES, listLeftovers } from './erasure-places.ts'

const count = (about: string): z.ZodInt => z.int().min(0).describe(about)

export const ErasureRequestSchema = z
  .strictObject({
    keys: z
      .array(z.string())
      .min(1)
      .max(limits.ERASURE_KEYS_MAX)
      .describe('The record keys to erase. They are not stored or logged.'),
    keyEncoding: z
      .enum(['utf8', 'base64url'])
      .optional()
      .describe('Use `base64url` for keys that are not text. Default: `utf8`.'),
    untracedIn: z
      .array(z.string())
      .max(OBSTACLES_MAX)
      .optional()
      .describe(
        'Also erases the copies in these topics that cannot be traced, which an `incomplete` receipt reports. ' +
          'They may belong to other keys.',
      ),
  })
  .openapi('ErasureRequest')

const FOUND = {
  records: count('The records of the topic, including aborted and expired ones.'),
  delayed: count('The delayed records and delayed retries.'),
  copies: count('The copies in dead-letter and retry topics.'),
}
const topic = z.string().describe('Topic name.')
const keyCount = count('Number of distinct keys.')
const warnings = z.array(z.string()).describe('What may make the erasure ineffective, such as keys that match nothing.')
const CHECK_KEYS = 'Check the topic, and the spelling and encoding of the keys.'

export const ErasurePreviewSchema = z
  .object({
    topic,
    dryRun: z.literal(true).describe('Nothing was changed.'),
    keyCount,
    counts: z
      .object(FOUND)
      .describe('What the erasure would remove, apart from the jobs and results of these records.'),
    topics: z.array(z.string()).describe('The topics that the erasure would change.'),
    bytes: count('The size of those topics. Each replica reads them once, and the next backup copies them again.'),
    untraced: z
      .array(
        z.object({
          topic,
          count: count('Number of untraceable copies, which may belong to other people.'),
          sources: z.array(z.string()).describe('Some of the topics that had the records of these copies.'),
        }),
      )
      .describe('What the erasure would also remove from each topic in `untracedIn`.'),
    warnings,
  })
  .openapi('ErasurePreview')

export const ErasureSchema = z
  .object({
    id: z.string().describe('The id of the erasure.'),
    topic,
    state: z
      .enum(['pending', 'complete', 'incomplete'])
      .describe(
        'It is `complete` once no file of a broker or of the archive has an erased record. ' +
          'It ends as `incomplete` if a topic may still have a copy, which `remaining` names.',
      ),
    requestedBy: z.string().describe('The principal that requested the erasure.'),
    requestedAt: z.int().describe('Time of the request, in Unix milliseconds.'),
    completedAt: z.int().nullable().describe('Time of the completion, in Unix milliseconds.'),
    keyCount,
    partitions: z
      .array(
        z.object({
          partition: count('Partition number.'),
          beforeOffset: count('Records from this offset on are newer, and stay.'),
        }),
      )
      .describe('The offsets that the erasure covers.'),
    counts: z
      .object({
        ...FOUND,
        jobs: count('The unfinished and dead jobs.'),
        results: count('The stored results and progress reports of jobs.'),
      })
      .describe('What the erasure has found so far. A step that is repeated after a failure may count less.'),
    topics: z
      .array(z.string())
      .describe('The topics that have been searched and rewritten, apart from those that the caller may not see.'),
    brokers: z
      .array(z.object({ broker: count('Node id.'), completedAt: z.int().describe('In Unix milliseconds.') }))
      .describe('When each broker had rewritten its replicas and overwritten its journal. Empty until the completion.'),
    obstacles: z.array(z.string()).describe('What a pending erasure is waiting for.'),
    remaining: z
      .array(z.string())
      .describe('The messages of `leftovers`, except that for `internal-topics`, which needs no action.'),
    leftovers: z
      .array(
        z.object({
          place: z.enum(LEFTOVER_PLACES).describe('The kind of place.'),
          goneBy: z
            .int()
            .nullable()
            .describe(
              'When it will be gone under the current settings, in Unix milliseconds. ' +
                'Null if that needs your action, or if the erasure is still pending.',
            ),
          message: z.string().describe('What remains, with its date or its remedy.'),
        }),
      )
      .describe('Everything of the keys that may remain after the completion.'),
    warnings,
  })
  .openapi('Erasure')

export const ErasureListSchema = z
  .object({ erasures: z.array(ErasureSchema).describe('The receipts, newest first.') })
  .openapi('ErasureList')

export type ErasureView = z.infer<typeof ErasureSchema>
export type ErasurePreviewView = z.infer<typeof ErasurePreviewSchema>

export function erasurePreviewView(name: string, given: ErasurePreview): object {
  const { kind: _, schedules, ...preview } = given
  const found = [...Object.values(preview.counts), ...preview.untraced.map((one) => one.count)]
  const notes = [
    ...(found.every((one) => one === 0) ? [`No record matched. ${CHECK_KEYS}`] : []),
    ...(schedules !== undefined && schedules.count > 0 ? [describeSchedules(schedules)] : []),
  ]
  return { topic: name, dryRun: true, ...preview, warnings: notes }
}

export function erasureView(
  { image, erasures }: Pick<Broker, 'image' | 'erasures'>,
  erasure: Erasure,
  maySee: (topic: string) => boolean,
): ErasureView {
  // A restore has already left out the records of a pending erasure.
  const wasRestored = (image.topicById(erasure.topicId)?.restoredAt ?? 0) > erasure.requestedAt
  const hasSearched = erasure.round > 0 && !wasRestored
  const leftovers = listLeftovers({ image, erasure, tombstones: erasures.listTombstoneExpiries(erasure), maySee })
  const { id, requestedBy, requestedAt, counts, completion, ends, orders, obstacles } = erasure
  return {
    id,
    topic: erasure.topic,
    state: completion === undefined ? 'pending' : erasure.untraced.length > 0 ? 'incomplete' : 'complete',
    requestedBy,
    requestedAt,
    completedAt: completion?.at ?? null,
    keyCount: erasure.keyCount,
    partitions: ends.map(({ partition, offset }) => ({ partition, beforeOffset: offset })),
    counts,
    topics: [...new Set([erasure.topic, ...orders.map((order) => order.topic)])].filter(
      (name) => !isInternalName(name) && maySee(name),
    ),
    brokers: (completion?.brokers ?? []).map(({ nodeId, at }) => ({ broker: nodeId, completedAt: at })),
    obstacles: [...obstacles],
    // Almost every receipt has that entry, and programs take an empty list to mean that nothing needs attention.
    remaining: leftovers.filter(({ place }) => place !== 'internal-topics').map(({ message }) => message),
    leftovers,
    warnings: hasSearched && Object.values(counts).every((one) => one === 0) ? [`Nothing matched. ${CHECK_KEYS}`] : [],
  }
}
