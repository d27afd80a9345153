// Builds the API view of a queue for one caller, including the push settings and the state of the endpoint.

import { type DescribedQueue, pushOrigin } from '../../../../core/services/queues/index.ts'
import type { AuthenticatedCaller } from '../../../auth/index.ts'
import type { ControlPathDeps } from '../../../http/index.ts'
import { type QueueView, queueView } from '../../../wire/index.ts'

/**
 * Builds the API view of a queue. Pass the signing secret in `secret` only when responding to the request that enabled
 * push delivery.
 */
export function buildQueueView(
  broker: ControlPathDeps['broker'],
  caller: AuthenticatedCaller,
  topic: string,
  described: DescribedQueue,
  secret?: string,
): QueueView {
  const view = queueView(described, topic, (name) => caller.mayOnTopic('describe', name))
  const { push } = described.settings
  if (push === null) return view
  const status = broker.queues.push.status(described)
  const downSince = formatOptionalTime(status?.downSince)
  const retryAfterUntil = formatOptionalTime(status?.retryAfterUntil)
  const failedShare = Number((status?.failedShare ?? 0).toFixed(8))
  const { uncountedFailures } = described.totals ?? {}
  const mayPush = caller.mayOnTopic('push', topic)
  const { setBy, ...settings } = push
  view.push = {
    ...settings,
    ...(mayPush && setBy !== undefined && { setBy }),
    // The path and query of a webhook URL often contain a token.
    url: mayPush ? push.url : pushOrigin(push.url),
    headerNames: [...push.headerNames],
    ...(secret !== undefined && { secret }),
    status: {
      state: downSince === null ? 'up' : 'down',
      inFlight: status?.inFlight ?? 0,
      lastSuccessAt: formatOptionalTime(status?.lastSuccessAt),
      lastFailureAt: formatOptionalTime(status?.lastFailureAt),
      lastFailure: status?.lastFailure ?? null,
      ...(failedShare > 0 && { failedShare }),
      ...(uncountedFailures !== undefined && { uncountedFailures }),
      downSince,
      nextProbeAt: formatOptionalTime(status?.nextProbeAt),
      ...(retryAfterUntil !== null && { retryAfterUntil }),
    },
  }
  return view
}

export function formatOptionalTime(unixMs: number | null = null): string | null {
  return unixMs === null ? null : new Date(unixMs).toISOString()
}
