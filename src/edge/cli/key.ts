// naru key …: makes the key of an administrator without a broker, and keys of a running cluster with one. The text of a key is printed
// once, to a file or a pipe and never to a terminal, where it would stay on the screen and in its history.

import { fchmodSync, fstatSync } from 'node:fs'
import { type Command, InvalidArgumentError } from 'commander'
import { newKeyText } from '../auth/index.ts'
import { hostRandom } from '../host/index.ts'
import type { KeyView, WhoAmIView } from '../wire/index.ts'
import { durationOf } from './operate/duration.ts'
import { CommandFailed, isTerminal, print, printJson, printTable } from './output.ts'
import { KEY_FILE, Remote, SERVER_DEFAULT } from './remote.ts'

interface KeyOptions {
  server: string
  json?: boolean
}

interface GrantOptions {
  actions: readonly string[]
  topics?: readonly string[]
  groups?: readonly string[]
  cluster?: true
  quota?: readonly string[]
}

const FILE_MODE = 0o600

export function addKeyCommand(program: Command): void {
  const key = program.command('key').description('keys, and what each may do')
  key
    .command('new')
    .description('a key for --admin-key-file, made without a broker')
    .addHelpText('after', '\nExample:\n  naru key new > admin.key && naru serve --admin-key-file admin.key')
    .action(() => printSecret(newKeyText((bytes) => hostRandom.fill(bytes))))

  const sub = (usage: string, description: string): Command =>
    key
      .command(usage)
      .description(description)
      .option('--server <url>', 'the broker', SERVER_DEFAULT)
      .option(...KEY_FILE)

  sub('create <name>', 'make a key and print its text, once')
    .requiredOption('--actions <names>', 'such as read,write,create', words)
    .option('--topics <patterns>', 'names, or beginnings of names and *', words)
    .option('--groups <patterns>', 'the same for consumer groups', words)
    .option('--cluster', 'for the actions monitor, operate and access')
    .option('--quota <amounts>', 'what each broker gives it, such as requestsPerS=100,waiting=20', words)
    .addHelpText('after', '\nExample:\n  naru key create shop --actions read,write --topics "orders,logs.*" > shop.key')
    .action(async (name: string, options: KeyOptions & GrantOptions) => {
      refuseTerminal()
      const { actions, topics, groups, cluster, quota } = options
      const grants = [{ actions, topics, groups, cluster }]
      const remote = new Remote(options)
      const made = await remote.call<{ key: string }>('POST', '/v1/keys', {
        name,
        grants,
        quota: quota && amounts(quota),
      })
      await printSecret(made.key)
      const { access } = await remote.call<WhoAmIView>('GET', '/v1/whoami')
      if (access === 'open') {
        process.stderr.write('Access is open: nobody is asked for a key before PUT /v1/access {"mode":"required"}\n')
      }
    })

  sub('list', 'keys, without their texts')
    .option('--json', 'print JSON')
    .action(async (options: KeyOptions) => {
      const keys = await listAll(new Remote(options))
      if (options.json === true) return printJson(keys)
      return printTable(
        ['ID', 'NAME', 'MAY'],
        keys.map(({ id, name, grants }) => [id, name, grants.map(grantText).join('; ')]),
      )
    })

  sub('rotate <id>', 'give a key a new text and print that, once')
    .option('--overlap <duration>', 'how long the text before is good, too, such as 1h', durationOf)
    .addHelpText('after', '\nExample:\n  naru key rotate ID --overlap 1h > shop-new.key')
    .action(async (id: string, options: KeyOptions & { overlap?: number }) => {
      refuseTerminal()
      const path = `/v1/keys/${encodeURIComponent(id)}/rotate`
      const made = await new Remote(options).call<{ key: string }>('POST', path, { overlapMs: options.overlap })
      await printSecret(made.key)
    })

  sub('revoke <id>', 'a key is good for nothing more').action(async (id: string, options: KeyOptions) => {
    await new Remote(options).call('DELETE', `/v1/keys/${encodeURIComponent(id)}`)
    await print(`${id} is revoked\n`)
  })
}

async function listAll(remote: Remote): Promise<KeyView[]> {
  const keys: KeyView[] = []
  for (let after: string | null = ''; after !== null;) {
    const page: { keys: KeyView[]; after: string | null } = await remote.call(
      'GET',
      `/v1/keys?limit=1000&after=${after}`,
    )
    keys.push(...page.keys)
    after = page.after
  }
  return keys
}

function grantText({ actions, topics = [], groups = [], cluster }: KeyView['grants'][number]): string {
  const on = [...topics, ...groups.map((group) => `group ${group}`), ...(cluster === true ? ['the cluster'] : [])]
  return `${actions.join(',')} on ${on.join(', ')}`
}

function words(text: string): string[] {
  const given = text.split(',').filter((word) => word !== '')
  if (given.length === 0) throw new InvalidArgumentError('expected words, separated by commas')
  return given
}

/** The broker says which there are. */
function amounts(given: readonly string[]): Record<string, number> {
  return Object.fromEntries(given.map((one) => one.split('=')).map(([name, most]) => [name, Number(most)]))
}

function refuseTerminal(): void {
  if (isTerminal) throw new CommandFailed('a key is not shown on a terminal: send it to a file, > admin.key')
}

/** A file that a shell has made for it can be read by everyone until now. */
async function printSecret(text: string): Promise<void> {
  refuseTerminal()
  if (fstatSync(1).isFile()) fchmodSync(1, FILE_MODE)
  await print(`${text}\n`)
}
