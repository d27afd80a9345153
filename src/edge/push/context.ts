// What all sockets and event streams share.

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
  /** How long a connection may take nothing of what it was sent before it is closed. */
  readonly slowMs: number
  readonly monotonicMs: () => number
  /** Resolves in the next turn of the event loop, so that other connections are served in between. */
  readonly turn: () => Promise<void>
  readonly sleep: (ms: number) => Promise<void>
  /** The sockets that are members of groups. */
  readonly members: Members
  readonly onFailure: (error: unknown) => void
}
