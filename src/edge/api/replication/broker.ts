// GET /v1/brokers/{broker}: returns a broker's metadata together with its process information, which is requested from
// that broker.

import { BrokerShape, type BrokerView } from './schemas.ts'
import { brokerView } from './replicas.ts'
import { Problem } from '../../wire/index.ts'
import {
  jsonAnswer,
  problemAnswer,
  type ControlCall,
  type ControlPath,
  type Operation,
  askOthers,
  isPassedOn,
} from '../../http/index.ts'

export const brokerOperations: readonly Operation[] = [
  {
    id: 'getBroker',
    method: 'GET',
    path: '/v1/brokers/{broker}',
    leader: 'metadata',
    needs: [['monitor', 'cluster']],
    tag: 'operations',
    summary: 'Get a broker',
    answers: { 200: { about: 'The broker with its partition counts and process information.', shape: BrokerShape } },
    problems: ['invalid', 'unknown-broker', 'no-leader'],
    run: getBroker,
  },
]

async function getBroker(path: ControlPath, call: ControlCall): Promise<Response> {
  const { broker: nodeId } = call.address
  const view = await brokerView(path.broker, nodeId)
  if (view instanceof Problem) return problemAnswer(view)
  if (nodeId === path.nodeId) return jsonAnswer({ ...view, process: processOf(path) })
  const [told] = isPassedOn(call) ? [] : await askOthers<BrokerView>(path, call, { only: nodeId })
  return jsonAnswer({ ...view, process: told?.view?.process ?? null })
}

function processOf({ broker, version, monitor }: ControlPath): BrokerView['process'] {
  const { startedAt, residentBytes, openDescriptors, descriptorsMax } = monitor.health.host()
  const { level, isLow, freeBytes, totalBytes, freeBytesMin } = broker.status.disk
  return {
    version,
    startedAt: new Date(startedAt).toISOString(),
    memoryBytes: known(residentBytes),
    openDescriptors: known(openDescriptors),
    descriptorsMax: known(descriptorsMax),
    disk: {
      state: level === 'ok' ? 'ok' : isLow ? 'refusing' : 'low',
      freeBytes,
      totalBytes,
      refuseBelowBytes: freeBytesMin,
    },
  }
}

function known(value: number): number | null {
  return Number.isNaN(value) ? null : value
}
