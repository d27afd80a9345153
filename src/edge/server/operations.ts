// Monitoring operations: the liveness and readiness probes, limits and metrics.

import { z } from '@hono/zod-openapi'
import {
  LivenessResponseSchema,
  LimitsSchema,
  Problem,
  refusalToProblem,
  ReadinessResponseSchema,
} from '../wire/index.ts'
import { bodyResponse, jsonResponse, problemResponse, type ControlOperation } from '../http/index.ts'

const encoder = new TextEncoder()

export const monitoringOperations: readonly ControlOperation[] = [
  {
    id: 'getHealth',
    method: 'GET',
    path: '/healthz',
    leader: 'any',
    needs: 'open',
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
    needs: 'open',
    tag: 'operations',
    summary: 'Check that the broker is ready for requests',
    responses: { 200: { about: 'The broker is ready.', shape: ReadinessResponseSchema } },
    problems: ['shutting-down', 'no-leader'],
    run: ({ broker }) => {
      const { phase } = broker.status
      if (phase === 'ready' && broker.member.controller === null)
        return problemResponse(refusalToProblem({ kind: 'no-controller' }))
      if (phase === 'ready') return jsonResponse({ status: 'ready' })
      if (phase === 'closing') return problemResponse(refusalToProblem({ kind: 'closing' }))
      return problemResponse(new Problem('shutting-down', 'The broker is starting and still recovering its logs'))
    },
  },
  {
    id: 'getMetrics',
    method: 'GET',
    path: '/metrics',
    leader: 'any',
    needs: [['monitor', 'cluster']],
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
    needs: [['monitor', 'cluster']],
    tag: 'operations',
    summary: 'List the limits of the broker',
    responses: { 200: { about: 'The limits by name.', shape: LimitsSchema } },
    problems: [],
    run: (path) => jsonResponse(path.limits),
  },
]
