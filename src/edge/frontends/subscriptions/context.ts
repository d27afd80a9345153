// The dependencies and state shared by all client WebSockets and event streams.

import type { QuotaRegistry, RequestAuthenticator } from '../../auth/index.ts'
import type {
  BodyMemoryBudget,
  CoordinatorRouter,
  GroupCoordinatorClient,
  QueueCoordinatorClient,
  Broker,
  OperationRecorder,
  SharedCopies,
} from '../../operations/index.ts'
import type { SharedFeedRegistry } from './feed/feed-registry.ts'
import type { SharedChunkEncodingResources } from './feed/chunk-reader.ts'
import type { SocketMemberRegistry } from './member/member-registry.ts'
import type { SubscriptionHeartbeatTimer } from './heartbeat-timer.ts'
import type { SocketFlushScheduler } from './flush-scheduler.ts'
import type { SlowConsumerTracker } from './slow-consumer-tracker.ts'
import type { FrameMemory } from './frames/frame-memory.ts'

export interface SubscriptionContext {
  readonly broker: Broker
  readonly router: CoordinatorRouter
  readonly groups: GroupCoordinatorClient
  readonly queues: QueueCoordinatorClient
  readonly gate: RequestAuthenticator
  readonly quotas?: QuotaRegistry | undefined
  readonly recorder: OperationRecorder
  readonly nodeId: number
  /** The memory budget for produce operations, which they share with HTTP request bodies. */
  bodyMemory: BodyMemoryBudget
  readonly frames: FrameMemory
  readonly drafts: SharedChunkEncodingResources
  readonly copies: SharedCopies
  readonly feeds: SharedFeedRegistry
  readonly pulse: SubscriptionHeartbeatTimer
  readonly slow: SlowConsumerTracker
  readonly flushes: SocketFlushScheduler
  readonly heartbeatMs: number
  /** A connection is closed if its client reads no data for this long while data is waiting. */
  readonly slowMs: number
  readonly monotonicMs: () => number
  /** Yields to the event loop, so that other connections can be served. */
  readonly yieldToEventLoop: () => Promise<void>
  readonly sleep: (ms: number) => Promise<void>
  /** Registry of the WebSocket connections that are consumer group members. */
  readonly members: SocketMemberRegistry
  readonly onFailure: (error: unknown) => void
}
