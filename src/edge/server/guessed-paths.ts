// Names the route that a client probably means by a path that matches none.

import type { Router } from './router.ts'

/** Common guesses, each with its correction. They apply in this order, and each keeps the earlier corrections. */
const CORRECTIONS: readonly (readonly [RegExp, string])[] = [
  [/\/$/, ''],
  [/^(?:\/api)?(?:\/v\d+)?\/(healthz|readyz|metrics|docs|openapi\.json)$/, '/$1'],
  [/^\/(?:ping|live|livez)$/, '/healthz'],
  [/^\/ready$/, '/readyz'],
  [/^\/(?:api|v1|swagger|swagger-ui|api-docs)$/, '/docs'],
  [/^(?:\/api)?(?:\/v\d+)?\//, '/v1/'],
  [/^\/v1\/(?:status|version|info|cluster\/health)$/, '/v1/health'],
  [/^\/v1\/me$/, '/v1/whoami'],
  [/^\/v1\/(?:consumers|consumer-groups)\b/, '/v1/groups'],
  [/^\/v1\/(topic|group|queue|schedule|broker|key)\b/, '/v1/$1s'],
  [/^\/v1\/queues\//, '/v1/topics/{topic}/queues/'],
  [/\/jobs?\/[^/]+\/cancel$/, '/cancel'],
  [/\/jobs?\/[^/]+$/, '/job?id={id}'],
  [/\/(?:dlq|failed|dead-letters)$/, '/jobs?state=dead'],
  [/(\/queues\/[^/]+)\/(?:messages|next|pop|poll|consume)$/, '$1/receive'],
  [/(?:\/queues\/[^/]+)?\/(?:messages|events|publish|produce|consume|send|enqueue)$/, '/records'],
  [/\/(?:stream|subscribe|sse|tail)$/, '/records/stream'],
  [/\/records\/(\d+)$/, '/partitions/{partition}/records/$1'],
]
const PATH_LENGTH_MAX = 1_024

/** Returns the path of an existing route, with placeholders for the parts that the client must add, or null. */
export function findIntendedPath(router: Pick<Router, 'methodsAt'>, path: string): string | null {
  // The path of a webhook is a secret, and must not be repeated in a message.
  if (path.length > PATH_LENGTH_MAX || path.includes('/hooks/')) return null
  let corrected = path
  for (const [guess, correction] of CORRECTIONS) {
    if (!guess.test(corrected)) continue
    corrected = corrected.replace(guess, correction)
    if (router.methodsAt(corrected.split('?')[0]).length > 0) return corrected
  }
  return null
}
