// Fans a client's request out to the other live brokers, for responses that combine data from all of them. Each broker
// receives the caller's identity, omits data that the caller may not see, and does not forward the request further.

import { Problem } from '../wire/index.ts'
import { jsonResponse, problemResponse } from './responses.ts'
import type { ControlRequestContext, ControlPathDeps } from './operation/table.ts'
import { FORWARDED_HEADER } from './forwarded-header.ts'

/** Timeout for each broker's response. A healthy broker responds immediately. */
const FAN_OUT_TIMEOUT_MS = 2_000
/** The highest valid broker id. */
export const BROKER_ID_MAX = 1_000_000

export interface FanOutResponse<View> {
  readonly broker: number
  /** The HTTP status, or 0 if the broker did not respond. */
  readonly status: number
  /** The response body, or null if the status is not 200. */
  readonly view: View | null
}

/** Whether another broker forwarded this request, in which case the response must cover only this broker. */
export function isForwardedRequest({ headers }: Pick<ControlRequestContext, 'headers'>): boolean {
  return headers[FORWARDED_HEADER] !== undefined
}

/** Sends the request to all other live brokers, or to broker `only`. If `search` is given, it replaces the query. */
export async function fanOutToBrokers<View>(
  path: ControlPathDeps,
  { request, caller }: ControlRequestContext,
  { only = null, search }: { readonly only?: number | null; readonly search?: URLSearchParams } = {},
): Promise<FanOutResponse<View>[]> {
  const url = new URL(request.url)
  if (search !== undefined) url.search = search.toString()
  const others = [...path.broker.image.liveBrokers()].filter(({ nodeId, address }) => {
    return address !== '' && nodeId !== path.nodeId && (only === null || only === nodeId)
  })
  return Promise.all(
    others.map(async ({ nodeId, address }): Promise<FanOutResponse<View>> => {
      const forwarded = new Request(url.href, {
        headers: request.headers,
        signal: AbortSignal.timeout(FAN_OUT_TIMEOUT_MS),
      })
      try {
        const response = await path.forwardToBroker(forwarded, caller, address)
        const { status } = response
        // The forwarder on this broker generates a 503 if the other broker is unreachable.
        const isReached = status !== 503
        return {
          broker: nodeId,
          status: isReached ? status : 0,
          view: status === 200 ? ((await response.json()) as View) : null,
        }
      } catch {
        return { broker: nodeId, status: 0, view: null }
      }
    }),
  )
}

/** Relays the request to one specific broker, for data that only that broker has. */
export async function relayToBroker(
  path: ControlPathDeps,
  call: ControlRequestContext,
  only: number,
): Promise<Response> {
  const [result] = isForwardedRequest(call) ? [] : await fanOutToBrokers<object>(path, call, { only })
  const view = result?.view ?? null
  return view === null ? problemResponse(brokerNotLiveProblem(only)) : jsonResponse(view)
}

export function brokerNotLiveProblem(broker: number): Problem {
  return new Problem('unknown-broker', `Broker ${broker} does not exist or is not responding`, { broker })
}

/**
 * Collects a list that is spread over the coordinators of a service. Runs `listLocal` while it forwards the request to
 * the other coordinators, and returns the local entries and the other brokers' responses. If any part fails, returns
 * that error response instead, because a partial list would look complete.
 */
export async function listAcrossCoordinators<Entry, Refusal extends { readonly kind: string }>(
  path: ControlPathDeps,
  call: ControlRequestContext,
  service: { otherCoordinators(): { readonly addresses: readonly string[] } | NoInfer<Refusal> },
  listLocal: () => Promise<readonly Entry[] | NoInfer<Refusal>> | readonly Entry[],
  toErrorResponse: (refusal: Refusal) => Response,
): Promise<{ local: readonly Entry[]; remote: readonly Response[] } | Response> {
  const others = isForwardedRequest(call) ? { addresses: [] } : service.otherCoordinators()
  if ('kind' in others) return toErrorResponse(others)
  const [local, ...remote] = await Promise.all([
    listLocal(),
    ...others.addresses.map((address) => path.forwardToBroker(call.request, call.caller, address)),
  ])
  if ('kind' in local) return toErrorResponse(local)
  return remote.find(({ status }) => status !== 200) ?? { local, remote }
}
