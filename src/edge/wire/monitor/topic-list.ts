// The schema and views of the topic list, with optional statistics.

import { z } from '@hono/zod-openapi'
import type { TopicStats } from '../../../core/data/replicas/index.ts'
import { partitionHealth, type TopicImage } from '../../../core/cluster/metadata/index.ts'
import { TopicNameSchema } from '../schemas/topics.ts'

/** Topic health values, ordered from worst to best. */
const HEALTH = ['offline', 'damaged', 'under-min-isr', 'under-replicated', 'ok'] as const

const TopicStatsSchema = z
  .object({
    records: z.int().describe('Number of records that a consumer can read.'),
    isEstimate: z
      .boolean()
      .describe(
        'True if `records` is an upper bound, because the listed topics are too large to count. In that case, `records` includes ' +
          'offsets without a readable record: transaction markers, and aborted, expired or compacted records.',
      ),
    bytes: z.int().describe('Size on disk in bytes, counting only the leader replicas.'),
    inRecordsPerS: z.number().describe('Records produced per second, averaged over the last ten seconds.'),
    inBytesPerS: z.number().describe('Bytes stored per second, averaged over the last ten seconds.'),
    outRecordsPerS: z.number().describe('Records sent to consumers per second, averaged over the last ten seconds.'),
    outBytesPerS: z.number().describe('Bytes sent to consumers per second, averaged over the last ten seconds.'),
    lastAppendedAt: z.iso
      .datetime()
      .nullable()
      .describe('Time when the last record was appended. Null if there has been none.'),
    health: z.enum(HEALTH).describe('Health of the least healthy partition of the topic.'),
    effectiveIdempotencyMs: z
      .int()
      .optional()
      .describe(
        'How long an `Idempotency-Key` is remembered. Present only if a limit makes that less than `idempotencyMs`.',
      ),
    effectiveRetentionMs: z
      .int()
      .optional()
      .describe('How long job results are kept. Present only if a limit makes that less than `retentionMs`.'),
  })
  .openapi('TopicStats')
  .describe('Size, throughput and health of a topic. Included with `stats=true`.')

export const TopicListSchema = z
  .object({
    topics: z
      .array(
        z.object({
          topic: TopicNameSchema,
          topicId: z.string().describe('Unique id of the topic.'),
          partitions: z.int().describe('Number of partitions.'),
          replicationFactor: z.int().describe('Target number of replicas per partition.'),
          replicas: z
            .int()
            .optional()
            .describe(
              'Lowest number of replicas that a partition has. It is below the target if there are too few brokers.',
            ),
          stats: TopicStatsSchema.optional(),
        }),
      )
      .describe('The topics on this page.'),
    after: z
      .string()
      .nullable()
      .describe('Pagination token to pass as `after` for the next page. Null on the last page.'),
    silent: z
      .array(z.int())
      .optional()
      .describe(
        'Ids of the live brokers that did not respond. The statistics omit the partitions that these brokers lead.',
      ),
  })
  .openapi('TopicList')

export type TopicListView = z.output<typeof TopicListSchema>
export type TopicStatsView = z.output<typeof TopicStatsSchema>

export function topicStatsView(topic: TopicImage, stats: TopicStats): TopicStatsView {
  const { records, bytes, lastAppendedAt, isDamaged, rates } = stats
  const found = new Set<(typeof HEALTH)[number]>(topic.partitions.map((one) => partitionHealth(topic, one)))
  if (isDamaged) found.add('damaged')
  return {
    records,
    isEstimate: records > 0,
    bytes,
    inRecordsPerS: rounded(rates.producedRecords),
    inBytesPerS: rounded(rates.producedBytes),
    outRecordsPerS: rounded(rates.fetchedRecords),
    outBytesPerS: rounded(rates.fetchedBytes),
    lastAppendedAt: lastAppendedAt === null ? null : new Date(lastAppendedAt).toISOString(),
    health: HEALTH.find((health) => found.has(health)) ?? 'ok',
    ...shortestWindows(stats),
  }
}

/** Combines the statistics that two brokers reported for the same topic. */
export function mergeTopicStats(a: TopicStatsView, b: TopicStatsView): TopicStatsView {
  return {
    records: a.records + b.records,
    isEstimate: a.isEstimate || b.isEstimate,
    bytes: a.bytes + b.bytes,
    inRecordsPerS: rounded(a.inRecordsPerS + b.inRecordsPerS),
    inBytesPerS: rounded(a.inBytesPerS + b.inBytesPerS),
    outRecordsPerS: rounded(a.outRecordsPerS + b.outRecordsPerS),
    outBytesPerS: rounded(a.outBytesPerS + b.outBytesPerS),
    // ISO timestamps in the same format can be compared as strings.
    lastAppendedAt: (a.lastAppendedAt ?? '') > (b.lastAppendedAt ?? '') ? a.lastAppendedAt : b.lastAppendedAt,
    health: HEALTH.find((health) => health === a.health || health === b.health) ?? 'ok',
    ...shortestWindows(a, b),
  }
}

type EffectiveWindows = Pick<TopicStatsView, 'effectiveIdempotencyMs' | 'effectiveRetentionMs'>

function shortestWindows(...all: EffectiveWindows[]): EffectiveWindows {
  const shortest: EffectiveWindows = {}
  for (const name of ['effectiveIdempotencyMs', 'effectiveRetentionMs'] as const) {
    const ms = Math.min(...all.map((one) => one[name] ?? Infinity))
    if (ms !== Infinity) shortest[name] = ms
  }
  return shortest
}

function rounded(rate: number): number {
  return Math.round(rate * 10) / 10
}
