// Finds the existing records that the new queues of a plan will deliver.

import type { Queue, Topic } from '../../../../openapi/client/types.gen.ts'
import type { ApiClient } from '../api-client.ts'
import { formatRecordCount } from '../output.ts'
import { callWithRetries } from './cluster-resources.ts'
import type { Step } from './plan.ts'
import { labelOf } from './resources.ts'

/**
 * Warns of those records, unless the queue has `from`. It needs a confirmation only if the plan deletes the queue that
 * it replaces, because an undeclared queue that stays may belong to another manifest.
 */
export async function checkNewQueues(
  api: ApiClient,
  steps: readonly Step[],
  onWarning: (message: string) => void,
): Promise<Step[]> {
  const kept = new Set(
    steps.filter(({ action }) => action === 'keep' || action === 'update').map(({ resource }) => labelOf(resource)),
  )
  const checked = [...steps]
  for (const [i, step] of steps.entries()) {
    const { resource } = step
    const { kind, topic, settings } = resource
    if (step.action !== 'create' || kind !== 'queue' || settings['from'] !== undefined || !kept.has(`topic ${topic}`))
      continue
    const path = `/v1/topics/${encodeURIComponent(topic)}`
    const { partitions } = await callWithRetries<Topic>(api, 'GET', path)
    const count = partitions.reduce((sum, one) => sum + (one.highWatermark ?? 0) - (one.logStartOffset ?? 0), 0)
    if (count === 0) continue
    const { queues } = await callWithRetries<{ queues: Queue[] }>(api, 'GET', `${path}/queues`)
    const replaced = queues.find(
      ({ queue: name, completed, tags }) =>
        completed > 0 &&
        !kept.has(labelOf({ ...resource, name })) &&
        Bun.deepEquals(new Set(tags), new Set(settings['tags'] as string[])),
    )
    const backlog = `it will deliver up to ${formatRecordCount(count)} that the topic already has`
    const repeats = replaced === undefined ? '' : `, and may repeat jobs that queue ${replaced.queue} has finished`
    const message = `${backlog}${repeats}. Set from to choose where it starts`
    const replacedLabel = replaced && labelOf({ ...resource, name: replaced.queue })
    if (steps.some((other) => other.action === 'delete' && labelOf(other.resource) === replacedLabel))
      checked[i] = { ...step, losses: [...step.losses, message] }
    else onWarning(`${labelOf(resource)}: ${message}`)
  }
  return checked
}
