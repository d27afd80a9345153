// Defines additional commands that brokers forward to the controller, besides those of core/cluster. The additional
// commands change the voters or the feature level, and the controller handles them outside the metadata state machine.
// This file also defines the replies to both sets of commands.

import type { BrokerReply, ClusterCommand, ClusterReply } from '../cluster/index.ts'
import type { ControllerCommandResult } from './metadata.ts'

export type QuorumCommand =
  { readonly kind: 'add-voter'; readonly nodeId: number } | { readonly kind: 'remove-voter'; readonly nodeId: number }

export type QuorumReply =
  | { readonly kind: 'voters'; readonly voters: readonly number[] }
  | { readonly kind: 'voters-refused'; readonly nodeId: number; readonly why: VoterChangeRefusalReason }

export type VoterChangeRefusalReason =
  | 'unknown-broker'
  | 'already-voter'
  | 'not-a-voter'
  | 'node-id-in-use'
  | 'last-voter'
  | 'change-in-flight'
  | 'not-caught-up'
  | 'would-lose-quorum'

export interface UpgradeFeatureLevelCommand {
  readonly kind: 'upgrade-cluster'
  /** The target level. Defaults to the newest level that the controller supports. */
  readonly level?: number
  readonly isDryRun: boolean
}

export type FeatureLevelUpgradeReply = Extract<BrokerReply, { kind: 'level-raised' | 'level-refused' }>

export type ControllerCommand = ClusterCommand | QuorumCommand | UpgradeFeatureLevelCommand
export type ControllerReply = ClusterReply | QuorumReply
export type ControllerResponse =
  Exclude<ControllerCommandResult, { kind: 'decided' }> | { kind: 'decided'; reply: ControllerReply; end: number }
