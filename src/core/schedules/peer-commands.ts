// The command that a broker sends to a schedule coordinator on another broker.

import { isTopicField, type AskOther, type PeerProtocol } from '../coordinator/index.ts'
import { storedChecks } from '../machine/index.ts'
import type { KeepAsk, KeptScheduled, SchedulesRefusal } from './asks.ts'
import { isScheduledText } from './machine/records.ts'
import { SCHEDULE_REPLIES } from './peer-replies.ts'

type SchedulePeerCommand = { readonly kind: 'keep-scheduled' } & KeepAsk

export type ScheduleCommandSender = AskOther<
  SchedulePeerCommand,
  { 'keep-scheduled': KeptScheduled | SchedulesRefusal }
>

const { isWhole, orNull, listOf, objectOf } = storedChecks
const isScheduled = (value: unknown): boolean => typeof value === 'string' && isScheduledText(value)

export const SCHEDULE_PROTOCOL: PeerProtocol<SchedulePeerCommand> = {
  commands: {
    // Supported from feature level 5.
    'keep-scheduled': {
      topicId: isTopicField,
      records: listOf(objectOf({ record: isScheduled, delayMs: orNull(isWhole) })),
    },
  },
  replies: SCHEDULE_REPLIES,
}
