// Operator commands for partitions and brokers (feature level 2), and their replies. All are idempotent: if the
// requested state already exists, the command succeeds without writing a record.

import type { PartitionImage } from './image.ts'

/**
 * Reassigns a partition. New replicas catch up before old ones are removed. `replicas: null` cancels the reassignment.
 */
export interface ReassignPartitionCommand {
  kind: 'reassign-partition'
  name: string
  partition: number
  /** The target replicas, with the preferred leader first. */
  replicas: readonly number[] | null
}

/** Transfers leadership to an in-sync replica. */
export interface MoveLeaderCommand {
  kind: 'move-leader'
  name: string
  partition: number
  nodeId: number
}

/**
 * Performs an unclean leader election. This is the only way to elect a replica outside the ISR and ELR, which may lack
 * committed records.
 */
export interface RecoverPartitionCommand {
  kind: 'recover-partition'
  name: string
  partition: number
  nodeId: number
  acceptDataLoss: true
}

/** Returns leadership to the preferred leader (the first replica) of each partition. */
export interface BalanceLeadersCommand {
  kind: 'balance-leaders'
  isDryRun: boolean
}

/** Moves replicas from brokers that hold many to those that hold few. */
export interface BalanceReplicasCommand {
  kind: 'balance-replicas'
  isDryRun: boolean
}

/**
 * Sent by a broker that is about to stop. Transfers the leadership of its partitions to other brokers if possible. The
 * broker keeps serving the partitions that cannot be transferred.
 */
export interface ResignLeadershipsCommand {
  kind: 'leave-leads'
  nodeId: number
}

/**
 * Specifies what is moved off a broker. With `leaders`, the broker keeps the leadership only of partitions that no
 * other broker can lead. With `replicas`, its replicas also move to other brokers. `none` ends the drain.
 */
export type DrainMode = 'none' | 'leaders' | 'replicas'

export interface DrainBrokerCommand {
  kind: 'drain-broker'
  nodeId: number
  drains: DrainMode
}

/** Sent by a controller timer to move the next replicas off a draining broker. */
export interface BrokerDrainStepCommand {
  kind: 'drain-step'
  nodeId: number
}

/**
 * Removes a broker from the metadata. With `isLost`, its replicas are removed too, because it will never return under
 * this node id.
 */
export interface UnregisterBrokerCommand {
  kind: 'forget-broker'
  nodeId: number
  isLost: boolean
  /**
   * Removes the broker even if it holds the last replica that is eligible to lead a partition. If that partition has no
   * other replica, the partition restarts empty. Otherwise the partition stays offline until an operator elects one of
   * the other replicas.
   */
  acceptDataLoss: boolean
  /**
   * Set if the broker will return under the same node id with an empty data folder, so that its replica assignments are
   * kept. Requires `isLost`. Below feature level 6 the flag is ignored: the broker is removed, and the controller later
   * adds replicas to restore the replication factor.
   */
  isReplaced?: boolean
}

export type OperatorCommand =
  | ReassignPartitionCommand
  | MoveLeaderCommand
  | RecoverPartitionCommand
  | BalanceLeadersCommand
  | BalanceReplicasCommand
  | ResignLeadershipsCommand
  | DrainBrokerCommand
  | UnregisterBrokerCommand

export interface TopicNameAndPartition {
  topic: string
  partition: number
}

export interface LeaderMove extends TopicNameAndPartition {
  from: number | null
  to: number
}

export type OperationRefusalReason =
  /** The cluster is below feature level 2. */
  | 'level-too-low'
  | 'unknown-partition'
  /** The replica list is empty, is too long or contains a duplicate. */
  | 'bad-replicas'
  | 'unknown-broker'
  | 'fenced-broker'
  | 'not-in-sync'
  /** The partition has a leader, so it needs no recovery. */
  | 'has-leader'
  /** No other broker is available to take the replicas or leaderships. */
  | 'no-room'
  | 'broker-is-live'
  | 'holds-replicas'
  /** The broker has the last eligible replica of the listed partitions. */
  | 'last-replica'
  | 'broker-votes'

export type OperatorReply =
  | { kind: 'partition-set'; topic: string; partition: PartitionImage }
  /**
   * In a dry run, `moves` lists the planned moves. `left` counts the moves that did not fit in one decision; repeat the
   * command to make them.
   */
  | { kind: 'leaders-balanced' | 'replicas-balanced'; moves: readonly LeaderMove[]; left: number }
  | { kind: 'draining'; nodeId: number; drains: DrainMode }
  /**
   * The result of removing a broker. `left` counts the partitions that still refer to the broker, and the caller
   * repeats the command until it is 0.
   */
  | { kind: 'forgotten'; nodeId: number; left: number }
  | {
      kind: 'operation-refused'
      why: OperationRefusalReason
      nodeIds: readonly number[]
      partitions: readonly TopicNameAndPartition[]
    }
