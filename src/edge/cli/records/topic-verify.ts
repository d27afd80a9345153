// naru topic verify: verifies and repairs every replica of a topic, one partition at a time.

import type { TopicVerificationView } from '../../frontends/api/replication/index.ts'
import type { TopicView } from '../../wire/index.ts'
import { formatBytes, CommandError, EXIT_CODES, printJson, printTable, ProgressDisplay } from '../output.ts'
import { ApiClient } from '../api-client.ts'

type ReplicaResult = TopicVerificationView['replicas'][number] & { partition: number }

export interface TopicVerifyOptions {
  server: string
  json?: boolean
  partition?: number
}

export async function verifyTopic(topic: string, options: TopicVerifyOptions): Promise<void> {
  const remote = new ApiClient(options)
  const path = `/v1/topics/${encodeURIComponent(topic)}`
  const partitions =
    options.partition === undefined
      ? (await remote.call<TopicView>('GET', path)).partitions.map(({ partition }) => partition)
      : [options.partition]
  const progress = new ProgressDisplay()
  const results: ReplicaResult[] = []
  for (const partition of partitions) {
    const byBroker = new Map<number, ReplicaResult>()
    for (let from: number | null = 0; from !== null;) {
      const page: TopicVerificationView = await remote.call('POST', `${path}/verify`, { partition, from })
      for (const replica of page.replicas) {
        byBroker.set(replica.broker, merge(byBroker.get(replica.broker), { partition, ...replica }))
      }
      from = page.nextOffset
      progress.show(() => `partition ${partition}: verified up to ${page.nextOffset ?? 'the end'}`)
    }
    results.push(...byBroker.values())
  }
  progress.end()
  if (options.json === true) await printJson({ topic, replicas: results })
  else await printTable(['PARTITION', 'BROKER', 'STATE', 'VERIFIED', 'REPAIRED', 'CORRUPT OFFSETS'], results.map(rowOf))

  const corrupt = results.filter(({ state }) => state === 'corrupt').length
  const unverified = results.filter(({ state }) => state !== 'ok').length
  if (corrupt > 0) {
    const message = `${corrupt} of ${results.length} replicas are still corrupt. Run \`naru cluster health\` for advice`
    throw new CommandError(message, EXIT_CODES.unhealthy)
  }
  if (unverified === 0) return
  throw new CommandError(
    `${unverified} of ${results.length} replicas were not verified. Retry when the brokers that host these replicas are up and in sync`,
    EXIT_CODES.tryAgain,
  )
}

/**
 * Merges the results for one replica from two consecutive verification requests. If any request could not check the
 * replica, the replica counts as not fully verified, even if later requests succeed.
 */
function merge(before: ReplicaResult | undefined, page: ReplicaResult): ReplicaResult {
  if (before === undefined) return page
  const hasMissedPage = page.state === 'ok' && before.state !== 'ok' && before.state !== 'corrupt'
  const state = hasMissedPage ? before.state : page.state
  return { ...page, state, bytes: before.bytes + page.bytes, repaired: before.repaired + page.repaired }
}

function rowOf({ partition, broker, state, bytes, repaired, corrupt }: ReplicaResult): (string | number)[] {
  const ranges = corrupt.map(
    ({ offset, nextReadableOffset }) => `${offset}-${Math.max(offset, nextReadableOffset - 1)}`,
  )
  return [partition, broker, state, formatBytes(bytes), repaired, ranges.join(',')]
}
