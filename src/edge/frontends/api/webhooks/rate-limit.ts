// Enforces the `ratePerS` setting of inbound webhooks. As with the quota of an API key, each broker counts on its own.

import type { Webhook, WebhookSettings } from '../../../../core/cluster/metadata/index.ts'
import { PrincipalQuota } from '../../../auth/index.ts'
import type { Problem } from '../../../wire/index.ts'
import type { Broker } from '../../../operations/index.ts'

const UNLIMITED = { requestsPerS: 0, produceBytesPerS: 0, fetchBytesPerS: 0, waiting: 0 }

/** Keyed by the settings in the broker's metadata, so that an entry ends when its webhook is changed or deleted. */
const quotas = new WeakMap<WebhookSettings, PrincipalQuota>()

/**
 * Counts a delivery. Returns an error if it exceeds the rate limit of the webhook. Call it after the signature check, so
 * that forged requests cannot use up the rate of the real sender.
 */
export function admitWebhookDelivery(broker: Broker, { settings }: Webhook): Problem | null {
  const { ratePerS = null } = settings
  if (ratePerS === null) return null
  let quota = quotas.get(settings)
  if (quota === undefined) {
    quota = new PrincipalQuota(UNLIMITED, { requestsPerS: ratePerS }, () => broker.monotonicMs())
    quotas.set(settings, quota)
  }
  const refusal = quota.refusal('requests')
  if (refusal === null) quota.take('requests', 1)
  return refusal
}
