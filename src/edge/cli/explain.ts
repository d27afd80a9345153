// `naru explain`: shows what has become of a record in each queue and consumer group of its topic.

import type { Command } from 'commander'
import type {
  Change,
  ChangePage,
  GroupList,
  GroupOffsets,
  JobSearch,
  Queue,
  QueueList,
  Record as StoredRecord,
} from '../../../openapi/client/types.gen.ts'
import { deadHandlerQueueOf, escapeControlChars, movesPastRecord } from '../../core/foundation/base/index.ts'
import { ApiClient, BrokerResponseError } from './api-client.ts'
import { parseJsonLossless } from './exact-json.ts'
import { parseNonNegativeIntegerOption } from './non-negative-integer.ts'
import { CommandError, print, printJson, UsageError, warn } from './output.ts'
import { formatJob } from './queues/job-report.ts'
import { parseRecordLocation, type RecordLocation } from './queues/record-location.ts'
import { searchTopic } from './records/search.ts'
import { createRemoteSubcommandFactory } from './remote-command.ts'

interface ExplainOptions {
  server: string
  json?: boolean
  id?: string
  key?: string
  contains?: string
  record?: RecordLocation
  from: string
  limit: number
}

interface Topic {
  readonly api: ApiClient
  readonly name: string
  readonly path: string
  readonly queues: QueueList['queues']
}

/** The record and the searches are JSON text, which keeps large numbers as they were written. */
interface RecordLife {
  readonly record: string
  readonly queues: readonly {
    readonly queue: string
    readonly note: string | undefined
    readonly search: string
  }[]
  readonly groups: readonly {
    readonly group: string
    readonly nextOffset: number | null
    readonly hasPassed: boolean
    /** The time of a reset that has moved the group past the record. */
    readonly resetAt: string | undefined
  }[]
}

type Group = GroupOffsets & { readonly changes: readonly Change[] }

const PREVIEW = '4KiB'

export function addExplainCommand(program: Command): void {
  createRemoteSubcommandFactory(program)(
    'explain <topic>',
    'show what happened to a record in each queue and consumer group',
  )
    .option('--id <id>', 'select the newest job with this id')
    .option('--key <key>', 'select the records with this key')
    .option('--contains <text>', 'select the records whose value contains this text')
    .option('--record <partition:offset>', 'select the record at this position', parseRecordLocation)
    .option('--from <position>', 'where a search by key or value starts, such as @-1h (an hour ago)', 'earliest')
    .option('--limit <number>', 'maximum number of records', parseNonNegativeIntegerOption, 10)
    .addHelpText('after', '\nExample:\n  naru explain orders --key order-1234')
    .action(explain)
}

async function explain(name: string, options: ExplainOptions): Promise<void> {
  if ([options.id, options.record, options.key ?? options.contains].filter((one) => one !== undefined).length !== 1)
    throw new UsageError('select the record with one of --id, --record, --key and --contains')
  const api = new ApiClient(options)
  const path = `/v1/topics/${encodeURIComponent(name)}`
  const topic = { api, name, path, queues: (await api.call<QueueList>('GET', `${path}/queues`)).queues }
  const records = await findRecords(topic, options)
  if (records.length === 0)
    throw new CommandError(
      `no such record was found. ${describeDeletion(topic)}It may be delayed or behind an open transaction. ` +
        'Without the alter permission, a search omits expired records. ' +
        'Retention, keep=unfinished, deleteDone or a trim may also have deleted it. ' +
        `See naru topic describe ${name} and naru cluster changes --topic ${name}`,
    )
  const groups = await readGroups(topic)
  const lives = await Array.fromAsync(records, (record) => readLife(topic, groups, record))
  if (options.json !== true) return print(lives.map(formatLife).join('\n'))
  return printJson(
    lives.map((life) => ({
      record: parseJsonLossless(life.record),
      queues: life.queues.map(({ queue, search }) => ({ queue, ...(parseJsonLossless(search) as object) })),
      groups: life.groups,
    })),
  )
}

/** Names the likeliest cause of a missing record, which applies to every SQS queue. */
function describeDeletion({ queues }: Topic): string {
  const deleting = queues.find(({ deleteDone }) => deleteDone)
  if (deleting === undefined) return ''
  const { queue, deadLetter } = deleting
  const elsewhere = typeof deadLetter === 'string' ? `Also search its dead-letter topic, ${deadLetter}. ` : ''
  return `Queue ${queue} has deleteDone, so a record is deleted soon after its job is completed, purged or moved. ${elsewhere}`
}

async function findRecords(
  topic: Topic,
  { id, key, contains, record, from, limit }: ExplainOptions,
): Promise<string[]> {
  const job = id === undefined ? undefined : await locateJob(topic, id)
  const location = job ?? record
  if (location !== undefined) {
    const path = `${topic.path}/partitions/${location.partition}/records?from=${location.offset}&limit=1&preview=${PREVIEW}`
    const page = await topic.api.call<string>('GET', path, undefined, String).catch((error: unknown) => {
      if (error instanceof BrokerResponseError && error.code === 'below-log-start') return '{"records":[]}'
      throw error
    })
    const { records } = parseJsonLossless(page) as {
      records: object[]
    }
    const found = records
      .map((one) => JSON.stringify(one))
      .filter((text) => (JSON.parse(text) as StoredRecord).offset === location.offset)
    if (found.length > 0) return found
    return job === undefined ? findExpired(topic, location) : [job.text]
  }
  const terms = Object.entries({ key, contains }).flatMap(([kind, text]) =>
    text === undefined ? [] : `${kind}=${text}`,
  )
  const found: string[] = []
  await searchTopic(
    topic.name,
    topic.api,
    { terms, from, limit: limit + 1, query: { preview: PREVIEW, expired: 'true' } },
    (lines) => void found.push(...lines),
  )
  if (found.length > limit) warn(`stopped after ${limit} records. Increase --limit, or start later with --from.`)
  return found.slice(0, limit)
}

/** A fetch hides a record whose TTL has ended, but a queue still finds it. */
async function findExpired(topic: Topic, { partition, offset }: RecordLocation): Promise<string[]> {
  if (topic.queues.length === 0) return []
  const { job, hint } = parseJsonLossless(
    await searchJob(topic, topic.queues[0].queue, { record: `${partition}:${offset}` }),
  ) as JobSearch
  if (job === null && hint !== undefined) throw new CommandError(`no such record was found. ${hint}`)
  return job === null ? [] : [JSON.stringify(job)]
}

async function locateJob(topic: Topic, id: string): Promise<RecordLocation & { readonly text: string }> {
  let why = 'The topic has no queue.'
  let known: string | undefined
  for (const { queue } of topic.queues) {
    const search = await searchJob(topic, queue, { id })
    const { job, delayed, result, hint, summary } = JSON.parse(search) as JobSearch
    if (job !== null && hint !== undefined) warn(hint)
    if (job !== null) return { ...job, text: JSON.stringify((parseJsonLossless(search) as JobSearch).job) }
    if (delayed !== undefined)
      throw new CommandError(
        `the job has no record yet, because it is delayed until ${new Date(delayed.deliverAt).toISOString()}` +
          (delayed.isCancelled ? `. Queue ${queue} has cancelled it` : ''),
      )
    if (result !== null) warn(`queue ${queue} has a result for this id, with the status ${result.status}`)
    if (summary) known ??= `the job is ${summary.state} in queue ${queue}, but its record was not found`
    why = hint ?? 'Only a part of the topic was searched. Try --key or --contains.'
  }
  throw new CommandError(known ?? `no job with this id was found. ${why}`)
}

function searchJob({ api, path }: Topic, queue: string, selection: Record<string, string>): Promise<string> {
  const query = new URLSearchParams({ ...selection, preview: PREVIEW })
  return api.call<string>('GET', `${path}/queues/${encodeURIComponent(queue)}/job?${query}`, undefined, String)
}

async function readGroups({ api, name: topic }: Topic): Promise<Group[]> {
  const groups: Group[] = []
  for (let after: string | null = ''; after !== null;) {
    const page: GroupList = await api.call<GroupList>('GET', `/v1/groups?${new URLSearchParams({ topic, after })}`)
    for (const { group } of page.groups)
      groups.push({
        ...(await api.call<GroupOffsets>('GET', `/v1/groups/${encodeURIComponent(group)}/offsets`)),
        changes: await readChanges(api, group),
      })
    after = page.after
  }
  return groups
}

/** Returns no changes if the key may not see them, or the cluster does not list them. */
async function readChanges(api: ApiClient, group: string): Promise<Change[]> {
  try {
    return (await api.call<ChangePage>('GET', `/v1/changes?${new URLSearchParams({ group })}`)).changes
  } catch (error) {
    if (error instanceof BrokerResponseError) return []
    throw error
  }
}

async function readLife(topic: Topic, groups: readonly Group[], record: string): Promise<RecordLife> {
  const { partition, offset } = JSON.parse(record) as StoredRecord
  return {
    record,
    queues: await Array.fromAsync(topic.queues, async (view) => {
      const search = await searchJob(topic, view.queue, { record: `${partition}:${offset}` })
      const found = JSON.parse(search) as JobSearch
      const notes = [findNote(view, found), await describeDeadHandler(topic, view, found)].filter(
        (one) => one !== undefined,
      )
      return { queue: view.queue, search, note: notes.length === 0 ? undefined : notes.join('\n') }
    }),
    groups: groups.map(({ group, offsets, changes }) => {
      const nextOffset =
        offsets.find((one) => one.topic === topic.name && one.partition === partition)?.nextOffset ?? null
      const hasPassed = (nextOffset ?? 0) > offset
      const reset = changes.find((change) => hasPassed && movesPastRecord(change, topic.name, partition, offset))
      return { group, nextOffset, hasPassed, resetAt: reset?.time }
    }),
  }
}

/** Answers the question that the state of a job raises next. */
function findNote(
  { topic, queue, tags, limitDetail, deadLetter }: Topic['queues'][number],
  { job }: JobSearch,
): string | undefined {
  if (job?.ending?.cause === 'purged')
    return `To see who purged it: naru cluster changes --topic ${topic} --queue ${queue}`
  if (job?.ending?.cause === 'skipped')
    return `To see whether it was deleted before: naru cluster changes --topic ${topic} --queue ${queue}`
  if (job?.ending?.cause === 'dead-lettered' && typeof deadLetter === 'string')
    return `The dead-letter topic: ${deadLetter}`
  if (job?.ending?.cause === 'filtered') return `The queue's tags: ${escapeControlChars(tags.join(', '))}`
  if (job?.state === 'retrying' && job.waitsFor !== undefined && job.attempts === 0)
    return 'This final job is postponed until every job of its batch has a result, or until its deadline.'
  return job?.state === 'waiting' ? limitDetail : undefined
}

/** Names the queue in which workers handle a job that has died. Returns nothing if there is none, or the key may not see it. */
async function describeDeadHandler(
  { api }: Topic,
  { topic, queue, deadLetter }: Topic['queues'][number],
  { job }: JobSearch,
): Promise<string | undefined> {
  const hasDied = job?.state === 'dead' || job?.ending?.cause === 'dead-lettered' || job?.ending?.cause === 'discarded'
  if (!hasDied || typeof deadLetter !== 'string') return undefined
  const name = deadHandlerQueueOf(topic, queue)
  try {
    const { jobs } = await api.call<Queue>(
      'GET',
      `/v1/topics/${encodeURIComponent(deadLetter)}/queues/${encodeURIComponent(name)}`,
    )
    const counts =
      jobs &&
      ` (waiting ${jobs.waiting ?? '?'}, in flight ${jobs.inFlight}, retrying ${jobs.retrying}, dead ${jobs.dead})`
    return `The handler for dead jobs: queue ${name} of topic ${deadLetter}${counts ?? ''}`
  } catch (error) {
    if (error instanceof BrokerResponseError) return undefined
    throw error
  }
}

function formatLife({ record, queues, groups }: RecordLife): string {
  const { partition, offset, appendedAt, ttlMs, key, tags, valuePreview } = JSON.parse(record) as StoredRecord
  const { value = valuePreview } = parseJsonLossless(record) as StoredRecord
  const indent = (text: string): string => text.replace(/^(?=.)/gm, '  ')
  const facts = Object.entries({
    stored: new Date(appendedAt).toISOString(),
    'TTL ends': ttlMs === undefined ? undefined : new Date(appendedAt + ttlMs).toISOString(),
    key,
    tags: tags?.join(', '),
    value: JSON.stringify(value) as string | undefined,
  })
  const lines = facts.map(([name, fact]) =>
    fact === undefined ? '' : `${name.padEnd(10)}${escapeControlChars(fact)}\n`,
  )
  const jobs = queues.map(({ queue, note, search }) => {
    const found = JSON.parse(search) as JobSearch
    const report = formatJob(found, parseJsonLossless(search) as JobSearch, ['record', 'added', 'value'])
    return `queue ${queue}\n${indent(note === undefined ? report : `${report}${note}\n`)}`
  })
  const progress = groups.map(
    ({ group, nextOffset, hasPassed, resetAt }) =>
      `group ${group}: ${hasPassed ? 'passed' : 'not passed'} (committed offset ${nextOffset ?? 'none'})\n` +
      (resetAt === undefined
        ? ''
        : `  Its offset was set past this record, so it may not have read it: naru cluster changes --group ${group}\n`),
  )
  return `record ${partition}:${offset}\n${indent([lines.join(''), ...jobs, ...progress].join('\n'))}`
}
