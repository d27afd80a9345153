// The memory budgets for transfers and caches, which follow the memory of the broker's host or container. A new buffer
// or cache gets a limit in limits.ts and a row here, and reads its size from `Broker.budgets`. The reference and
// `GET /v1/limits` are derived from this table. state-budgets.ts covers long-lived state.

import * as limits from './limits.ts'
import { fitToMemory } from './state-budgets.ts'

const MIB = 1024 * 1024
/** The budget for request bodies keeps an eighth for small bodies, and the rest must hold the largest body. */
const BODY_BUDGET_PER_REQUEST = 8 / 7

interface MemoryBudgetRow {
  /** The limit that states the size on a broker with enough memory. */
  readonly limit: keyof typeof limits
  /**
   * The largest share of the unreserved memory. A budget without one does not shrink. That is for small budgets, and for
   * those that reject a request at once: the budgets of the brokers that send the requests bound their use.
   */
  readonly share: number | null
  readonly holds: string
  readonly whenFull: string
}

const WAITS = 'Smaller pieces, then readers wait'

/**
 * The budgets, by their names in `GET /v1/limits`. Invariant: the shares add up to at most 0.75, because garbage and
 * connections need the rest.
 */
export const MEMORY_BUDGETS = {
  answerBytesMax: { limit: 'ANSWER_BYTES_MAX', share: 1 / 6, holds: 'HTTP and SQS responses', whenFull: WAITS },
  pushBufferedBytesMax: {
    limit: 'PUSH_BUFFERED_BYTES_MAX',
    share: 1 / 6,
    holds: 'Records and jobs for WebSockets and event streams',
    whenFull: WAITS,
  },
  kafkaResponseBytesMax: {
    limit: 'KAFKA_RESPONSE_BYTES_MAX',
    // A smaller budget could not serve a large record beside one slow consumer.
    share: null,
    holds: 'Kafka responses',
    whenFull: WAITS,
  },
  produceBytesMax: {
    limit: 'PRODUCE_BYTES_MAX',
    share: 1 / 16,
    holds: 'Request bodies and their records',
    whenFull: 'Writers wait',
  },
  produceSpareBytesMax: {
    limit: 'PRODUCE_SPARE_BYTES_MAX',
    share: null,
    holds: 'Request bodies, while others fill that budget',
    whenFull: 'Writers wait',
  },
  socketInputBytesMax: {
    limit: 'SOCKET_INPUT_BYTES_MAX',
    share: 1 / 24,
    holds: 'Incoming WebSocket frames, and as much for the bodies that Bun reads ahead',
    whenFull: 'They borrow free memory, then writers wait or retry',
  },
  decompressionBytesMax: {
    limit: 'DECOMPRESSION_BYTES_MAX',
    share: 1 / 32,
    holds: 'zstd and Brotli windows above 1 MiB',
    whenFull: 'They borrow free memory, then writers wait',
  },
  kafkaExpansionBytesMax: {
    limit: 'KAFKA_EXPANSION_BYTES_MAX',
    // Each compressed write first reserves the largest batch, so a smaller budget would run them one at a time.
    share: null,
    holds: 'Kafka batches that have been decompressed',
    whenFull: 'Writers wait',
  },
  diskReadBytesMax: {
    limit: 'DISK_READ_BYTES_MAX',
    share: 1 / 64,
    holds: 'Disk reads for clients',
    whenFull: 'Readers wait',
  },
  placeReadBytesMax: {
    limit: 'PLACE_READ_BYTES_MAX',
    share: 1 / 32,
    holds: 'Unread records from other brokers',
    whenFull: 'The oldest are fetched again',
  },
  placeCacheBytesMax: {
    limit: 'PLACE_CACHE_BYTES_MAX',
    share: 1 / 32,
    holds: 'Large records from other brokers',
    whenFull: 'The oldest are fetched again',
  },
  placeServedBytesMax: {
    limit: 'PLACE_SERVED_BYTES_MAX',
    share: null,
    holds: 'Writes that other brokers have forwarded',
    whenFull: '503 `busy`',
  },
  placeKeyBytesMax: {
    limit: 'PLACE_KEY_BYTES_MAX',
    share: null,
    holds: 'Key requests that other brokers have forwarded',
    whenFull: '503 `busy`',
  },
  queueAheadBytesMax: {
    limit: 'QUEUE_AHEAD_BYTES_MAX',
    share: 1 / 64,
    holds: 'Jobs that queues have read ahead',
    whenFull: 'Queues read them again',
  },
  brokerPushBytesMax: {
    limit: 'BROKER_PUSH_BYTES_MAX',
    share: 1 / 32,
    holds: 'Jobs that are being pushed to URLs',
    whenFull: 'Each queue pushes one job at a time, or eight small ones',
  },
  progressPendingBytesMax: {
    limit: 'PROGRESS_PENDING_BYTES_MAX',
    share: 1 / 32,
    holds: 'Progress reports that wait to be stored',
    whenFull: 'Further reports are dropped',
  },
  provisionalAcksBytesMax: {
    limit: 'PROVISIONAL_ACKS_BYTES_MAX',
    share: null,
    holds: 'Provisional acknowledgements',
    whenFull: 'Acknowledgements wait for the disk',
  },
  recentBytesMax: {
    limit: 'RECENT_BYTES_MAX',
    share: 1 / 32,
    holds: 'Recently written batches',
    whenFull: 'The oldest are evicted',
  },
  batchMapBytesMax: {
    limit: 'BATCH_MAP_BYTES_MAX',
    share: 1 / 128,
    holds: 'Maps of large batches, for reads of keys',
    whenFull: 'The oldest are evicted',
  },
  responseBufferBytesMax: {
    limit: 'RESPONSE_BUFFER_BYTES_MAX',
    share: 1 / 64,
    holds: 'Buffers that responses reuse',
    whenFull: 'Further buffers are freed',
  },
  kafkaFetchSessionsBytesMax: {
    limit: 'KAFKA_FETCH_SESSIONS_BYTES_MAX',
    share: 1 / 128,
    holds: 'Kafka fetch sessions',
    whenFull: 'Consumers fetch without a session',
  },
  dispatchCacheBytesMax: {
    limit: 'DISPATCH_CACHE_BYTES_MAX',
    share: null,
    holds: 'Recent records for waiting readers',
    whenFull: 'The oldest are evicted',
  },
  chunkCacheBytesMax: {
    limit: 'CHUNK_CACHE_BYTES_MAX',
    share: null,
    holds: 'Encoded records that subscriptions share',
    whenFull: 'The oldest are evicted',
  },
  kafkaSharedBytesMax: {
    limit: 'KAFKA_SHARED_BYTES_MAX',
    share: null,
    holds: 'Encoded records that Kafka consumers share',
    whenFull: 'The oldest are evicted',
  },
  commandsServedBytesMax: {
    limit: 'COMMANDS_SERVED_BYTES_MAX',
    share: null,
    holds: 'Requests of other brokers to coordinators',
    whenFull: '503 `busy`',
  },
  placeSendBytesMax: {
    limit: 'PLACE_SEND_BYTES_MAX',
    share: null,
    holds: 'Records on their way to the readers on one other broker',
    whenFull: 'Readers wait',
  },
  forwardedCreditBytesMax: {
    limit: 'FORWARDED_CREDIT_BYTES_MAX',
    share: null,
    holds: 'Forwarded responses on their way from one other broker',
    whenFull: 'Smaller pieces',
  },
} as const satisfies Record<string, MemoryBudgetRow>

export type MemoryBudgets = Readonly<Record<keyof typeof MEMORY_BUDGETS, number>>

/** Returns the size of each budget. `requestBytesMax` is the size of the largest request body. */
export function memoryBudgetsFor(memoryBytes: number, requestBytesMax = 0): MemoryBudgets {
  const toWholeMib = (bytes: number): number => Math.ceil(bytes / MIB) * MIB
  // The simulation replaces the limits while it runs, so the table holds only their names.
  const sizes = new Map(Object.entries(limits))
  const budgets = Object.entries(MEMORY_BUDGETS).map(([name, { limit, share }]) => {
    const max = sizes.get(limit)!
    const bytesMin = name === 'produceBytesMax' ? requestBytesMax * BODY_BUDGET_PER_REQUEST : 0
    const fitting = share === null ? max : Math.max(bytesMin, fitToMemory(memoryBytes, share, max))
    return [name, Math.min(max, toWholeMib(fitting))]
  })
  return Object.fromEntries(budgets) as MemoryBudgets
}
