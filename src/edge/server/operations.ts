// Monitoring operations: the liveness and readiness probes, limits and metrics.

import { z } from '@hono/zod-openapi'
import {
  LivenessResponseSchema,
  LimitsSchema,
  Problem,
  refusalToProblem,
  ReadinessResponseSchema,
} from '../wire/index.ts'
import {
  bodyResponse,
  flagParameter,
  jsonResponse,
  problemResponse,
  defineQueryParamHandler,
  type ControlOperation,
  type ControlPathDeps,
  type ControlRequestContext,
  type QueryValues,
} from '../http/index.ts'

const encoder = new TextEncoder()

const READINESS_QUERY = {
  inSync: flagParameter(
    'If true, the broker is not ready after a start until its replicas are in sync for the first time. ' +
      'Offline partitions and corrupt replicas are ignored. Use this to pace a rolling restart.',
  ),
}

export const monitoringOperations: readonly ControlOperation[] = [
  {
    id: 'getHealth',
    method: 'GET',
    path: '/healthz',
    leader: 'any',
    tag: 'operations',
    summary: 'Check that the broker process is alive',
    responses: { 200: { about: 'The broker process is running.', shape: LivenessResponseSchema } },
    problems: [],
    run: () => jsonResponse({ status: 'ok' }),
  },
  {
    id: 'getReadiness',
    method: 'GET',
    path: '/readyz',
    leader: 'any',
    tag: 'operations',
    summary: 'Check that the broker is ready for requests',
    responses: { 200: { about: 'The broker is ready.', shape: ReadinessResponseSchema } },
    problems: ['malformed', 'shutting-down', 'no-leader', 'loading'],
    ...defineQueryParamHandler(READINESS_QUERY, getReadiness),
  },
  {
    id: 'getMetrics',
    method: 'GET',
    path: '/metrics',
    leader: 'any',
    tag: 'operations',
    summary: 'Get Prometheus metrics',
    responses: {
      200: {
        about: 'The metrics in the Prometheus text exposition format.',
        shape: z.string(),
        mediaType: 'text/plain',
      },
    },
    problems: [],
    run: async (path, { headers }) => {
      const { text, contentType } = await path.metrics(headers['accept'])
      return bodyResponse(encoder.encode(text), contentType)
    },
  },
  {
    id: 'getLimits',
    method: 'GET',
    path: '/v1/limits',
    leader: 'any',
    tag: 'operations',
    summary: 'List the limits of the broker',
    responses: { 200: { about: 'The limits by name.', shape: LimitsSchema } },
    problems: [],
    run: (path) => jsonResponse(path.limits),
  },
]

async function getReadiness(
  { broker }: ControlPathDeps,
  { query }: ControlRequestContext<QueryValues<typeof READINESS_QUERY>>,
): Promise<Response> {
  if (broker.isStopping) return problemResponse(refusalToProblem({ kind: 'closing' }))
  if (broker.status.phase === 'starting')
    return problemResponse(new Problem('shutting-down', 'The broker is starting and still recovering its logs'))
  if (broker.member.controller === null) return problemResponse(refusalToProblem({ kind: 'no-controller' }))
  if (broker.member.isWithdrawn) return problemResponse(hungDiskProblem())
  if (broker.member.isAwaitingVoters) {
    const detail =
      'The cluster is forming and has fewer than three voters. Start all brokers that are listed in --seeds.'
    return problemResponse(new Problem('loading', detail))
  }
  const blocker = query.inSync ? await broker.checkInitialSync() : null
  if (blocker === null) return jsonResponse({ status: 'ready' })
  const reason =
    blocker.kind === 'fenced'
      ? 'the controller has not unfenced it yet'
      : `replicas still catching up: ${blocker.count}`
  return problemResponse(new Problem('loading', `The broker is not in sync yet (${reason})`))
}

export function hungDiskProblem(): Problem {
  return new Problem('loading', 'The disk of this broker completes no syncs. Use another broker.')
}
