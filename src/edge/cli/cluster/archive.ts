// naru archive status, naru archive verify, naru restore: old segments in storage away from the brokers, and the way back from the loss of
// all of them.

import type { Command } from 'commander'
import type { ArchiveView, RestoredView, TopicListView, TopicView, VerifiedView } from '../../wire/index.ts'
import { bytesText, CommandFailed, EXIT, print, printJson, printTable, Progress, QUIET } from '../output.ts'
import { KEY_FILE, Remote, SERVER_DEFAULT } from '../remote.ts'

interface Options {
  server: string
  json?: boolean
}

export function addArchiveCommands(program: Command): void {
  const options = (command: Command): Command =>
    command
      .option('--server <url>', 'any broker', SERVER_DEFAULT)
      .option(...KEY_FILE)
      .option('--json', 'print JSON')
  const archive = program.command('archive').description('old segments in other storage: how it is, and what is there')
  options(archive.command('status').description('whether every broker can use it, and what waits for it')).action(
    status,
  )
  options(archive.command('verify').description('read back what is archived, and check every byte'))
    .argument('[topic]', 'only this one')
    .option(...QUIET)
    .action(verify)
  options(program.command('restore').description('take over, in an empty cluster, what a lost one has archived'))
    .option('--take-over', 'also where a cluster has written there in the last minutes: it will not write any more')
    .option('--accept-data-loss', 'also where damaged or missing objects keep others from being read')
    .option(...QUIET)
    .addHelpText(
      'after',
      `
Every broker is lost, and the archive is there:
  naru serve --archive s3://bucket/prefix &       a new cluster, with the storage of the old one
  naru restore                                    the same topics, ids and offsets; groups go on where they were
What was not archived yet is gone: the newest records of each partition, up to one segment and what waited for the storage.`,
    )
    .action(restore)
}

async function status(options: Options): Promise<void> {
  const view = await new Remote(options).call<ArchiveView>('GET', '/v1/archive')
  if (options.json === true) return printJson(view)
  await printTable(
    ['BROKER', 'STATE', 'WAITS', 'SINCE', 'ARCHIVE', 'DETAIL'],
    view.brokers.map(({ broker, state, pending, address, detail }) => {
      const { bytes, oldestSeconds } = pending
      return [broker, state, bytesText(bytes), `${oldestSeconds} s`, address, detail ?? '']
    }),
  )
}

async function verify(only: string | undefined, options: Options): Promise<void> {
  const remote = new Remote(options)
  const progress = new Progress()
  const sum = { objects: 0, bytes: 0, damaged: [] as string[] }
  for await (const topic of only === undefined ? archivedTopics(remote) : [only]) {
    const { partitions } = await remote.call<TopicView>('GET', `/v1/topics/${encodeURIComponent(topic)}`)
    for (const { partition } of partitions) {
      for (let from: number | null = 0; from !== null;) {
        const verified: VerifiedView = await remote.call('POST', '/v1/archive/verify', { topic, partition, from })
        sum.objects += verified.objects
        sum.bytes += verified.bytes
        sum.damaged.push(...verified.damaged)
        from = verified.nextOffset
        progress.show(() => `${topic}/${partition}: ${sum.objects} objects, ${bytesText(sum.bytes)}`)
      }
    }
  }
  progress.end()
  if (options.json === true) await printJson(sum)
  else await print(`${sum.objects} objects, ${bytesText(sum.bytes)}: ${sum.damaged.length} damaged\n`)
  if (sum.damaged.length > 0)
    throw new CommandFailed(`missing, or not as written:\n  ${sum.damaged.join('\n  ')}`, EXIT.unhealthy)
}

async function* archivedTopics(remote: Remote): AsyncIterable<string> {
  for (let after = ''; ;) {
    const page: TopicListView = await remote.call('GET', `/v1/topics?limit=1000&after=${encodeURIComponent(after)}`)
    for (const { topic } of page.topics) yield topic
    if (page.topics.length === 0) return
    after = page.topics.at(-1)!.topic
  }
}

async function restore(options: Options & { takeOver?: boolean; acceptDataLoss?: boolean }): Promise<void> {
  const remote = new Remote(options)
  const progress = new Progress()
  const { takeOver = false, acceptDataLoss = false } = options
  const ask = (): Promise<RestoredView> => remote.call('POST', '/v1/archive/restore', { takeOver, acceptDataLoss })
  let restored = await ask()
  while (restored.state === 'running') {
    const { objects, topics, groups } = restored
    progress.show(() => `${objects} objects read, ${topics} topics and ${groups} groups made`)
    restored = await ask()
  }
  progress.end()
  if (options.json === true) return printJson(restored)
  const { topics, emptyTopics, bytes, groups, unknownObjects, seenAt, lastRecordAt } = restored
  const missing =
    seenAt === null || lastRecordAt === null
      ? ''
      : `The latest archived record is of ${lastRecordAt}; the lost cluster was there until ${seenAt} at least.\n`
  const others = [
    ...(emptyTopics > 0 ? [`${emptyTopics} topics were not archived: they are there, and empty.`] : []),
    ...(unknownObjects > 0
      ? [
          `${unknownObjects} objects are left alone: of topics that the archive does not describe, or cut off by damage.`,
        ]
      : []),
  ]
  await print(
    `${topics} topics with ${bytesText(bytes)} of records are back, and ${groups} groups.\n${missing}` +
      others.map((line) => `${line}\n`).join('') +
      'What came after the last archived segment of each partition is gone.\n',
  )
}
