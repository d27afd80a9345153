// GET /v1/settings: returns a broker's startup settings and build information. These include paths and addresses of the
// host, so the route requires the `operate` permission, as the event log does.

import { z } from '@hono/zod-openapi'
import { Problem, BrokerSettingsSchema, type SettingsView } from '../../wire/index.ts'
import {
  jsonResponse,
  problemResponse,
  type ControlRequestContext,
  type ControlPathDeps,
  type ControlOperation,
  relayToBroker,
  BROKER_ID_MAX,
} from '../../http/index.ts'

export const settingsOperations: readonly ControlOperation[] = [
  {
    id: 'getSettings',
    method: 'GET',
    path: '/v1/settings',
    leader: 'any',
    needs: [['operate', 'cluster']],
    tag: 'operations',
    summary: 'Get the settings and build information of a broker',
    query: [
      {
        name: 'broker',
        about: 'Id of the broker to query. Defaults to the broker that receives the request.',
        shape: z.int().min(1).max(BROKER_ID_MAX),
      },
    ],
    responses: { 200: { about: 'The settings that the broker was started with.', shape: BrokerSettingsSchema } },
    problems: ['malformed', 'unknown-parameter', 'unknown-broker'],
    run: getSettings,
  },
]

function getSettings(path: ControlPathDeps, call: ControlRequestContext): Response | Promise<Response> {
  const broker = call.query.integer('broker', path.nodeId, 1, BROKER_ID_MAX)
  if (broker instanceof Problem) return problemResponse(broker)
  if (broker !== path.nodeId) return relayToBroker(path, call, broker)
  return jsonResponse({ broker, ...path.monitor.settings } satisfies SettingsView)
}
