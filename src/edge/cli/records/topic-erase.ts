// `naru topic erase` and `naru topic erasures`: erases the records of keys, and shows the receipts.

import { isatty } from 'node:tty'
import { escapeControlChars, limits } from '../../../core/foundation/base/index.ts'
import type { ErasurePreviewView, ErasureView } from '../../wire/index.ts'
import { ApiClient, type ApiClientOptions } from '../api-client.ts'
import { confirmByTypingName, SKIP_CONFIRMATION_OPTION } from '../confirm.ts'
import { parseDurationOption } from '../duration.ts'
import {
  CommandError,
  EXIT_CODES,
  formatAge,
  formatBytes,
  print,
  printJson,
  printTable,
  UsageError,
  warn,
} from '../output.ts'
import type { createRemoteSubcommandFactory } from '../remote-command.ts'

interface ReceiptOptions extends ApiClientOptions {
  json?: boolean
  wait?: number
}

interface EraseOptions extends ReceiptOptions {
  key?: string[]
  keysFile?: string
  base64?: boolean
  untracedIn?: string[]
  dryRun?: boolean
  yes?: boolean
}

const POLL_INTERVAL_MS = 2_000
const WAIT_OPTION = [
  '--wait <duration>',
  'wait this long for the completion, such as 10m or 2d',
  parseDurationOption,
] as const
const WAIT_HELP = '\nWith --wait, exits with code 5 if the erasure is pending, or 3 if it is incomplete.'

const collect = (value: string, earlier: string[] = []): string[] => [...earlier, value]
const pathOf = (topic: string): string => `/v1/topics/${encodeURIComponent(topic)}/erasures`

export function addErasureCommands(sub: ReturnType<typeof createRemoteSubcommandFactory>): void {
  sub('erase <topic>', 'permanently remove the records of some keys, with their jobs, results and copies')
    .option('--key <key>', 'a record key to erase (repeatable)', collect)
    .option('--keys-file <file>', 'read the keys from a file, one per line, which keeps them out of the shell history')
    .option('--base64', 'the keys are in base64url')
    .option(
      '--untraced-in <topic>',
      'also erase the untraceable copies that a receipt reports in this topic, whoever they belong to (repeatable)',
      collect,
    )
    .option('--dry-run', 'only count what would be erased')
    .option(...WAIT_OPTION)
    .option(...SKIP_CONFIRMATION_OPTION)
    .addHelpText('after', `${WAIT_HELP}\nWithout a terminal, the command needs --yes.`)
    .action(erase)
  sub('erasures <topic> [id]', 'list the erasures of a topic, or show the receipt of one')
    .option(...WAIT_OPTION)
    .addHelpText('after', WAIT_HELP)
    .action(showErasures)
}

async function erase(topic: string, options: EraseOptions): Promise<void> {
  const keys = [...(options.key ?? []), ...(options.keysFile === undefined ? [] : await readKeys(options.keysFile))]
  if (keys.length === 0) throw new UsageError('pass --key, or --keys-file with at least one key')
  if (keys.length > limits.ERASURE_KEYS_MAX)
    throw new UsageError(
      `an erasure can have at most ${limits.ERASURE_KEYS_MAX} keys, but ${keys.length} were given. Split them`,
    )
  const api = new ApiClient(options)
  const body = { keys, untracedIn: options.untracedIn, ...(options.base64 === true && { keyEncoding: 'base64url' }) }
  const preview = async (): Promise<ErasurePreviewView> =>
    printWarnings(await api.call<ErasurePreviewView>('POST', `${pathOf(topic)}?dryRun=true`, body))
  if (options.dryRun === true)
    return options.json === true ? printJson(await preview()) : print(`${describePreview(await preview())}\n`)
  if (options.yes !== true && !isatty(0))
    throw new UsageError('an erasure cannot be undone. Check it with --dry-run, and pass --yes')
  await confirmByTypingName(options, topic, async () => `${describePreview(await preview())} This cannot be undone.`)
  await finish(api, await api.call<ErasureView>('POST', pathOf(topic), body), options)
}

function printWarnings<View extends { readonly warnings?: readonly string[] }>(view: View): View {
  for (const text of view.warnings ?? []) warn(escapeControlChars(text))
  return view
}

/** Skips empty lines. It keeps other white space, which can be a part of a key. */
async function readKeys(path: string): Promise<string[]> {
  try {
    const text = new TextDecoder('utf-8', { fatal: true }).decode(await Bun.file(path).bytes())
    return text.split(/\r?\n/).filter((line) => line !== '')
  } catch (error) {
    throw new UsageError(`cannot read ${path} as UTF-8 text: ${(error as Error).message}`)
  }
}

function describePreview({ keyCount, counts, topics, bytes, untraced }: ErasurePreviewView): string {
  const others = untraced.map(({ topic, count, sources }) =>
    count === 0
      ? `\nTopic ${topic} has no untraceable copies.`
      : `\nUntraceable copies in ${topic}: ${count}, of records in ${escapeControlChars(sources.join(', '))}. ` +
        'It removes them too, although they may belong to other people.',
  )
  return (
    `Keys: ${keyCount}. Records: ${counts.records}. Delayed records: ${counts.delayed}. Dead letters and retries: ${counts.copies}.\n` +
    `The erasure removes them with their jobs and results. Each replica reads ${topics.join(', ')} (${formatBytes(bytes)}), ` +
    `and the next backup copies that again.${others.join('')}`
  )
}

async function showErasures(topic: string, id: string | undefined, options: ReceiptOptions): Promise<void> {
  const api = new ApiClient(options)
  if (id !== undefined) return finish(api, await readReceipt(api, topic, id), options)
  if (options.wait !== undefined) throw new UsageError('--wait needs the id of an erasure')
  const list = await api.call<{ erasures: ErasureView[] }>(
    'GET',
    `${pathOf(topic)}?limit=${limits.ERASURE_RECEIPTS_MAX}`,
  )
  if (options.json === true) return printJson(list)
  const rows = list.erasures.map((one) => [
    one.id,
    one.state,
    formatAge(Date.now() - one.requestedAt),
    one.keyCount,
    one.counts.records,
    one.requestedBy,
  ])
  return printTable(['ID', 'STATE', 'AGE', 'KEYS', 'RECORDS', 'BY'], rows)
}

async function readReceipt(api: ApiClient, topic: string, id: string): Promise<ErasureView> {
  const { erasures } = await api.call<{ erasures: ErasureView[] }>(
    'GET',
    `${pathOf(topic)}?id=${encodeURIComponent(id)}`,
  )
  if (erasures.length === 0)
    throw new CommandError(`topic "${topic}" has no erasure ${id}. Run naru topic erasures ${topic}`)
  return erasures[0]
}

/** Waits as long as the options say, through restarts of the broker, and prints the receipt. */
async function finish(api: ApiClient, first: ErasureView, { wait, json }: ReceiptOptions): Promise<void> {
  let receipt = first
  for (
    const deadlineMs = performance.now() + (wait ?? 0);
    receipt.state === 'pending' && performance.now() < deadlineMs;
  ) {
    await Bun.sleep(Math.min(POLL_INTERVAL_MS, deadlineMs - performance.now()))
    receipt = await readReceipt(api, receipt.topic, receipt.id).catch((error: unknown) => {
      if (error instanceof CommandError && error.exitCode === EXIT_CODES.tryAgain) return receipt
      throw error
    })
  }
  printWarnings(receipt)
  await (json === true ? printJson(receipt) : print(describeReceipt(receipt)))
  if (wait !== undefined && receipt.state === 'pending')
    throw new CommandError(
      `the erasure continues. Run naru topic erasures ${receipt.topic} ${receipt.id}`,
      EXIT_CODES.tryAgain,
    )
  if (wait !== undefined && receipt.state === 'incomplete')
    throw new CommandError(
      'the erasure is incomplete. Remove the copies that its receipt lists as remaining',
      EXIT_CODES.unhealthy,
    )
}

function describeReceipt({
  id,
  topic,
  state,
  requestedAt,
  requestedBy,
  completedAt,
  keyCount,
  counts,
  topics,
  ...notes
}: ErasureView): string {
  const timeOf = (ms: number): string => new Date(ms).toISOString()
  const endLabel = state === 'complete' ? 'Completed:' : 'Ended:    '
  const remaining = notes.leftovers.map(({ message }) => message)
  const lines = [
    `Erasure ${id} of topic ${topic} is ${state}`,
    `Requested:  ${timeOf(requestedAt)} by ${requestedBy}`,
    ...(completedAt === null
      ? []
      : [`${endLabel}  ${timeOf(completedAt)} on brokers ${notes.brokers.map(({ broker }) => broker).join(', ')}`]),
    `Found:      ${Object.entries({ keys: keyCount, ...counts })
      .map((pair) => pair.join(' '))
      .join(', ')}`,
    `Topics:     ${topics.join(', ')}`,
    ...notes.obstacles.map((text) => `Waiting:    ${text}`),
    ...remaining.map((text) => `Remaining:  ${text}`),
  ]
  return lines.map((line) => `${escapeControlChars(line)}\n`).join('')
}
