// `naru queue`: creates, lists, describes, pauses, purges and deletes queues, receives records manually, and redrives or
// discards dead records.

import { type Command, InvalidArgumentError, Option } from 'commander'
import type { HeldRecords, QueueList, QueuePage, Settled } from '../../../../openapi/client/types.gen.ts'
import { QUEUE_SETTINGS } from '../../../core/queues/index.ts'
import type { QueueView } from '../../api/queues/index.ts'
import { confirmByTypingName, SKIP_CONFIRMATION_OPTION } from '../confirm.ts'
import { print, printJson, printRecords, printTable, warn, formatRecordCount } from '../output.ts'
import { ApiClient } from '../api-client.ts'
import { createRemoteSubcommandFactory } from '../remote-command.ts'
import { parseNonNegativeIntegerOption } from '../non-negative-integer.ts'
import { formatCount } from '../estimated-count.ts'
import { parseJsonLossless } from '../exact-json.ts'
import { addPushCommands, formatPushSummary } from './push.ts'
import { addSettingOptions, formatNewerSettings, settingsFromOptions } from './setting-options.ts'

interface QueueCommandOptions {
  server: string
  json?: boolean
}

interface RecordLocation {
  partition: number
  offset: number
}

interface RedriveOptions extends QueueCommandOptions {
  from?: string
  until?: string
  record?: RecordLocation[]
  limit?: number
}

interface ReceiveOptions extends QueueCommandOptions {
  limit: number
  wait: string
  lease?: string
  perKey?: number
}

interface PeekOptions extends QueueCommandOptions {
  state: string
  limit: number
}

export const queuePath = (topic: string, queue: string): string =>
  `/v1/topics/${encodeURIComponent(topic)}/queues/${encodeURIComponent(queue)}`

export function addQueueCommand(program: Command): void {
  const group = program
    .command('queue')
    .description('create, list, describe, pause, receive from, redrive and delete queues')
  const sub = createRemoteSubcommandFactory(group)

  const createCommand = sub(
    'create <topic> <queue>',
    'create a queue, or update the given settings of an existing queue',
  ).option(
    '--from <position>',
    'where a new queue starts: earliest, latest, -N (the last N records) or @time (@-1h is an hour ago)',
  )
  addSettingOptions(createCommand, QUEUE_SETTINGS)
    .addHelpText('after', '\nExample:\n  naru queue create mail send --attempts-max 3 --backoff-ms 1000,60000')
    .action(create)

  sub('list [topic]', 'list the queues of a topic, or of all topics').action(list)

  sub('pause <topic> <queue>', 'stop delivering records; leased records can still be acknowledged').action(
    (topic: string, queue: string, options: QueueCommandOptions) => setPaused(topic, queue, 'pause', options),
  )

  sub('resume <topic> <queue>', 'resume delivery from a paused queue').action(
    (topic: string, queue: string, options: QueueCommandOptions) => setPaused(topic, queue, 'resume', options),
  )

  sub('describe <topic> <queue>', 'show the settings of a queue and its record counts by state').action(
    async (topic: string, queue: string, options: QueueCommandOptions) =>
      printQueue(options, await new ApiClient(options).call<QueueView>('GET', queuePath(topic, queue))),
  )

  sub(
    'receive <topic> <queue>',
    'lease and print records without acknowledging them; use the receipt of a record to acknowledge it later (see also naru work)',
  )
    .option('--limit <number>', 'maximum number of records', parseNonNegativeIntegerOption, 1)
    .option('--wait <duration>', 'how long to wait if no record is available', '0s')
    .option('--lease <duration>', 'lease duration (default: the lease duration of the queue)')
    .option(
      '--per-key <number>',
      'maximum number of records of one key from a queue that is ordered by key (default: 1)',
      parseNonNegativeIntegerOption,
    )
    .action(async (topic: string, queue: string, { limit, wait, lease, perKey, ...options }: ReceiveOptions) => {
      const query = new URLSearchParams({ limit: String(limit), wait, ...(lease === undefined ? null : { lease }) })
      if (perKey !== undefined) query.set('perKey', String(perKey))
      const init = { method: 'POST', headers: { accept: 'application/x-ndjson' } }
      const response = await new ApiClient(options).send(`${queuePath(topic, queue)}/receive?${query}`, init)
      const full = response.headers.get('naru-full')
      if (full !== null)
        warn(`partition ${full} delivers no new records because it has too many unacknowledged records`)
      return printRecords(await response.bytes())
    })

  sub('visibility <topic> <queue> <receipts...>', 'set when received records become visible to other workers again')
    .requiredOption(
      '--lease-ms <number>',
      'how long the records stay hidden; 0 ends their leases',
      parseNonNegativeIntegerOption,
    )
    .action(
      async (topic: string, queue: string, receipts: string[], options: QueueCommandOptions & { leaseMs: number }) => {
        const path = `${queuePath(topic, queue)}/visibility`
        const done = await new ApiClient(options).call<Settled>('POST', path, { receipts, leaseMs: options.leaseMs })
        return options.json === true
          ? printJson(done)
          : print(`set the visibility of ${formatRecordCount(done.count)}\n`)
      },
    )

  sub('records <topic> <queue>', 'list delivered but unacknowledged records, without leasing them')
    .addOption(
      new Option('--state <state>', 'state of the records to list')
        .choices(['dead', 'waiting', 'leased', 'ready'])
        .default('dead'),
    )
    .option('--limit <number>', 'maximum number of records', parseNonNegativeIntegerOption, 100)
    .action(async (topic: string, queue: string, { state, limit, ...options }: PeekOptions) => {
      const path = `${queuePath(topic, queue)}/records?state=${state}&limit=${limit}`
      const response = await new ApiClient(options).send(path, { method: 'GET' })
      const { records } = parseJsonLossless(await response.text()) as HeldRecords
      return printRecords(records.map((record) => `${JSON.stringify(record)}\n`).join(''))
    })

  sub('redrive <topic> <queue>', 'return dead-lettered records to the queue and reset their attempt counts')
    .option(
      '--from <position>',
      'requeue only dead records at or after this position: -N (the last N records) or @time (@-1h is an hour ago)',
    )
    .option('--until <position>', 'requeue only records appended before this position, such as @-1h (an hour ago)')
    .option(
      '--limit <number>',
      'maximum number of dead-lettered records to return to the queue',
      parseNonNegativeIntegerOption,
    )
    .option('--record <partition:offset>', 'requeue only this dead record; can be repeated', addRecordLocation)
    .action(async (topic: string, queue: string, options: RedriveOptions) => {
      const { from, until, limit, record: records } = options
      const path = `${queuePath(topic, queue)}/redrive`
      const done = await new ApiClient(options).call<Settled>('POST', path, { from, until, limit, records })
      return options.json === true ? printJson(done) : print(`returned ${formatRecordCount(done.count)} to the queue\n`)
    })

  sub('discard <topic> <queue>', 'remove dead records from the queue, so that they can no longer be redriven')
    .requiredOption('--record <partition:offset>', 'the dead record to discard; can be repeated', addRecordLocation)
    .action(async (topic: string, queue: string, options: QueueCommandOptions & { record: RecordLocation[] }) => {
      const path = `${queuePath(topic, queue)}/discard`
      const done = await new ApiClient(options).call<Settled>('POST', path, { records: options.record })
      return options.json === true ? printJson(done) : print(`discarded ${formatRecordCount(done.count)}\n`)
    })

  addPushCommands(sub, queuePath)

  sub('purge <topic> <queue>', 'drop all records of a queue, including leased and dead ones; they remain in the topic')
    .option(...SKIP_CONFIRMATION_OPTION)
    .action(async (topic: string, queue: string, options: QueueCommandOptions & { yes?: boolean }) => {
      await confirmByTypingName(options, queue, () => `Drop all records of queue ${queue} of topic ${topic}?`)
      const view = await new ApiClient(options).call<QueueView>('POST', `${queuePath(topic, queue)}/purge`)
      return options.json === true ? printJson(view) : print(`purged ${queue}\n`)
    })

  sub('delete <topic> <queue>', 'delete a queue and its delivery state; the records remain in the topic')
    .option(...SKIP_CONFIRMATION_OPTION)
    .action(async (topic: string, queue: string, options: QueueCommandOptions & { yes?: boolean }) => {
      await confirmByTypingName(options, queue, () => `Delete queue ${queue} of topic ${topic}?`)
      const deleted = await new ApiClient(options).call('DELETE', queuePath(topic, queue))
      return options.json === true ? printJson(deleted) : print(`deleted ${queue}\n`)
    })
}

async function create(topic: string, queue: string, options: QueueCommandOptions & { from?: string }): Promise<void> {
  const body = { from: options.from, ...settingsFromOptions(QUEUE_SETTINGS, options) }
  const view = await new ApiClient(options).call<QueueView>('PUT', queuePath(topic, queue), body)
  for (const warning of view.warnings ?? []) warn(warning)
  await printQueue(options, view)
}

async function list(topic: string | undefined, options: QueueCommandOptions): Promise<void> {
  const api = new ApiClient(options)
  if (topic !== undefined) {
    const { queues } = await api.call<QueueList>('GET', `/v1/topics/${encodeURIComponent(topic)}/queues`)
    return options.json === true ? printJson(queues) : printQueues(queues, false)
  }
  const queues: QueuePage['queues'] = []
  for (let after: string | null = ''; after !== null;) {
    const page: QueuePage = await api.call<QueuePage>('GET', `/v1/queues?${new URLSearchParams({ after })}`)
    queues.push(...page.queues)
    after = page.after
  }
  return options.json === true ? printJson(queues) : printQueues(queues, true)
}

async function setPaused(
  topic: string,
  queue: string,
  action: 'pause' | 'resume',
  options: QueueCommandOptions,
): Promise<void> {
  const view = await new ApiClient(options).call<QueueView>('POST', `${queuePath(topic, queue)}/${action}`)
  return options.json === true ? printJson(view) : print(`${action}d ${queue}\n`)
}

async function printQueue(options: QueueCommandOptions, view: QueueView): Promise<void> {
  if (options.json === true) return printJson(view)
  const { topic, queue, tags, leaseMs, attemptsMax, backoffMs, order } = view
  const attempts = attemptsMax === 0 ? 'unlimited attempts' : `${attemptsMax} attempts`
  const only = tags.length === 0 ? '' : `, tags ${tags.join(',')}`
  const ordered = order === 'key' ? ', ordered by key' : ''
  const about = `lease ${leaseMs} ms, ${attempts}, backoff ${backoffMs.join(',')} ms${only}${ordered}${formatControls(view)}`
  await print(`${topic}/${queue}  (${about})\n${formatPushSummary(view)}\n`)
  await printTable(
    ['PARTITION', 'NEXT', 'BACKLOG', 'READY', 'LEASED', 'WAITING', 'DEAD'],
    view.partitions.map((at) => [
      at.partition,
      at.nextOffset,
      formatCount(at.backlog, at.isEstimate),
      at.ready,
      at.leased,
      at.waiting,
      at.dead,
    ]),
  )
}

function formatControls({ ratePerS, inFlightMax, paused, ...rest }: QueueView): string {
  const rate = typeof ratePerS === 'number' ? `, at most ${ratePerS} per second` : ''
  const inFlight = typeof inFlightMax === 'number' ? `, at most ${inFlightMax} in flight` : ''
  return `${rate}${inFlight}${paused ? ', paused' : ''}${formatNewerSettings(QUEUE_SETTINGS, rest)}`
}

function printQueues(queues: QueueList['queues'], hasTopic: boolean): Promise<void> {
  return printTable(
    [...(hasTopic ? ['TOPIC'] : []), 'QUEUE', 'BACKLOG', 'READY', 'LEASED', 'WAITING', 'DEAD', 'STATE'],
    queues.map(({ topic, queue, backlog, isEstimate, ready, leased, waiting, dead, paused }) => {
      const counts = [formatCount(backlog, isEstimate), ready, leased, waiting, dead]
      return [...(hasTopic ? [topic] : []), queue, ...counts, paused ? 'paused' : 'active']
    }),
  )
}

function addRecordLocation(text: string, earlier: readonly RecordLocation[] = []): RecordLocation[] {
  const parts = /^(\d{1,5}):(\d{1,15})$/.exec(text)
  if (parts === null) throw new InvalidArgumentError('Expected a partition and an offset, such as 0:17.')
  return [...earlier, { partition: Number(parts[1]), offset: Number(parts[2]) }]
}
