// Converts between Kafka's identifiers and Naru's.

import type { TopicId } from '../../../../core/foundation/base/index.ts'

/** The first 28 bits of every topic UUID. The other 100 are the topic id. */
const UUID_PREFIX = '4e61727'
const ID_LETTERS = 'abcdefghijklmnopqrstuvwxyz234567'

export function uuidOfTopic(id: TopicId): string {
  let bits = 0n
  for (const letter of id) bits = bits * 32n + BigInt(ID_LETTERS.indexOf(letter))
  return UUID_PREFIX + bits.toString(16).padStart(25, '0')
}

export function topicIdOfUuid(uuid: string): TopicId | null {
  if (!uuid.startsWith(UUID_PREFIX)) return null
  const digits = BigInt(`0x${uuid.slice(UUID_PREFIX.length)}`).toString(32)
  let id = ''
  for (const digit of digits.padStart(20, '0')) id += ID_LETTERS[parseInt(digit, 32)]
  return id as TopicId
}

export { escapeName } from '../../../../core/foundation/base/index.ts'

export function unescapeName(name: string): string {
  return name.replaceAll(/(?:~[0-9A-F]{2})+/g, (escaped) => Buffer.from(escaped.replaceAll('~', ''), 'hex').toString())
}
