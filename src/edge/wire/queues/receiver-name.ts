// The name under which a receiver appears in the description of a queue.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../core/foundation/base/index.ts'
import { Problem } from '../problems/problem.ts'

const NAME_PATTERN = new RegExp(`^[ -~]{1,${limits.QUEUE_RECEIVER_NAME_CHARS_MAX}}$`)
const FIRST_WORD_PATTERN = new RegExp(`^[!-~]{1,${limits.QUEUE_RECEIVER_NAME_CHARS_MAX}}`)
const NAME_RULE = `must have 1 to ${limits.QUEUE_RECEIVER_NAME_CHARS_MAX} printable ASCII characters`

export const UNNAMED_RECEIVER = 'unnamed'
export const ReceiverNameSchema = z.string().regex(NAME_PATTERN, NAME_RULE).openapi({ example: 'mailer-1' })

/** Returns the `Naru-Receiver` header, or else the first word of the user agent. */
export function parseReceiverName(headers: Readonly<Record<string, string | undefined>>): string | Problem {
  const name = headers['naru-receiver']
  if (name === undefined) return FIRST_WORD_PATTERN.exec(headers['user-agent'] ?? '')?.[0] ?? UNNAMED_RECEIVER
  return NAME_PATTERN.test(name) ? name : new Problem('malformed', `The Naru-Receiver header ${NAME_RULE}`)
}
