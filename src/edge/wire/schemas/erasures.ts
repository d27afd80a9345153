// The request for an erasure, its preview and its receipt.

import { z } from '@hono/zod-openapi'
import {
  type ClusterImage,
  type Erasure,
  ERASURE_FINGERPRINTS_MS,
  OBSTACLES_MAX,
} from '../../../core/cluster/metadata/index.ts'
import { isInternalName, limits } from '../../../core/foundation/base/index.ts'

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
    remaining: z.array(z.string()).describe('The copies that the cluster cannot erase or find, each with its remedy.'),
  })
  .openapi('Erasure')

export const ErasureListSchema = z
  .object({ erasures: z.array(ErasureSchema).describe('The receipts, newest first.') })
  .openapi('ErasureList')

export type ErasureView = z.infer<typeof ErasureSchema>
export type ErasurePreviewView = z.infer<typeof ErasurePreviewSchema>

export function erasureView(image: ClusterImage, erasure: Erasure, maySee: (topic: string) => boolean): ErasureView {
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
    remaining: [...listRemaining(image, erasure)],
  }
}

function* listRemaining(
  { backedUpAt }: ClusterImage,
  { completion, hasTombstones, untraced }: Erasure,
): Iterable<string> {
  const days = ERASURE_FINGERPRINTS_MS / 86_400_000
  if (backedUpAt !== null && backedUpAt <= (completion?.at ?? Infinity))
    yield `Backups have the records. Within ${days} days of the completion, run \`naru backup create\` for each location.`
  else if (backedUpAt !== null)
    yield 'Backup points from before the completion have the records until `--keep` drops them. A restore leaves them out if ' +
      `its location got a backup within ${days} days of the completion. A backup by a command before version 0.10 still has them.`
  for (const nodeId of completion?.unverified ?? [])
    yield `The disk that broker ${nodeId} had at the request has left the cluster unverified. Wipe it.`
  if (completion?.outside.includes('archive-versions'))
    yield "The archive's bucket keeps the replaced objects as versions. Delete the noncurrent versions, for example with a lifecycle rule."
  if (completion?.outside.includes('http-caches'))
    yield 'HTTP caches may keep archived records for a year, because of archiveCaching=public. Purge them.'
  if (hasTombstones)
    yield 'The topic has a tombstone for each key, which contains the key and its tags until compaction or retention removes it.'
  yield* untraced.map(describeUntraced)
}

function describeUntraced({ topic, copies, count: total, isErasable, expiresAt }: Erasure['untraced'][number]): string {
  const what =
    copies === 'results'
      ? `results from before feature level 14 whose jobs are gone (${total}). They may belong to the keys, or to other people.`
      : `dead letters with the keys from before feature level 14, whose first source is unknown (${total}). ` +
        "They may be copies of another topic's records, and belong to other people."
  const retention =
    expiresAt === undefined
      ? 'Retention never removes them by age.'
      : `Retention removes the last of them by about ${new Date(expiresAt).toISOString()}, unless a reader holds it.`
  const remedy = isErasable
    ? `To erase them all now, repeat this erasure with \`--untraced-in ${topic}\`. A dry run shows where they came from.`
    : `They are too many for an erasure. To remove them now with all its other records, run \`naru topic delete ${topic}\`, ` +
      'then repeat this erasure.'
  return `Topic "${topic}" has ${what} ${retention} ${remedy}`
}
