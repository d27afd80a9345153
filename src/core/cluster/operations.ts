// What an operator can ask of partitions and brokers, from feature level 2 on, and every answer. All of it is repeatable: what is so
// already is answered as done and writes nothing.

import type { PartitionImage } from './image.ts'

/** Moves the data of a partition. Extra replicas catch up first; then those that are to go, go. Null takes a move back. */
export interface ReassignPartition {
  kind: 'reassign-partition'
  name: string
  partition: number
  /** The preferred leader first. */
  replicas: readonly number[] | null
}

/** Gives the lead to a replica that is in sync. */
export interface MoveLeader {
  kind: 'move-leader'
  name: string
  partition: number
  nodeId: number
}

/** Makes a replica lead that may miss committed records: the only election of one that is neither in sync nor eligible. */
export interface RecoverPartition {
  kind: 'recover-partition'
  name: string
  partition: number
  nodeId: number
  acceptDataLoss: true
}

/** Gives leads back to the preferred leaders, the first replicas. */
export interface BalanceLeaders {
  kind: 'balance-leaders'
  isDryRun: boolean
}

/** Moves replicas from brokers that hold many to those that hold few. */
export interface BalanceReplicas {
  kind: 'balance-replicas'
  isDryRun: boolean
}

/** From a broker that is about to stop: others lead what they can, while it still serves the rest. */
export interface LeaveLeads {
  kind: 'leave-leads'
  nodeId: number
}

/** `leaders`: the broker leads nothing that another can lead. `replicas`: its data moves to others as well. `none` takes both back. */
export type Drains = 'none' | 'leaders' | 'replicas'

export interface DrainBroker {
  kind: 'drain-broker'
  nodeId: number
  drains: Drains
}

/** By its timer: the next of the replicas of a broker that is drained of them. */
export interface DrainStep {
  kind: 'drain-step'
  nodeId: number
}

/** Removes a broker from the metadata. With `isLost` its replicas go too: it never comes back under this number. */
export interface ForgetBroker {
  kind: 'forget-broker'
  nodeId: number
  isLost: boolean
  /**
   * Also where it holds the last good replica: such a partition begins anew, empty, if that was the only replica, and otherwise stays
   * offline until it is recovered.
   */
  acceptDataLoss: boolean
  /**
   * The broker returns under the same id with an empty data folder, so its assignments are kept. Requires `isLost`. Below
   * `RECOVERY_LEVEL` the field is ignored: the broker is forgotten, and replica growth restores the replication factor.
   */
  isReplaced?: boolean
}

export type OperatorCommand =
  | ReassignPartition
  | MoveLeader
  | RecoverPartition
  | BalanceLeaders
  | BalanceReplicas
  | LeaveLeads
  | DrainBroker
  | ForgetBroker

export interface NamedPartition {
  topic: string
  partition: number
}

export interface LeaderMove extends NamedPartition {
  from: number | null
  to: number
}

export type OperationWhy =
  /** The cluster is below feature level 2. */
  | 'level-too-low'
  | 'unknown-partition'
  /** Empty, too long, or with one broker twice. */
  | 'bad-replicas'
  | 'unknown-broker'
  | 'fenced-broker'
  | 'not-in-sync'
  /** The partition has a leader: nothing is to be recovered. */
  | 'has-leader'
  /** No broker is left that could take what is to move. */
  | 'no-room'
  | 'broker-is-live'
  | 'holds-replicas'
  /** It holds the last good replica of these partitions. */
  | 'last-replica'
  | 'broker-votes'

export type OperatorReply =
  | { kind: 'partition-set'; topic: string; partition: PartitionImage }
  /** In a dry run what would be moved. `left`: more than one decision takes; asked again, they are moved too. */
  | { kind: 'leaders-balanced' | 'replicas-balanced'; moves: readonly LeaderMove[]; left: number }
  | { kind: 'draining'; nodeId: number; drains: Drains }
  /** `left`: partitions that still name it; asked again, it goes on. */
  | { kind: 'forgotten'; nodeId: number; left: number }
  | {
      kind: 'operation-refused'
      why: OperationWhy
      nodeIds: readonly number[]
      partitions: readonly NamedPartition[]
    }
