// Finds the lines of a valid manifest that do not have the effect that they suggest.

import type { BrokerList } from '../../../../openapi/client/types.gen.ts'
import type { ApiClient } from '../api-client.ts'
import { flatten, type Step } from './plan.ts'
import { groupOf, labelOf, type Resource } from './resources.ts'

const SHELL_VARIABLE = /\$[A-Z_][A-Z\d_]+\b/

export async function findWarnings(
  api: ApiClient,
  steps: readonly Step[],
  cluster: readonly Resource[],
): Promise<string[]> {
  const brokers = steps.some((step) => minInSyncReplicasOf(step) > 1) ? await countBrokers(api) : Infinity
  const paused = new Set(cluster.filter(({ isPaused }) => isPaused).map(labelOf))
  return steps.flatMap((step) =>
    Array.from(
      warningsOf(step, brokers, paused.has(labelOf(step.resource))),
      (text) => `${labelOf(step.resource)}: ${text}`,
    ),
  )
}

function* warningsOf(step: Step, brokers: number, isPaused: boolean): Generator<string> {
  const { kind, topic, name, given = {} } = step.resource
  const { paused } = given
  if (step.current !== null && paused !== undefined && paused !== isPaused) {
    const command = `${kind} ${paused === true ? 'pause' : 'resume'} ${kind === 'queue' ? `${topic} ` : ''}${name}`
    yield `paused applies only to a new ${kind}. Run naru ${command}`
  }
  for (const [setting, value] of Object.entries(flatten(given))) {
    if (setting.startsWith('push.') && typeof value === 'string' && SHELL_VARIABLE.test(value))
      yield `${setting} is sent as written, because variables are not expanded. Write {env: NAME} instead`
  }
  const wanted = minInSyncReplicasOf(step)
  if (wanted > brokers)
    yield `minInSyncReplicas is ${wanted}, so writes with acks=all fail until the cluster has ${wanted} brokers. It has ${brokers}`
}

function minInSyncReplicasOf({ resource }: Step): number {
  return Number(groupOf(resource.settings, 'config')?.['minInSyncReplicas'] ?? 0)
}

/** Returns infinity if the caller may not list the brokers. */
function countBrokers(api: ApiClient): Promise<number> {
  return api.call<BrokerList>('GET', '/v1/brokers').then(
    ({ brokers }) => brokers.length,
    () => Infinity,
  )
}
