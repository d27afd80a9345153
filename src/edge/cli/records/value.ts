// `naru value`: reads, writes, deletes and lists the keys of a topic that has a key index.

import type { Command } from 'commander'
import type { RecordKeyList } from '../../../../openapi/client/index.ts'
import { parseDurationMs } from '../../wire/index.ts'
import { isTerminal, print, printJson, printRecords, printTable, UsageError, warn } from '../output.ts'
import { ApiClient, type ApiClientOptions } from '../api-client.ts'
import { createRemoteSubcommandFactory } from '../remote-command.ts'
import { pollKey } from './key-polling.ts'

interface ValueOptions extends ApiClientOptions {
  json?: boolean
  wait?: string
  etag?: boolean
  ifMatch?: string
  ifAbsent?: boolean
}

const IF_MATCH_OPTION = ['--if-match <etag>', 'fail unless the key has this ETag'] as const

export function addValueCommand(program: Command): void {
  const group = program.command('value').description('read and write the keys of a topic that has a key index')
  const sub = createRemoteSubcommandFactory(group, { json: false })

  sub('get <topic> <key>', 'print the newest value of a key')
    .option('--wait <duration>', 'wait up to this long for the key to exist, such as 30s')
    .option('--etag', 'print the ETag on a line before the value')
    .action(async (topic: string, key: string, options: ValueOptions) => {
      const [remote, path] = [new ApiClient(options), keyPath(topic, key)]
      const read = (wait?: string): Promise<Response> =>
        remote.send(wait === undefined ? path : `${path}&wait=${encodeURIComponent(wait)}`, { method: 'GET' })
      const waitMs = parseDurationMs(options.wait ?? '')
      // The broker explains an invalid duration.
      const response = await (waitMs === null ? read(options.wait) : pollKey(waitMs, read))
      if (options.etag === true) await print(`${response.headers.get('etag')}\n`)
      await printRecords(await response.bytes())
      if (isTerminal) await print('\n')
    })

  sub('put <topic> <key> [value]', 'set a key to a value, by default standard input, and print the new ETag')
    .option(...IF_MATCH_OPTION)
    .option('--if-absent', 'fail if the key exists')
    .addHelpText('after', `\nExample:\n  naru value put orders order-1 '{"status":"paid"}' --if-absent`)
    .action(async (topic: string, key: string, value: string | undefined, options: ValueOptions) => {
      const body = value === undefined ? await Bun.stdin.bytes() : new TextEncoder().encode(value)
      const type = isJson(body) ? 'application/json' : 'application/octet-stream'
      const headers = { ...conditionHeaders(options), 'content-type': type }
      const response = await new ApiClient(options).send(keyPath(topic, key), { method: 'PUT', headers, body })
      await print(`${response.headers.get('etag')}\n`)
    })

  sub('delete <topic> <key>', 'delete a key by appending a tombstone')
    .option(...IF_MATCH_OPTION)
    .action(async (topic: string, key: string, options: ValueOptions) => {
      await new ApiClient(options).send(keyPath(topic, key), { method: 'DELETE', headers: conditionHeaders(options) })
      await print(`deleted ${key}\n`)
    })

  createRemoteSubcommandFactory(group)('list <topic>', 'list the keys of a topic').action(list)
}

async function list(topic: string, options: ValueOptions): Promise<void> {
  const remote = new ApiClient(options)
  const keys: RecordKeyList['keys'] = []
  for (let query: string | null = ''; query !== null;) {
    const page: RecordKeyList = await remote.call('GET', `/v1/topics/${encodeURIComponent(topic)}/keys${query}`)
    keys.push(...page.keys)
    if (page.misplacedRecords !== undefined)
      warn(`records that are not in the partition of their key are not indexed (${page.misplacedRecords} found)`)
    query = page.cursor === null ? null : `?cursor=${page.cursor}`
  }
  if (options.json === true) return printJson(keys)
  await printTable(
    ['KEY', 'PARTITION', 'OFFSET', 'ETAG'],
    keys.map(({ key, partition, offset, etag }) => [key, partition, offset, etag]),
  )
}

/** Encodes the key as base64url, because a URL cannot hold the keys `.` and `..` as text. */
function keyPath(topic: string, key: string): string {
  if (key === '') throw new UsageError('the key must not be empty')
  return `/v1/topics/${encodeURIComponent(topic)}/keys/${Buffer.from(key).toString('base64url')}?keyEncoding=base64url`
}

/** Accepts an ETag without its double quotes, which a shell removes. */
function conditionHeaders({ ifMatch, ifAbsent }: ValueOptions): Record<string, string> {
  if (ifMatch !== undefined && !/^[!-~]+$/.test(ifMatch)) throw new UsageError('--if-match must be an ETag')
  return {
    ...(ifMatch !== undefined && { 'if-match': ifMatch === '*' || ifMatch.endsWith('"') ? ifMatch : `"${ifMatch}"` }),
    ...(ifAbsent === true && { 'if-none-match': '*' }),
  }
}

function isJson(bytes: Uint8Array): boolean {
  try {
    JSON.parse(new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes))
    return true
  } catch {
    return false
  }
}
