// A Bun macro that embeds the descriptions of the topic and queue settings in the console, so that the console explains
// each setting in the same words as the reference.

import { TOPIC_SETTINGS } from '../../core/cluster/metadata/index.ts'
import { PUSH_SETTINGS, QUEUE_SETTINGS, type SettingTable } from '../../core/services/queues/index.ts'

interface SettingDescription {
  readonly explanation: string
  /** The allowed values, or an empty list if the setting is numeric. */
  readonly choices: readonly string[]
}

export function describeQueueSettings(): Readonly<Record<'queue' | 'push', SettingTable>> {
  return { queue: QUEUE_SETTINGS, push: PUSH_SETTINGS }
}

export function describeTopicSettings(): Readonly<Record<string, SettingDescription>> {
  return Object.fromEntries(
    Object.entries(TOPIC_SETTINGS).map(([name, setting]) => [
      name,
      { explanation: setting.about, choices: setting.kind === 'choice' ? [...setting.choices] : [] },
    ]),
  )
}
