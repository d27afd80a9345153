// Monitoring operations: the liveness and readiness probes, limits and metrics.

import { z } from '@hono/zod-openapi'
import { HealthShape, LimitsShape, Problem, problemOf, ReadyShape } from '../wire/index.ts'
import { bodyAnswer, jsonAnswer, problemAnswer, type Operation } from '../http/index.ts'

const encoder = new TextEncoder()

export const plainOperations: readonly Operation[] = [
  {
    id: 'getHealth',
    method: 'GET',
    path: '/healthz',
    leader: 'any',
    needs: 'open',
    tag: 'operations',
    summary: 'Check that the broker process is alive',
    answers: { 200: { about: 'The broker process is running.', shape: HealthShape } },
    problems: [],
    run: () => jsonAnswer({ status: 'ok' }),
  },
  {
    id: 'getReadiness',
    method: 'GET',
    path: '/readyz',
    leader: 'any',
    needs: 'open',
    tag: 'operations',
    summary: 'Check that the broker is ready for requests',
    answers: { 200: { about: 'The broker is ready.', shape: ReadyShape } },
    problems: ['shutting-down', 'no-leader'],
    run: ({ broker }) => {
      const { phase } = broker.status
      if (phase === 'ready' && broker.member.controller === null)
        return problemAnswer(problemOf({ kind: 'no-controller' }))
      if (phase === 'ready') return jsonAnswer({ status: 'ready' })
      if (phase === 'closing') return problemAnswer(problemOf({ kind: 'closing' }))
      return problemAnswer(new Problem('shutting-down', 'The broker is starting and still recovering its logs'))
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
    answers: {
      200: {
        about: 'The metrics in the Prometheus text exposition format.',
        shape: z.string(),
        mediaType: 'text/plain',
      },
    },
    problems: [],
    run: async (path, { headers }) => {
      const { text, contentType } = await path.metrics(headers['accept'])
      return bodyAnswer(encoder.encode(text), contentType)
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
    answers: { 200: { about: 'The limits by name.', shape: LimitsShape } },
    problems: [],
    run: (path) => jsonAnswer(path.limits),
  },
]
