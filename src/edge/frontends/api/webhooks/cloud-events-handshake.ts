// The validation handshake of the CloudEvents webhook specification, in which a sender asks for permission to deliver
// events. The response headers grant the permission, and the status has no meaning. The broker never calls the
// sender's `WebHook-Request-Callback` URL.

import type { WebhookSettings } from '../../../../core/cluster/metadata/index.ts'
import type { RequestHeaderMap } from '../../../http/index.ts'
import { WEBHOOK_PATH_PREFIX } from './url-secret.ts'

const SECONDS_PER_MINUTE = 60

export function isCloudEventsHandshake(method: string, path: string, headers: RequestHeaderMap): boolean {
  return method === 'OPTIONS' && headers['webhook-request-origin'] !== undefined && path.startsWith(WEBHOOK_PATH_PREFIX)
}

export function answerCloudEventsHandshake(
  { cloudEvents, ratePerS }: WebhookSettings,
  headers: RequestHeaderMap,
): Response {
  const allow = 'POST, OPTIONS'
  const origin = headers['webhook-request-origin']!
  const origins = cloudEvents?.origins ?? []
  const allowed = origins.includes(origin.toLowerCase()) ? origin : origins.find((name) => name === '*')
  if (allowed === undefined) return new Response(null, { status: 204, headers: { allow } })
  const rate = typeof ratePerS === 'number' ? String(ratePerS * SECONDS_PER_MINUTE) : '*'
  return new Response(null, { headers: { allow, 'webhook-allowed-origin': allowed, 'webhook-allowed-rate': rate } })
}
