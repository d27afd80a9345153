// Matches requests to the SQS API. They are not in the route table, because their headers identify them. The SQS API
// authorizes them itself.

import { isSqsRequest } from '../frontends/sqs/index.ts'
import type { RequestHeaderMap } from '../http/index.ts'
import type { RouteLabel } from '../operations/index.ts'
import type { RouteMatch } from './route.ts'
import { EMPTY_ADDRESS } from './router.ts'

/** Takes the place of a path template in traces and in the audit log. */
export const SQS_ROUTE_PATH = 'sqs'

const SEND = createMatch('produce', false)
const SETTLE = createMatch('settle', false)
/** Metrics label a request like its native counterpart. */
const MATCH_BY_TARGET: ReadonlyMap<string | undefined, RouteMatch> = new Map([
  ['AmazonSQS.SendMessage', SEND],
  ['AmazonSQS.SendMessageBatch', SEND],
  ['AmazonSQS.ReceiveMessage', createMatch('receive', true)],
  ['AmazonSQS.DeleteMessage', SETTLE],
  ['AmazonSQS.DeleteMessageBatch', SETTLE],
  ['AmazonSQS.ChangeMessageVisibility', SETTLE],
  ['AmazonSQS.ChangeMessageVisibilityBatch', SETTLE],
  // The action of the Query protocol is in the body, so any such request can be a long poll.
  [undefined, createMatch('control', true)],
])
const OTHER = createMatch('control', false)

export function findSqsRoute(method: string, path: string, headers: RequestHeaderMap): RouteMatch | null {
  return isSqsRequest(method, path, headers) ? (MATCH_BY_TARGET.get(headers['x-amz-target']) ?? OTHER) : null
}

function createMatch(label: RouteLabel, mayWait: boolean): RouteMatch {
  return {
    route: {
      method: 'POST',
      path: SQS_ROUTE_PATH,
      leader: 'any',
      needs: 'open',
      label,
      operation: null,
      ...(mayWait && { isStream: true }),
      handle: ({ sqs }, _address, call) => sqs.handle(call),
    },
    address: EMPTY_ADDRESS,
  }
}
