// GET /v1/settings: returns a broker's startup settings and build information. These include paths and addresses of the
// host, so the route requires the `operate` permission, as the event log does.

import { z } from '@hono/zod-openapi'
import { BrokerSettingsSchema, type SettingsView } from '../../../wire/index.ts'
import {
  jsonResponse,
  type ControlRequestContext,
  type ControlPathDeps,
  type ControlOperation,
  relayToBroker,
  BROKER_ID_MAX,
  integerParameter,
  type QueryValues,
  defineQueryParamHandler,
} from '../../../http/index.ts'

const SETTINGS_QUERY = {
  broker: integerParameter(
    'Id of the broker to query. Defaults to the broker that receives the request.',
    z.int().min(1).max(BROKER_ID_MAX),
  ),
}

export const settingsOperations: readonly ControlOperation[] = [
  {
    id: 'getSettings',
    method: 'GET',
    path: '/v1/settings',
    leader: 'any',
    tag: 'operations',
    summary: 'Get the settings and build information of a broker',
    responses: { 200: { about: 'The settings that the broker was started with.', shape: BrokerSettingsSchema } },
    problems: ['malformed', 'unknown-parameter', 'unknown-broker'],
    ...defineQueryParamHandler(SETTINGS_QUERY, getSettings),
  },
]

function getSettings(
  path: ControlPathDeps,
  call: ControlRequestContext<QueryValues<typeof SETTINGS_QUERY>>,
): Response | Promise<Response> {
  const { broker = path.nodeId } = call.query
  if (broker !== path.nodeId) return relayToBroker(path, call, broker)
  return jsonResponse({ broker, ...path.monitor.settings } satisfies SettingsView)
}
