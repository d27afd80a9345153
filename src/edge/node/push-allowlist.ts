import type { Config } from '../config.ts'
import { PushAllowlist } from '../outbound/index.ts'
import { isLoopback } from '../peer/index.ts'
import { NON_RETRYABLE_STARTUP_ERROR_OPTIONS, StartupError } from './startup-error.ts'

/**
 * Parses `--push-allow`. By default, queues may push to loopback addresses if only local clients can reach the broker,
 * and otherwise to no address. Throws if an entry is invalid.
 */
export function loadPushAllowlist({ pushAllow, host }: Pick<Config, 'pushAllow' | 'host'>): PushAllowlist {
  const allowlist = PushAllowlist.parse(pushAllow.length === 0 && isLoopback(host) ? ['loopback'] : pushAllow)
  if (typeof allowlist !== 'string') return allowlist
  throw new StartupError(`--push-allow: ${allowlist}`, NON_RETRYABLE_STARTUP_ERROR_OPTIONS)
}
