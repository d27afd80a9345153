// Runs a control operation, and attaches what it has changed to its response.

import { schema } from '../../core/foundation/base/index.ts'
import type { AuditDetails } from '../auth/index.ts'
import {
  auditDetailsOf,
  type ControlOperation,
  type ControlPathDeps,
  type ControlRequestContext,
  problemOfResponse,
  type QueryParams,
  receiveAuditDetails,
  withAuditDetails,
} from '../http/index.ts'
import { OPERATIONS, watchChanges } from '../operations/index.ts'

/** The fields of a response that tell what a request has affected. */
const RESULT_FIELDS = ['count', 'job', 'logStartOffset', 'featureLevel']

export async function runAudited(
  operation: ControlOperation,
  path: ControlPathDeps,
  call: ControlRequestContext<QueryParams>,
): Promise<Response> {
  const rule = OPERATIONS[operation.id]
  if (call.query.get('dryRun') === 'true') return withAuditDetails(await operation.run(path, call), null)
  using findChanges = await watchChanges(path.broker, rule, call.address)
  const response = await operation.run(path, call)
  receiveAuditDetails(response)
  if (auditDetailsOf(response) !== undefined) return response
  if (!response.ok && (problemOfResponse(response)?.outcome ?? 'none') === 'none')
    return withAuditDetails(response, null)
  const details = await (rule.audit === 'request' ? describeRequest(call, response) : findChanges())
  // A change with an unknown outcome may still take effect.
  return withAuditDetails(response, details ?? (response.ok || rule.audit === 'reported' ? null : {}))
}

async function describeRequest(
  { request, body }: ControlRequestContext,
  response: Response,
): Promise<AuditDetails | null> {
  const parameters = { ...Object.fromEntries(new URL(request.url).searchParams), ...fieldsOf(body) }
  const reply = response.ok ? fieldsOf(await response.clone().bytes()) : {}
  const wasCancelled = schema.isObject(reply['job']) && reply['job']['state'] === 'finished'
  const isEmpty = (reply['count'] === 0 && !reply['operation']) || reply['isCancelled'] === false
  if (isEmpty || wasCancelled || parameters['dryRun'] === true) return null
  const result = RESULT_FIELDS.filter((name) => name in reply).map((name) => [name, reply[name]] as const)
  return {
    ...(Object.keys(parameters).length > 0 && { parameters }),
    ...(result.length > 0 && { result: Object.fromEntries(result) }),
  }
}

function fieldsOf(json: Uint8Array): Readonly<Record<string, unknown>> {
  const value = schema.parseJson(json)
  return schema.isObject(value) ? value : {}
}
