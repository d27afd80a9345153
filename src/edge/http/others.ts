// Asks the other live brokers what a client has asked this one, for answers that are put together of what each knows. Each is told who
// asks, so it leaves out what that caller may not see; it asks nobody else.

import { Problem } from '../wire/index.ts'
import { jsonAnswer, problemAnswer } from './answer.ts'
import type { ControlCall, ControlPath } from './operation/table.ts'
import { PASSED_ON } from './passed-on.ts'

/** A broker that is up answers at once. */
const ANSWER_MS = 2_000
/** The highest number that a broker can have. */
export const BROKER_MAX = 1_000_000

export interface Told<View> {
  readonly broker: number
  /** 0: it does not answer. */
  readonly status: number
  /** Null where the status is not 200. */
  readonly view: View | null
}

/** Whether another broker asks: then this one answers for itself alone. */
export function isPassedOn({ headers }: ControlCall): boolean {
  return headers[PASSED_ON] !== undefined
}

/** `only` is the one broker to ask. `search` takes the place of the query. */
export async function askOthers<View>(
  path: ControlPath,
  { request, caller }: ControlCall,
  { only = null, search }: { readonly only?: number | null; readonly search?: URLSearchParams } = {},
): Promise<Told<View>[]> {
  const url = new URL(request.url)
  if (search !== undefined) url.search = search.toString()
  const others = [...path.broker.image.liveBrokers()].filter(({ nodeId, address }) => {
    return address !== '' && nodeId !== path.nodeId && (only === null || only === nodeId)
  })
  return Promise.all(
    others.map(async ({ nodeId, address }): Promise<Told<View>> => {
      const asked = new Request(url.href, { headers: request.headers, signal: AbortSignal.timeout(ANSWER_MS) })
      try {
        const answer = await path.askOther(asked, caller, address)
        const { status } = answer
        // A problem that says so is this broker's own.
        const isReached = status !== 503
        return {
          broker: nodeId,
          status: isReached ? status : 0,
          view: status === 200 ? ((await answer.json()) as View) : null,
        }
      } catch {
        return { broker: nodeId, status: 0, view: null }
      }
    }),
  )
}

/** For what only that broker can tell. */
export async function answerOfOther(path: ControlPath, call: ControlCall, only: number): Promise<Response> {
  const [told] = isPassedOn(call) ? [] : await askOthers<object>(path, call, { only })
  const view = told?.view ?? null
  return view === null ? problemAnswer(notLive(only)) : jsonAnswer(view)
}

export function notLive(broker: number): Problem {
  return new Problem('unknown-broker', `Broker ${broker} does not exist or is not responding`, { broker })
}
