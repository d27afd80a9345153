// Validates a client's topic configuration for known keys, types and bounds. All errors are reported together, each
// with a JSON pointer. If `mayClear` is set, `null` resets a setting.

import { schema } from '../../foundation/base/index.ts'
import { TOPIC_CONFIG_KEYS, TOPIC_SETTINGS, type TopicConfigKey, type TopicConfigPatch } from './topic-config.ts'

/** An error quotes only this much of an unknown name, so that it fits in a reply of the controller even if escaped. */
const QUOTED_NAME_CHARS_MAX = 250

export interface InvalidField {
  pointer: string
  code: 'unknown' | 'type' | 'bounds'
  message: string
}

export interface ValidatedConfigPatch {
  /** The settings that passed validation. */
  patch: TopicConfigPatch
  /** Keys given as null. */
  cleared: readonly TopicConfigKey[]
  errors: readonly InvalidField[]
}

export function checkTopicConfig(
  given: Readonly<Record<string, unknown>>,
  at: string,
  mayClear: boolean,
): ValidatedConfigPatch {
  const patch: Partial<Record<TopicConfigKey, unknown>> = {}
  const cleared: TopicConfigKey[] = []
  const errors: InvalidField[] = []
  for (const [key, value] of Object.entries(given)) {
    const pointer = `${at}/${key.slice(0, QUOTED_NAME_CHARS_MAX).replaceAll('~', '~0').replaceAll('/', '~1')}`
    if (!isTopicConfigKey(key)) {
      errors.push({
        pointer,
        code: 'unknown',
        message: `is not a topic setting; the settings are ${TOPIC_CONFIG_KEYS.join(', ')}`,
      })
    } else if (value === null && mayClear) {
      cleared.push(key)
    } else {
      const error = validateSetting(key, value)
      if (error === null) patch[key] = value
      else errors.push({ pointer, ...error })
    }
  }
  return { patch: patch as TopicConfigPatch, cleared, errors }
}

/**
 * Checks only the keys and types of a stored configuration, because the bounds may have changed since it was stored.
 */
export function isStoredTopicConfig(value: unknown): value is TopicConfigPatch {
  if (!schema.isObject(value)) return false
  const { inherited = {}, agePause, keysPlacedBy = 'user', ...stated } = value
  if (keysPlacedBy !== 'user' && keysPlacedBy !== 'kafka') return false
  return areStoredSettings(stated) && areStoredSettings(inherited) && isAgePause(agePause)
}

const isAgePause = schema.optional(schema.objectWith({ until: schema.isCount, ms: schema.isCount }))

function areStoredSettings(value: unknown): boolean {
  if (!schema.isObject(value)) return false
  return Object.entries(value).every(([key, stored]: [string, unknown]) => {
    if (!isTopicConfigKey(key)) return false
    const setting = TOPIC_SETTINGS[key]
    return setting.kind === 'integer'
      ? Number.isSafeInteger(stored)
      : (setting.choices as readonly unknown[]).includes(stored)
  })
}

function isTopicConfigKey(key: string): key is TopicConfigKey {
  return Object.hasOwn(TOPIC_SETTINGS, key)
}

function validateSetting(key: TopicConfigKey, value: unknown): Omit<InvalidField, 'pointer'> | null {
  const setting = TOPIC_SETTINGS[key]
  if (setting.kind === 'choice') {
    const choices: readonly unknown[] = setting.choices
    if (choices.includes(value)) return null
    const names = setting.choices.map((choice) => `"${choice}"`).join(', ')
    return { code: typeof value === 'string' ? 'bounds' : 'type', message: `must be one of ${names}` }
  }
  const none = setting.orNone ? ', or -1 for no limit' : ''
  if (!Number.isSafeInteger(value)) return { code: 'type', message: `must be an integer (${setting.unit})${none}` }
  const number = Number(value)
  if (setting.orNone && number === -1) return null
  if (number >= setting.min && number <= setting.max) return null
  return { code: 'bounds', message: `must be between ${setting.min} and ${setting.max} ${setting.unit}${none}` }
}
