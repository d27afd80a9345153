// The rules that the counts of the scale simulation must obey at every size. Each cost is bounded by the partitions that
// the event affects, times the brokers that must learn of the change, plus the cost of being idle for as long.

import type { ScaleCounts, ScaleEvent, ScaleShape } from './scale.ts'

/** Ten Raft heartbeats and two broker heartbeats, with their responses and their confirmation by four other voters. */
const IDLE_MESSAGES_PER_BROKER_S = 42
const IDLE_BYTES_PER_BROKER_S = 3_200
const HEARTBEAT_INTERVAL_MS = 500
/** Less than the shortest election timeout, so no broker can have waited for one. */
const FAILOVER_MS_MAX = 390

/** Returns a description of each count that exceeds its bound. */
export function findExcessiveCounts(shape: ScaleShape, results: Record<ScaleEvent, ScaleCounts>): string[] {
  const { brokers, partitions, partitionsPerTopic } = shape
  return Object.entries(results).flatMap(([event, counts]) => {
    const { affected, virtualMs } = counts
    const topics = Math.ceil(partitions / partitionsPerTopic)
    const failure = { examined: affected, records: 1, messages: 20 * brokers, bytes: 2_000 * brokers }
    const restart = {
      examined: affected,
      records: 2 * affected,
      messages: 4 * affected + 100 * brokers * shape.restarts,
      bytes: 600 * affected * brokers,
    }
    const bounds: Partial<ScaleCounts> = {
      create: {
        examined: 0,
        records: 2 * topics,
        messages: 10 * topics * brokers,
        bytes: affected * (300 + 20 * brokers),
      },
      idle: { examined: 0, records: 0, messages: 0, bytes: 0 },
      'broker failure': { ...failure, virtualMs: FAILOVER_MS_MAX },
      'controller failure': { ...failure, virtualMs: FAILOVER_MS_MAX },
      'rolling restart': restart,
      // A new controller checks each partition's leader once.
      'controller restart': { ...restart, examined: partitions + affected },
    }[event as ScaleEvent]
    // Brokers that started together send their heartbeats together, so even a short event can include a whole round.
    const brokerSeconds = (brokers * (virtualMs + HEARTBEAT_INTERVAL_MS)) / 1000
    bounds.messages! += IDLE_MESSAGES_PER_BROKER_S * brokerSeconds
    bounds.bytes! += IDLE_BYTES_PER_BROKER_S * brokerSeconds
    return Object.entries(bounds)
      .filter(([name, bound]) => counts[name as keyof ScaleCounts] > bound)
      .map(([name, bound]) => `${event}: ${name} is ${counts[name as keyof ScaleCounts]}, above ${Math.round(bound)}`)
  })
}
