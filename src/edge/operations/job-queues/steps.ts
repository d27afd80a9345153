// Runs the changes that a request for a queue with one name makes on its way. Each needs the permissions of its own
// operation, and gets that operation's audit entry.

import type { AuditEntry } from '../../auth/index.ts'
import { Problem } from '../../wire/index.ts'
import type { Broker } from '../broker.ts'
import type { ChangeRequest } from '../changes/plans.ts'
import { authorize } from '../rules/admission.ts'
import { watchChanges } from '../rules/audited-changes.ts'
import { type OperationName, OPERATIONS } from '../rules/catalogue.ts'

export interface StepLog {
  /** See `ChangeWatch.isExact`. */
  readonly isExact: boolean
  record(action: OperationName, step: Pick<AuditEntry, 'resource' | 'status' | 'changes'>): void
}

/** A request for the queue `topic` of the topic `topic`. */
export interface JobQueueRequest extends ChangeRequest {
  readonly steps: StepLog
  /** False if another broker has forwarded the request. */
  readonly mayForward: boolean
}

export async function runStep<Result>(
  broker: Broker,
  { caller, isDryRun, steps }: JobQueueRequest,
  action: OperationName,
  resource: { readonly topic: string; readonly queue?: string },
  act: (request: ChangeRequest) => Promise<Result>,
): Promise<Result | Problem> {
  const denied = authorize(caller, OPERATIONS[action], resource)
  if (denied !== null) return denied
  const request = { caller, isDryRun, topic: resource.topic }
  if (isDryRun) return act(request)
  using watch = await watchChanges(broker, OPERATIONS[action], resource, steps.isExact)
  const result = await act({ ...request, watch })
  const hasFailed = result instanceof Problem && result.outcome === 'none'
  const details = hasFailed ? null : await watch.finish()
  const isCreation = action === 'createTopic' || action === 'putQueue'
  const status = result instanceof Problem ? result.status : isCreation ? 201 : 200
  if (details?.changes !== undefined) steps.record(action, { resource, status, ...details })
  return result
}
