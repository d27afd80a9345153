// `naru archive status`, `naru archive verify` and `naru restore`: inspect the segments archived in object storage, and
// restore a cluster from them after all brokers are lost.

import type { Command } from 'commander'
import type {
  ArchiveStatusView,
  ArchiveRestoreProgressView,
  ArchiveVerifyResultView,
} from '../../frontends/api/archive/index.ts'
import type { TopicListView, TopicView } from '../../wire/index.ts'
import {
  formatAge,
  formatBytes,
  CommandError,
  EXIT_CODES,
  print,
  printJson,
  printTable,
  ProgressDisplay,
  QUIET_OPTION,
  warn,
} from '../output.ts'
import { ApiClient } from '../api-client.ts'
import { addConnectionOptions } from '../remote-command.ts'

interface Options {
  server: string
  json?: boolean
}

export function addArchiveCommands(program: Command): void {
  const options = (command: Command): Command =>
    addConnectionOptions(command, 'URL of any broker').option('--json', 'print JSON')
  const archive = program.command('archive').description('inspect the archive of closed segments')
  options(
    archive.command('status').description('show the archive state of each broker and how much is not archived yet'),
  ).action(status)
  options(archive.command('verify').description('read every archived object and verify its checksum'))
    .argument('[topic]', 'verify only this topic')
    .option(...QUIET_OPTION)
    .action(verify)
  options(program.command('restore').description('restore the archive of a lost cluster into an empty cluster'))
    .option(
      '--take-over',
      'restore even if another cluster used the archive in the last 3 minutes; the other cluster then stops archiving',
    )
    .option(
      '--accept-data-loss',
      'skip archived objects that are corrupt, missing or unreadable; all older records of the same ' +
        'partition are skipped too',
    )
    .option(...QUIET_OPTION)
    .addHelpText(
      'after',
      `
Example, after every broker was lost:
  naru serve --archive s3://bucket/prefix &       start an empty cluster on the same archive
  naru restore                                    restore topics, ids, offsets and group offsets
Records that were not archived are lost: the active segment of each partition and any pending uploads.`,
    )
    .action(restore)
}

async function status(options: Options): Promise<void> {
  const view = await new ApiClient(options).call<ArchiveStatusView>('GET', '/v1/archive')
  if (options.json === true) return printJson(view)
  await printTable(
    ['BROKER', 'STATE', 'WAITS', 'SINCE', 'ARCHIVE', 'DETAIL', 'UNARCHIVED', 'OLDEST'],
    view.brokers.map(({ broker, state, pending, address, detail, unarchived }) => {
      const { bytes, oldestSeconds } = pending
      const oldest = unarchived === undefined || unarchived.records === 0 ? null : unarchived.oldestSeconds * 1_000
      const upload = [formatBytes(bytes), `${oldestSeconds} s`]
      return [broker, state, ...upload, address, detail ?? '', unarchived?.records, formatAge(oldest)]
    }),
  )
}

async function verify(only: string | undefined, options: Options): Promise<void> {
  const remote = new ApiClient(options)
  const progress = new ProgressDisplay()
  const sum = { objects: 0, bytes: 0, damaged: [] as string[] }
  for await (const topic of only === undefined ? archivedTopics(remote) : [only]) {
    const { partitions } = await remote.call<TopicView>('GET', `/v1/topics/${encodeURIComponent(topic)}`)
    for (const { partition } of partitions) {
      for (let from: number | null = 0; from !== null;) {
        const verified: ArchiveVerifyResultView = await remote.call('POST', '/v1/archive/verify', {
          topic,
          partition,
          from,
        })
        sum.objects += verified.objects
        sum.bytes += verified.bytes
        sum.damaged.push(...verified.damaged)
        from = verified.nextOffset
        progress.show(() => `${topic}/${partition}: ${sum.objects} objects, ${formatBytes(sum.bytes)}`)
      }
    }
  }
  progress.end()
  if (options.json === true) await printJson(sum)
  else
    await print(
      `Verified ${sum.objects} objects (${formatBytes(sum.bytes)}): ${sum.damaged.length} missing or corrupt\n`,
    )
  if (sum.damaged.length > 0)
    throw new CommandError(`missing or corrupt objects:\n  ${sum.damaged.join('\n  ')}`, EXIT_CODES.unhealthy)
}

async function* archivedTopics(remote: ApiClient): AsyncIterable<string> {
  for (let after = ''; ;) {
    const page: TopicListView = await remote.call('GET', `/v1/topics?limit=1000&after=${encodeURIComponent(after)}`)
    for (const { topic } of page.topics) yield topic
    if (page.topics.length === 0) return
    after = page.topics.at(-1)!.topic
  }
}

async function restore(options: Options & { takeOver?: boolean; acceptDataLoss?: boolean }): Promise<void> {
  const remote = new ApiClient(options)
  const progress = new ProgressDisplay()
  const { takeOver = false, acceptDataLoss = false } = options
  const requestRestore = (): Promise<ArchiveRestoreProgressView> =>
    remote.call('POST', '/v1/archive/restore', { takeOver, acceptDataLoss })
  let restored = await requestRestore()
  while (restored.state === 'running') {
    const { objects, topics, groups } = restored
    progress.show(() => `${objects} objects read, ${topics} topics and ${groups} groups restored`)
    restored = await requestRestore()
  }
  progress.end()
  warn(
    'an archive has no API keys, queues, schedules, inbound webhooks or transactions. Create those that you need again',
  )
  for (const warning of restored.warnings ?? []) warn(warning)
  if (options.json === true) return printJson(restored)
  const { topics, emptyTopics, bytes, groups, unknownObjects, skippedObjects = [], seenAt, lastRecordAt } = restored
  const lines = [
    `Restored ${formatCount(topics, 'topic')} (${formatBytes(bytes)}) and ${formatCount(groups, 'group')}.`,
  ]
  if (lastRecordAt !== null) lines.push(`Newest archived record: ${lastRecordAt}`)
  if (seenAt !== null) lines.push(`Last write by the original cluster: ${seenAt}`)
  if (emptyTopics > 0) lines.push(`Recreated ${formatCount(emptyTopics, 'unarchived topic')} without records.`)
  if (unknownObjects > 0) {
    const count = formatCount(unknownObjects, 'object')
    lines.push(
      `Did not restore ${count} from the archive. Objects are skipped if they belong to an unknown topic, are ` +
        'unreadable, or precede a gap in the offsets.',
    )
  }
  lines.push(...skippedObjects.map((object) => `Skipped corrupt or unreadable object ${object}`))
  lines.push('Records after the last archived segment of each partition are lost.')
  await print(`${lines.join('\n')}\n`)
}

function formatCount(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`
}
