// `naru cluster changes`: lists who has deleted or changed what.

import type { Change, ChangePage } from '../../../../openapi/client/types.gen.ts'
import { ApiClient } from '../api-client.ts'
import { parseNonNegativeIntegerOption } from '../non-negative-integer.ts'
import { printJson, printTable, warn } from '../output.ts'
import type { AddRemoteSubcommand } from '../remote-command.ts'

interface ChangesOptions {
  server: string
  json?: boolean
  topic?: string
  queue?: string
  group?: string
  search?: string
  limit: number
}

const PAGE_MAX = 500

export function addChangesCommand(sub: AddRemoteSubcommand): void {
  sub('changes', 'show who has deleted, purged, trimmed, reset or reconfigured what, newest first')
    .option('--topic <topic>', 'show only the changes of this topic and its queues, even if it was deleted')
    .option('--queue <queue>', 'show only the changes of this queue')
    .option('--group <group>', 'show only the changes of this consumer group')
    .option('--search <words>', 'show only the changes that contain all these words, such as "alice deleted"')
    .option('--limit <number>', 'maximum number of changes', parseNonNegativeIntegerOption, 50)
    .action(listChanges)
}

async function listChanges({ topic, queue, group, search, limit, ...options }: ChangesOptions): Promise<void> {
  const api = new ApiClient(options)
  const changes: Change[] = []
  let after: string | null | undefined
  while (after !== null && changes.length < limit) {
    const query = new URLSearchParams({ limit: String(Math.min(limit - changes.length, PAGE_MAX)) })
    for (const [name, value] of Object.entries({ topic, queue, group, q: search, after }))
      if (value !== undefined) query.set(name, value)
    const page = await api.call<ChangePage>('GET', `/v1/changes?${query}`)
    changes.push(...page.changes)
    after = page.after
  }
  if (after !== null) warn(`stopped after ${limit} changes. Increase --limit to see more.`)
  if (options.json === true) return printJson(changes)
  return printTable(
    ['TIME', 'WHO', 'FROM', 'RESOURCE', 'CHANGE'],
    changes.map(({ time, keyName, principalName, principal, address, transport, resource, summary }) => [
      `${time.slice(0, 19)}Z`,
      keyName ?? principalName ?? principal,
      `${address} (${transport})`,
      Object.entries(resource)
        .map((field) => field.join(' '))
        .join(', ') || 'cluster',
      summary,
    ]),
  )
}
