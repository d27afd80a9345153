// The changes for which `naru apply` needs `--yes`, whoever uses the topic. The list is frozen, because a new entry would
// fail existing deployments. A new risk belongs among the effects, which only `--strict` enforces.

import { labelOf, type Resource, type Settings } from './resources.ts'

/** A changed setting. The values contain no secrets, and null stands for a setting that is not set. */
export interface Difference {
  readonly setting: string
  readonly from: unknown
  readonly to: unknown
}

export const DELETION_LOSSES: Partial<Record<Resource['kind'], readonly string[]>> = {
  queue: ['its unfinished and dead jobs are discarded'],
  webhook: ['its URL stops working and cannot be restored'],
}

/** `inherited` has the values of the settings that are not set. */
export function findLosses(
  resource: Resource,
  differences: readonly Difference[],
  inherited: Settings,
  isNew: boolean,
): string[] {
  return differences.flatMap(({ setting, from, to }) => {
    const change = { setting, from: from ?? inherited[setting] ?? null, to: to ?? inherited[setting] ?? null }
    return describeLoss(change, isNew) ?? (isNew ? null : describeWeakening(change, resource)) ?? []
  })
}

export function describeLosses(steps: readonly { resource: Resource; losses: readonly string[] }[]): string | null {
  const lines = steps.flatMap(({ resource, losses }) => losses.map((loss) => `\n  ${labelOf(resource)}: ${loss}`))
  return lines.length === 0 ? null : `these changes may discard data or weaken its protection:${lines.join('')}`
}

/** Describes the data that a change may discard. If a topic setting returns to an unknown default, the worst is assumed. */
function describeLoss({ setting, from, to }: Difference, isNew: boolean): string | null {
  if (setting === 'deleteDone') return to === true ? 'deleteDone deletes processed records from the topic' : null
  if (isNew || from === to) return null
  if (/^config\.\w*retention/i.test(setting)) {
    const isLonger = to === -1 || (from !== -1 && to !== null && Number(to) > Number(from))
    return isLonger ? null : `${setting} may delete older records`
  }
  switch (setting) {
    case 'config.cleanup':
      return from === 'both' || (from === 'delete' && to === 'keys')
        ? null
        : 'the new cleanup policy may delete records'
    case 'config.archive':
      return to === 'copy' || from === 'off' ? null : 'records that are only in the archive may become unreadable'
    case 'config.keyIndex':
      return from === 'on' ? 'keys can no longer be read, and queues that store their results here stop' : null
    case 'results':
      return to === null ? 'the results of further jobs are discarded' : null
    case 'progress':
      return to === null ? 'the progress of jobs is discarded' : null
    case 'deadLetterExpired':
      return to === false ? 'expired jobs are discarded' : null
    case 'keepDead':
      return to === false ? 'dead jobs are removed from the queue' : null
    case 'tags': {
      const [before, after] = [new Set(from as string[]), new Set(to as string[])]
      return after.size === 0 || (before.size > 0 && before.isSubsetOf(after))
        ? null
        : 'jobs without the new tags are skipped'
    }
    default:
      return null
  }
}

/** Describes the protection that a change to an existing resource may remove. */
function describeWeakening({ setting, from, to }: Difference, { kind }: Resource): string | null {
  if (from === null || from === to) return null
  const mayBeLower = to === null || Number(to) < Number(from)
  switch (setting) {
    case 'replicationFactor':
    case 'config.minInSyncReplicas':
      return mayBeLower && from !== 1 ? `${setting} may leave records on fewer brokers` : null
    case 'config.flush':
      return from === 'group' ? 'a power failure may lose acknowledged records' : null
    case 'config.idempotencyMs':
      return mayBeLower ? 'late retries may be stored twice' : null
    case 'config.keep':
      if (to === 'unfinished') return 'records that every queue and group has finished will be deleted'
      return to === 'both' || (from === 'recent' && to === 'queues')
        ? null
        : 'retention and compaction may delete unfinished jobs'
    case 'config.protected':
      if (from === 'data') return 'the records and jobs of the topic can be deleted in bulk'
      return from === 'on' && to !== 'data' ? 'the topic can be deleted' : null
    case 'config.tickets':
      return from === 'filtered' ? 'a ticket without keys or tags can read every record' : null
    case 'config.writerHeader':
      return from === 'on' ? 'writers may be able to forge the naru-writer header' : null
    case 'config.archiveCaching':
      return from === 'none' ? 'shared caches may serve archived records to anyone' : null
    case 'deadLetter':
      return to === null ? 'dead jobs are no longer copied to a topic' : null
    case 'push.url':
      if (to === null) return 'pushing stops, and the signing secret is deleted'
      return /^https:/i.test(from as string) && /^http:/i.test(to as string) ? 'jobs are pushed without TLS' : null
    case 'verify.scheme':
      return to === null ? 'anyone who has the URL can post without a signature' : null
    case 'idHeader':
      return 'repeated deliveries may be stored twice'
    case 'ratePerS':
      return kind === 'webhook' && to === null ? 'deliveries are no longer limited' : null
    default:
      return null
  }
}
