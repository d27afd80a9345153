// GET …/queues/{queue}/stats: the recent rates of a queue, from the memory of its coordinator.

import {
  type ControlOperation,
  type ControlPathDeps,
  type ControlRequestContext,
  jsonResponse,
  problemResponse,
} from '../../../http/index.ts'
import { brokerSeriesView, StatsSchema, type StatsView, queueRefusalToProblem } from '../../../wire/index.ts'

const HISTORY_MS = 3_600_000

export const queueStatsOperation: ControlOperation = {
  id: 'getQueueStats',
  method: 'GET',
  path: '/v1/topics/{topic}/queues/{queue}/stats',
  leader: 'queue',
  tag: 'queues',
  summary: 'Get the recent rates of a queue as time series',
  responses: { 200: { about: 'The series `completedPerS` and `failedPerS`.', shape: StatsSchema } },
  problems: [
    'internal-topic',
    'unknown-topic',
    'unknown-queue',
    'loading',
    'not-coordinator',
    'partition-offline',
    'shutting-down',
  ],
  run: getQueueStats,
}

async function getQueueStats(
  { broker, monitor, nodeId }: ControlPathDeps,
  { address }: ControlRequestContext,
): Promise<Response> {
  const described = await broker.queues.describe(address)
  if (!('settings' in described)) return problemResponse(queueRefusalToProblem(described, address.topic))
  const range = monitor.stats.since({
    of: { kind: 'queue', name: `${described.topicId}/${described.queue}` },
    sinceMs: Date.now() - HISTORY_MS,
  })
  return jsonResponse({ stepMs: range.stepMs, brokers: [brokerSeriesView(nodeId, range)] } satisfies StatsView)
}
