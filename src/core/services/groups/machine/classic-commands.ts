// Commands and replies of Kafka's two group protocols. See classic/rebalance.ts and classic/consumer-protocol.ts.

import type { TopicId } from '../../../foundation/base/index.ts'
import type {
  Assignment,
  ClassicAssignment,
  ClassicMember,
  GroupTransaction,
  KafkaConsumer,
  MemberView,
} from './view.ts'

/** Identifies the member that sends a request. `by` is its principal, as in `CallerIdentity`. */
export interface ClassicSender {
  readonly group: string
  readonly member: string
  /** The static membership id. */
  readonly instance: string | null
  readonly by?: string
}

/** Enters the next generation, or asks for the current one again if nothing has changed. */
export interface ClassicJoinCommand
  extends
    ClassicSender,
    Pick<ClassicMember, 'clientId' | 'clientHost' | 'sessionMs' | 'rebalanceMs' | 'protocols' | 'topics'> {
  readonly kind: 'classic-join'
  /** True if the member id has just been issued. Any other id must belong to a current member. */
  readonly isNew: boolean
  readonly protocolType: string
}

/** Asks for the member's assignment. The leader's command carries those of all members. */
export interface ClassicSyncCommand extends ClassicSender {
  readonly kind: 'classic-sync'
  readonly generation: number
  /** Validated unless null. */
  readonly protocolType: string | null
  readonly protocol: string | null
  readonly assignments: readonly ClassicAssignment[]
}

export interface ClassicHeartbeatCommand extends ClassicSender {
  readonly kind: 'classic-heartbeat'
  /** Null for the heartbeats that the coordinator submits while a request of the member waits. */
  readonly generation: number | null
}

/** Removes a member. If `member` is empty, `instance` selects it. */
export interface ClassicLeaveCommand extends ClassicSender {
  readonly kind: 'classic-leave'
}

export interface ClassicOffset {
  readonly topicId: TopicId
  readonly partition: number
  /** A safe integer. A negative value removes the committed offset. */
  readonly nextOffset: number
  readonly leaderEpoch: number | null
  readonly metadata: string | null
}

/**
 * Commits offsets, which need no ownership and may lie past the end of the log. A negative generation commits for a group
 * without members. The caller validates the partitions, and keeps to the limits of one commit.
 */
export interface ClassicCommitCommand extends ClassicSender {
  readonly kind: 'classic-commit'
  readonly generation: number
  readonly offsets: readonly ClassicOffset[]
  /** Keeps the offsets pending, which must not be negative. A sender that is no member may then commit beside members. */
  readonly transaction?: GroupTransaction
  /** Lets such a sender commit even if all members belong to other principals. */
  readonly mayAlter?: boolean
}

/** The only request of the consumer protocol. The caller validates it, and fills in what the client has omitted. */
export interface ConsumerHeartbeatCommand extends ClassicSender {
  readonly kind: 'consumer-heartbeat'
  /** The member's generation, or one of `MemberEpoch`. */
  readonly epoch: number
  readonly kafka: KafkaConsumer
  /** Sorted and without duplicates. */
  readonly topics: readonly string[]
  readonly rebalanceMs: number
  /** The group's first member chooses the assignor. */
  readonly assignor: 'sticky' | 'range'
  /** Null if the member's partitions are those that it last reported. */
  readonly owned: Assignment | null
}

/** A static member that leaves with `pause` keeps its partitions until its session expires. */
export const MemberEpoch = { join: 0, leave: -1, pause: -2 } as const

export interface ConsumerHeartbeatReply {
  readonly kind: 'consumer-alive'
  readonly member: MemberView
}

export type ClassicCommand =
  | ClassicJoinCommand
  | ClassicSyncCommand
  | ClassicHeartbeatCommand
  | ClassicLeaveCommand
  | ClassicCommitCommand
  | { readonly kind: 'classic-session-expired'; readonly group: string; readonly member: string }
  | { readonly kind: 'classic-phase-expired'; readonly group: string }

export interface ClassicRefusal {
  readonly kind: 'classic-refused'
  readonly reason:
    | 'unknown-member'
    /** Another process has joined with the member's static id. */
    | 'instance-replaced'
    | 'other-generation'
    /** A running member has the static id. */
    | 'instance-in-use'
    /** The member did not own the partition in the generation of its commit. */
    | 'stale-epoch'
    /** The member must join again. */
    | 'rebalancing'
    /** The member shares no protocol with the others, or they are native members. */
    | 'other-protocol'
    /** A limit on the size of members or assignments has been reached. */
    | 'too-large'
}

export type ClassicReply =
  /**
   * The join is complete once the group has reached `generation`. `replacedLeader` is set if a static member has taken the
   * place of the leader without a rebalance.
   */
  | { readonly kind: 'classic-joining'; readonly generation: number; readonly replacedLeader?: string }
  | { readonly kind: 'classic-accepted' }
  | ConsumerHeartbeatReply
  | ClassicRefusal
