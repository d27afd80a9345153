import type { Config } from '../config.ts'
import { PushAllowlist } from '../outbound/index.ts'
import { isLoopback } from '../peer/index.ts'
import { NON_RETRYABLE_STARTUP_ERROR_OPTIONS, StartupError } from './startup-error.ts'

/**
 * Parses `--push-allow`, and throws if an entry is invalid. If only local clients can reach the broker, the default
 * allows queues to push to loopback addresses. Otherwise the default allows no address.
 */
export function loadPushAllowlist({ pushAllow, host }: Pick<Config, 'pushAllow' | 'host'>): PushAllowlist {
  const allowlist = PushAllowlist.parse(pushAllow.length === 0 && isLoopback(host) ? ['loopback'] : pushAllow)
  if (typeof allowlist !== 'string') return allowlist
  throw new StartupError(`--push-allow: ${allowlist}`, NON_RETRYABLE_STARTUP_ERROR_OPTIONS)
}
