// Reports the API keys that are about to expire.

import type { Broker } from '../broker/index.ts'
import { type HealthFinding, FINDINGS_PER_CODE_MAX } from './finding.ts'

const HOUR_MS = 3_600_000
const KEY_NOTICE_MS = 7 * 24 * HOUR_MS

/** Returns the keys that expire within a week, soonest first. */
export function findExpiringKeys(broker: Broker): { readonly id: string; readonly leftMs: number }[] {
  const nowMs = broker.nowMs()
  return Array.from(broker.image.access.keys.values(), ({ id, expiresAt }) => ({
    id,
    leftMs: (expiresAt ?? Infinity) - nowMs,
  }))
    .filter(({ leftMs }) => leftMs > 0 && leftMs <= KEY_NOTICE_MS)
    .sort((a, b) => a.leftMs - b.leftMs)
}

export function keyExpiryFindings(broker: Broker): HealthFinding[] {
  const keys = findExpiringKeys(broker)
  if (keys.length === 0) return []
  const named = keys
    .slice(0, FINDINGS_PER_CODE_MAX)
    .map(({ id, leftMs }) => `${id} within ${Math.ceil(leftMs / HOUR_MS)} h`)
  const count = keys.length === 1 ? 'An API key expires' : `${keys.length} API keys expire`
  return [{ code: 'key-expires', subject: {}, what: `${count} soon: ${named.join(', ')}` }]
}
