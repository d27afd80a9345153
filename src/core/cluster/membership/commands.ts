// Defines additional commands that brokers forward to the controller, besides those of core/cluster/metadata. The additional
// commands change the voters or the feature level, and the controller handles them outside the metadata state machine.
// This file also defines the replies to both sets of commands.

import { type InferByKind, schema } from '../../foundation/base/index.ts'
import { type BrokerReply, type ClusterCommand, type ClusterReply, isNodeId, LEVEL_MAX } from '../metadata/index.ts'
import type { ControllerCommandResult } from './metadata.ts'

const { integerBetween, isBoolean, listOf, oneOf, optional } = schema

export const QUORUM_COMMANDS = { 'add-voter': { nodeId: isNodeId }, 'remove-voter': { nodeId: isNodeId } }
export type QuorumCommand = InferByKind<typeof QUORUM_COMMANDS>

export const QUORUM_REPLIES = {
  voters: { voters: listOf(isNodeId, 64) },
  'voters-refused': {
    nodeId: isNodeId,
    why: oneOf(
      'unknown-broker',
      'already-voter',
      'not-a-voter',
      'node-id-in-use',
      'last-voter',
      'change-in-flight',
      'not-caught-up',
      'would-lose-quorum',
    ),
  },
}
export type QuorumReply = InferByKind<typeof QUORUM_REPLIES>
export type VoterChangeRefusalReason = Extract<QuorumReply, { kind: 'voters-refused' }>['why']

export const UPGRADE_COMMANDS = {
  /** `level` is the target level. It defaults to the newest level that the controller supports. */
  'upgrade-cluster': { level: optional(integerBetween(0, LEVEL_MAX)), isDryRun: isBoolean },
}
export type UpgradeFeatureLevelCommand = InferByKind<typeof UPGRADE_COMMANDS>

export type FeatureLevelUpgradeReply = Extract<BrokerReply, { kind: 'level-raised' | 'level-refused' }>

export type ControllerCommand = ClusterCommand | QuorumCommand | UpgradeFeatureLevelCommand
export type ControllerReply = ClusterReply | QuorumReply
export type ControllerResponse =
  Exclude<ControllerCommandResult, { kind: 'decided' }> | { kind: 'decided'; reply: ControllerReply; end: number }
