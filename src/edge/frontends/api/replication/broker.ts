// GET /v1/brokers/{broker}: returns a broker's metadata together with its process information, which is requested from
// that broker.

import { BrokerDetailsSchema, type BrokerView } from './schemas.ts'
import { brokerView } from './replicas.ts'
import { Problem } from '../../../wire/index.ts'
import {
  jsonResponse,
  problemResponse,
  type ControlRequestContext,
  type ControlPathDeps,
  type ControlOperation,
  fanOutToBrokers,
  isForwardedRequest,
} from '../../../http/index.ts'

export const brokerOperations: readonly ControlOperation[] = [
  {
    id: 'getBroker',
    method: 'GET',
    path: '/v1/brokers/{broker}',
    leader: 'metadata',
    tag: 'operations',
    summary: 'Get a broker',
    responses: {
      200: { about: 'The broker with its partition counts and process information.', shape: BrokerDetailsSchema },
    },
    problems: ['invalid', 'unknown-broker', 'no-leader'],
    run: getBroker,
  },
]

async function getBroker(path: ControlPathDeps, call: ControlRequestContext): Promise<Response> {
  const { broker: nodeId } = call.address
  const view = await brokerView(path.broker, nodeId)
  if (view instanceof Problem) return problemResponse(view)
  if (nodeId === path.nodeId) return jsonResponse({ ...view, process: localProcessView(path) })
  const [remote] = isForwardedRequest(call) ? [] : await fanOutToBrokers<BrokerView>(path, call, { only: nodeId })
  return jsonResponse({ ...view, process: remote?.view?.process ?? null })
}

function localProcessView({ broker, version, monitor }: ControlPathDeps): BrokerView['process'] {
  const { startedAt, residentBytes, openDescriptors, descriptorsMax } = monitor.health.host()
  const { level, isLow, freeBytes, totalBytes, freeBytesMin } = broker.status.disk
  return {
    version,
    startedAt: new Date(startedAt).toISOString(),
    memoryBytes: nullIfNaN(residentBytes),
    openDescriptors: nullIfNaN(openDescriptors),
    descriptorsMax: nullIfNaN(descriptorsMax),
    disk: {
      state: level === 'ok' ? 'ok' : isLow ? 'refusing' : 'low',
      freeBytes,
      totalBytes,
      refuseBelowBytes: freeBytesMin,
    },
  }
}

function nullIfNaN(value: number): number | null {
  return Number.isNaN(value) ? null : value
}
