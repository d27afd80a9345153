// Finds the existing records that the new queues of a plan will deliver.

import { type ApiClient, BrokerResponseError } from '../api-client.ts'
import { CommandError, formatRecordCount } from '../output.ts'
import { callWithRetries } from '../retried-call.ts'
import type { Step } from './plan.ts'
import { apiPathOf, groupOf, labelOf, type Resource } from './resources.ts'

/** Warns of those records, unless the queue has `from`. Throws if the broker would refuse the queue without it. */
export async function checkNewQueues(
  api: ApiClient,
  steps: readonly Step[],
  cluster: readonly Resource[],
  onWarning: (message: string) => void,
): Promise<void> {
  const byTopic = Map.groupBy(cluster, ({ topic }) => topic)
  for (const { action, resource } of steps) {
    if (action !== 'create' || resource.kind !== 'queue' || resource.settings['from'] !== undefined) continue
    const partitions = (byTopic.get(resource.topic) ?? []).flatMap((one) => one.partitions ?? [])
    const count = partitions.reduce((sum, one) => sum + (one.highWatermark ?? 0) - (one.logStartOffset ?? 0), 0)
    if (count === 0) continue
    const backlog = `${labelOf(resource)}: it will deliver up to ${formatRecordCount(count)} that the topic already has`
    const harm = await findHarm(api, resource)
    if (harm !== null)
      throw new CommandError(
        `cannot apply the file; nothing was changed:\n  ${backlog}, ${harm}. Check its name. ` +
          'Write from: earliest for those records, or from: latest to skip them.',
      )
    onWarning(`${backlog}. Set from to choose where it starts`)
  }
}

/** Returns why a queue needs `from`, or null. `checkNewJobQueues` covers the queues with one name. */
async function findHarm(api: ApiClient, queue: Resource): Promise<string | null> {
  if (queue.hasOneName === true) return null
  if (groupOf(queue.settings, 'push') !== null) return 'and push them all'
  try {
    await callWithRetries(api, 'PUT', `${apiPathOf(queue)}?dryRun=true`, {
      tags: queue.settings['tags'],
      deadLetter: null,
    })
  } catch (error) {
    if (!(error instanceof BrokerResponseError)) throw error
    // A key that may only read can still compare a manifest with the cluster.
    if (error.code === 'queue-differs') return 'and repeat jobs that another queue has finished'
  }
  return null
}
