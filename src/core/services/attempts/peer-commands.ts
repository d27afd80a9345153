// Defines the commands that write and read the attempt history at a coordinator on another broker.

import type { CoordinatorRefusal } from '../../data/contracts/index.ts'
import type { PeerProtocol, PeerCommandCall } from '../coordinator/index.ts'
import {
  type AddAttemptsCommand,
  ATTEMPT_COMMAND_SCHEMAS,
  ATTEMPT_REPLY_SCHEMAS,
  type AttemptsAdded,
  type AttemptsListed,
  type EraseTextsCommand,
  type ListAttemptsCommand,
  type TextsErased,
} from './machine/commands.ts'

export type AttemptPeerCommand = AddAttemptsCommand | ListAttemptsCommand | EraseTextsCommand

export type AttemptPeerReplies = {
  'add-attempts': AttemptsAdded | CoordinatorRefusal
  'list-attempts': AttemptsListed | CoordinatorRefusal
  'erase-attempt-texts': TextsErased | CoordinatorRefusal
}

export type AttemptCommandSender = PeerCommandCall<AttemptPeerCommand, AttemptPeerReplies>

export const ATTEMPT_PROTOCOL: PeerProtocol<AttemptPeerCommand> = {
  commands: ATTEMPT_COMMAND_SCHEMAS,
  replies: ATTEMPT_REPLY_SCHEMAS,
}
