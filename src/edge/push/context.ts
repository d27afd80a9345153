// The dependencies and state shared by all client WebSockets and event streams.

import type { Broker } from '../../core/broker/index.ts'
import type { Audit, Gate } from '../auth/index.ts'
import type { Feeds } from './feed/feeds.ts'
import type { Drafts } from './feed/unit-reader.ts'
import type { Members } from './member/members.ts'
import type { Pulse } from './pulse.ts'
import type { Flushes } from './flushes.ts'
import type { SlowReaders } from './slow-readers.ts'

export interface PushContext {
  readonly broker: Broker
  readonly gate: Gate
  readonly audit: Audit | null
  readonly nodeId: number
  readonly drafts: Drafts
  readonly feeds: Feeds
  readonly pulse: Pulse
  readonly slow: SlowReaders
  readonly flushes: Flushes
  readonly heartbeatMs: number
  /** How long a client may read none of the data sent to it before its connection is closed. */
  readonly slowMs: number
  readonly monotonicMs: () => number
  /** Yields to the event loop, so that other connections can be served. */
  readonly turn: () => Promise<void>
  readonly sleep: (ms: number) => Promise<void>
  /** Registry of the WebSocket connections that are consumer group members. */
  readonly members: Members
  readonly onFailure: (error: unknown) => void
}
