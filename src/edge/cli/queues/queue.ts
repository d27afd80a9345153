// naru queue …: makes, lists, describes and deletes the queues of a topic, takes records by hand, and sends dead ones round again.

import { type Command, Option } from 'commander'
import type { QueueView } from '../../wire/index.ts'
import { confirm, YES } from '../confirm.ts'
import { print, printJson, printRecords, printTable, warn } from '../output.ts'
import { KEY_FILE, Remote, SERVER_DEFAULT } from '../remote.ts'
import { wholeNumber } from '../whole-number.ts'
import { parseExactly } from '../exact-json.ts'

interface QueueCommandOptions {
  server: string
  json?: boolean
}

interface CreateOptions extends QueueCommandOptions {
  from?: string
  tags?: string
  leaseMs?: number
  attemptsMax?: number
  backoffMs?: number[]
  order?: 'none' | 'key'
  deleteDone?: boolean
  /** False: nobody gets a copy of dead records. */
  deadLetter?: string | false
  deadLetterExpired?: boolean
}

interface RedriveOptions extends QueueCommandOptions {
  from?: string
  until?: string
  limit?: number
}

interface ReceiveOptions extends QueueCommandOptions {
  limit: number
  wait: string
  lease?: string
}

interface LookOptions extends QueueCommandOptions {
  state: string
  limit: number
}

export const queuePath = (topic: string, queue: string): string =>
  `/v1/topics/${encodeURIComponent(topic)}/queues/${encodeURIComponent(queue)}`

export function addQueueCommand(program: Command): void {
  const group = program.command('queue').description('create, list, describe, receive from, redrive and delete queues')
  const sub = (usage: string, description: string): Command =>
    group
      .command(usage)
      .description(description)
      .option('--server <url>', 'the broker', SERVER_DEFAULT)
      .option(...KEY_FILE)
      .option('--json', 'print JSON')

  sub('create <topic> <queue>', 'make a queue, or change what is given of one')
    .option('--from <place>', 'where a new queue begins: earliest, latest, -N or @time')
    .option('--tags <a,b>', 'only records with one of these tags')
    .option('--lease-ms <number>', 'how long a receiver has for a record', wholeNumber)
    .option('--attempts-max <number>', 'deliveries that may fail before a record is dead; 0: any number', wholeNumber)
    .option(
      '--backoff-ms <a,b>',
      'how long a record waits after its first failed delivery, its second, …',
      wholeNumbers,
    )
    .addOption(
      new Option('--order <order>', 'key: one record of a key at a time, in their order').choices(['none', 'key']),
    )
    .option('--delete-done', 'the topic is trimmed below what all its queues have done and all groups have read')
    .option('--dead-letter <topic>', 'the topic that gets a copy of each dead record, in place of <topic>.<queue>.dead')
    .option('--no-dead-letter', 'dead records are not copied')
    .option('--dead-letter-expired', 'a record whose ttl is over before it is done is dead, not passed over')
    .addHelpText('after', '\nExample:\n  naru queue create mail send --attempts-max 3 --backoff-ms 1000,60000')
    .action(create)

  sub('list <topic>', 'the queues of a topic').action(async (topic: string, options: QueueCommandOptions) => {
    const path = `/v1/topics/${encodeURIComponent(topic)}/queues`
    const { queues } = await new Remote(options).call<{ queues: QueueView[] }>('GET', path)
    return options.json === true ? printJson(queues) : printQueues(queues)
  })

  sub('describe <topic> <queue>', 'its settings, and how many records are where').action(
    async (topic: string, queue: string, options: QueueCommandOptions) =>
      show(options, await new Remote(options).call<QueueView>('GET', queuePath(topic, queue))),
  )

  sub('receive <topic> <queue>', 'take records, and print them with their receipts; naru work does them')
    .option('--limit <number>', 'how many at most', wholeNumber, 1)
    .option('--wait <duration>', 'how long to wait for the first', '0s')
    .option('--lease <duration>', 'how long to have them')
    .action(async (topic: string, queue: string, { limit, wait, lease, ...options }: ReceiveOptions) => {
      const query = new URLSearchParams({ limit: String(limit), wait, ...(lease === undefined ? null : { lease }) })
      const init = { method: 'POST', headers: { accept: 'application/x-ndjson' } }
      const response = await new Remote(options).send(`${queuePath(topic, queue)}/receive?${query}`, init)
      const full = response.headers.get('naru-full')
      if (full !== null) warn(`nothing new comes of partition ${full}: too many of its records are not done`)
      return printRecords(await response.bytes())
    })

  sub('records <topic> <queue>', 'look at records that were handed out and are not done, without taking any')
    .addOption(new Option('--state <state>', 'which').choices(['dead', 'waiting', 'leased', 'ready']).default('dead'))
    .option('--limit <number>', 'how many at most', wholeNumber, 100)
    .action(async (topic: string, queue: string, { state, limit, ...options }: LookOptions) => {
      const path = `${queuePath(topic, queue)}/records?state=${state}&limit=${limit}`
      const response = await new Remote(options).send(path, { method: 'GET' })
      const { records } = parseExactly(await response.text()) as { records: object[] }
      return printRecords(records.map((record) => `${JSON.stringify(record)}\n`).join(''))
    })

  sub('redrive <topic> <queue>', 'hand out dead records again, as if they had never been tried')
    .option('--from <place>', 'only those that were appended from there on: -N or @time')
    .option('--until <place>', 'only those that were appended before')
    .option('--limit <number>', 'so many at most', wholeNumber)
    .action(async (topic: string, queue: string, options: RedriveOptions) => {
      const { from, until, limit } = options
      const path = `${queuePath(topic, queue)}/redrive`
      const done = await new Remote(options).call<{ count: number }>('POST', path, { from, until, limit })
      return options.json === true ? printJson(done) : print(`${done.count} records are ready again\n`)
    })

  sub('delete <topic> <queue>', 'delete a queue and what it knows; the records of the topic stay')
    .option(...YES)
    .action(async (topic: string, queue: string, options: QueueCommandOptions & { yes?: boolean }) => {
      await confirm(options, queue, () => `Delete queue ${queue} of ${topic}?`)
      const deleted = await new Remote(options).call('DELETE', queuePath(topic, queue))
      return options.json === true ? printJson(deleted) : print(`deleted ${queue}\n`)
    })
}

async function create(topic: string, queue: string, options: CreateOptions): Promise<void> {
  const { from, tags, leaseMs, attemptsMax, backoffMs, order, deleteDone, deadLetterExpired } = options
  const deadLetter = options.deadLetter === false ? null : options.deadLetter
  const settings = { leaseMs, attemptsMax, backoffMs, order, deleteDone, deadLetter, deadLetterExpired }
  const body = { from, tags: tags?.split(','), ...settings }
  await show(options, await new Remote(options).call<QueueView>('PUT', queuePath(topic, queue), body))
}

async function show(options: QueueCommandOptions, view: QueueView): Promise<void> {
  if (options.json === true) return printJson(view)
  const { topic, queue, tags, leaseMs, attemptsMax, backoffMs, order } = view
  const attempts = attemptsMax === 0 ? 'any number of attempts' : `${attemptsMax} attempts`
  const only = tags.length === 0 ? '' : `, tags ${tags.join(',')}`
  const ordered = order === 'key' ? ', in the order of keys' : ''
  const about = `lease ${leaseMs} ms, ${attempts}, back-off ${backoffMs.join(',')} ms${only}${ordered}`
  await print(`${topic}/${queue}  (${about})\n\n`)
  await printTable(
    ['PARTITION', 'NEXT', 'BACKLOG', 'READY', 'LEASED', 'WAITING', 'DEAD'],
    view.partitions.map((at) => [at.partition, at.nextOffset, at.backlog, at.ready, at.leased, at.waiting, at.dead]),
  )
}

function printQueues(queues: readonly QueueView[]): Promise<void> {
  return printTable(
    ['QUEUE', 'BACKLOG', 'READY', 'LEASED', 'WAITING', 'DEAD'],
    queues.map(({ queue, backlog, ready, leased, waiting, dead }) => [queue, backlog, ready, leased, waiting, dead]),
  )
}

function wholeNumbers(text: string): number[] {
  return text.split(',').map(wholeNumber)
}
