// Finds the existing records that the new queues of a plan will deliver.

import { formatRecordCount } from '../output.ts'
import type { Step } from './plan.ts'
import { labelOf, type Resource } from './resources.ts'

/**
 * Warns of those records, unless the queue has `from`. If the manifest omits a queue with the same tags, the new one is
 * probably its new name. That is a loss only if the plan deletes the old one, which may belong to another manifest.
 */
export function checkNewQueues(
  steps: readonly Step[],
  cluster: readonly Resource[],
  onWarning: (message: string) => void,
): Step[] {
  const actions = new Map(steps.map(({ resource, action }) => [labelOf(resource), action]))
  const byTopic = Map.groupBy(cluster, ({ topic }) => topic)
  const tagsOf = ({ settings }: Resource): Set<string> => new Set(settings['tags'] as string[])
  return steps.map((step) => {
    const { resource, effects = [] } = step
    if (step.action !== 'create' || resource.kind !== 'queue' || resource.settings['from'] !== undefined) return step
    const existing = byTopic.get(resource.topic) ?? []
    const partitions = existing.flatMap((one) => one.partitions ?? [])
    const count = partitions.reduce((sum, one) => sum + (one.highWatermark ?? 0) - (one.logStartOffset ?? 0), 0)
    if (count === 0) return step
    const omitted = existing.filter((one) => (actions.get(labelOf(one)) ?? 'delete') === 'delete')
    const replaced = omitted.find((one) => one.hasCompletedJobs && Bun.deepEquals(tagsOf(one), tagsOf(resource)))
    const backlog = `it will deliver up to ${formatRecordCount(count)} that the topic already has`
    const repeats = replaced === undefined ? '' : `, and may repeat jobs that queue ${replaced.name} has finished`
    const message = `${backlog}${repeats}. Set from to choose where it starts`
    const isLoss = replaced !== undefined && actions.has(labelOf(replaced))
    if (!isLoss) onWarning(`${labelOf(resource)}: ${message}`)
    if (replaced === undefined) return step
    const subject = { kind: 'queue', name: replaced.name } as const
    const effect = {
      kind: 'repeats',
      code: 'queue-renamed',
      subject,
      isCertain: false,
      isImplied: false,
      message,
    } as const
    return {
      ...step,
      effects: [...effects, effect],
      losses: isLoss ? [...step.losses, message] : step.losses,
    }
  })
}
