// `naru transaction`: lists open transactions with their age, and aborts a hung transaction that blocks consumers.

import { type Command } from 'commander'
import type { TransactionOutcomeView, TransactionListView, TransactionView } from '../../wire/index.ts'
import { print, printJson, printTable } from '../output.ts'
import { ApiClient, type ApiClientOptions } from '../api-client.ts'
import { createRemoteSubcommandFactory } from '../remote-command.ts'

interface TransactionOptions extends ApiClientOptions {
  json?: boolean
}

interface ListOptions extends TransactionOptions {
  state?: string
  olderThan?: string
  limit: string
}

const path = (transaction: string): string => `/v1/transactions/${encodeURIComponent(transaction)}`

export function addTransactionCommand(program: Command): void {
  const group = program.command('transaction').description('list, describe and abort transactions')
  const sub = createRemoteSubcommandFactory(group)

  sub('list', 'list incomplete transactions, oldest first')
    .option('--state <state>', 'list transactions in this state: open, committing, aborting, committed or aborted')
    .option('--older-than <duration>', 'list only transactions older than this, such as 30s')
    .option('--limit <number>', 'maximum number of transactions to list', '100')
    .addHelpText('after', '\nExample:\n  naru transaction list --older-than 30s')
    .action(list)

  sub(
    'describe <transaction>',
    'show the state of a transaction and the partitions and consumer groups that it includes',
  ).action(async (name: string, options: TransactionOptions) =>
    printTransaction(
      options,
      await new ApiClient(options).call<TransactionView | TransactionOutcomeView>('GET', path(name)),
    ),
  )

  sub(
    'abort <transaction>',
    'abort a transaction, so that its records are never committed (naru transaction list shows the IDs)',
  )
    .addHelpText('after', '\nExample:\n  naru transaction abort 3-1007-12')
    .action(async (name: string, options: TransactionOptions) => {
      const ended = await new ApiClient(options).call<TransactionOutcomeView>('POST', `${path(name)}/abort`)
      const more = ended.visible ? '' : '; the abort marker has not reached all partitions yet'
      return options.json === true ? printJson(ended) : print(`aborted ${name}${more}\n`)
    })
}

async function list({ state, olderThan, limit, ...options }: ListOptions): Promise<void> {
  const query = new URLSearchParams({
    limit,
    ...(state === undefined ? null : { state }),
    ...(olderThan === undefined ? null : { olderThan }),
  })
  const view = await new ApiClient(options).call<TransactionListView>('GET', `/v1/transactions?${query}`)
  if (options.json === true) return printJson(view.transactions)
  await printTable(
    ['TRANSACTION', 'NAME', 'STATE', 'AGE', 'PARTITIONS', 'GROUPS'],
    view.transactions.map((one) => [
      one.transaction,
      one.name,
      one.state,
      formatSeconds(one.ageMs),
      one.partitions.reduce((sum, { partitions }) => sum + partitions.length, 0),
      one.groups.length,
    ]),
  )
  if (view.isCut) process.stderr.write('naru: the list is truncated. Increase --limit to see more.\n')
}

async function printTransaction(
  options: TransactionOptions,
  view: TransactionView | TransactionOutcomeView,
): Promise<void> {
  if (options.json === true) return printJson(view)
  if (!('producerId' in view)) return print(`${view.transaction}  ${view.state}\n`)
  const { transaction, name, state, endedBy, ageMs, timeoutMs, partitions, groups } = view
  const how = endedBy === null ? `times out after ${formatSeconds(timeoutMs)}` : `ended by ${endedBy}`
  await print(`${transaction}  ${state}  (name ${name ?? '-'}, began ${formatSeconds(ageMs)} ago, ${how})\n\n`)
  await printTable(
    ['TOPIC', 'PARTITIONS', 'WITHOUT LEADER'],
    partitions.map((at) => [at.topic, at.partitions.join(','), at.withoutLeader?.join(',') ?? '-']),
  )
  if (groups.length === 0) return
  await print('\n')
  await printTable(
    ['GROUP WITH PENDING OFFSETS'],
    groups.map((group) => [group]),
  )
}

function formatSeconds(ms: number): string {
  return `${(ms / 1000).toFixed(ms < 10_000 ? 1 : 0)} s`
}
