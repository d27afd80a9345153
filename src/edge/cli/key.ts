// `naru key`: generates an admin key offline and manages the API keys of a running cluster. A secret is printed only
// once, to a file or pipe. It is never printed to a terminal, where it would remain in the scrollback.

import { fchmodSync, fstatSync, fsyncSync } from 'node:fs'
import { type Command, InvalidArgumentError, Option } from 'commander'
import type { KeyList, KeyRemoved, KeyResources, NewKey } from '../../../openapi/client/types.gen.ts'
import {
  type Grant,
  isJobQueueRole,
  JOB_QUEUE_ROLES,
  jobQueueGrants,
  KEY_ROLES,
  type KeyRoleName,
} from '../../core/foundation/access/index.ts'
import { isValidResourceName } from '../../core/foundation/base/index.ts'
import { generateApiKey } from '../auth/index.ts'
import { cryptoRandom } from '../host/index.ts'
import { type ApiKeyView, parseDurationMs, type WhoAmIView } from '../wire/index.ts'
import { parseDurationOption, parseIsoTime } from './duration.ts'
import { CommandError, isTerminal, print, printJson, printTable, tryPrint, UsageError, warn } from './output.ts'
import { ApiClient } from './api-client.ts'
import { createRemoteSubcommandFactory } from './remote-command.ts'

interface KeyOptions {
  server: string
  json?: boolean
}

interface GrantOptions {
  role?: KeyRoleName
  actions?: readonly string[]
  outputTopics?: readonly string[]
  resultsTopics?: readonly string[]
  queues?: readonly string[]
  grant?: readonly Grant[]
  topics?: readonly string[]
  groups?: readonly string[]
  cluster?: true
  quota?: readonly string[]
  sqs?: true
  expires?: number
}

const ROLE_NAMES = Object.keys(KEY_ROLES) as KeyRoleName[]
const RESOURCE_OPTIONS = [
  ['topics', '--topics', 'the names of its topics'],
  ['groups', '--groups', 'the name of its consumer group or queue'],
  ['outputTopics', '--output-topics', 'the topics that it writes to'],
  ['resultsTopics', '--results-topics', 'the topics that store the results of its jobs'],
] as const

const FILE_MODE = 0o600
/** The text with which every API key starts. */
const KEY_PREFIX = 'naru_'

export function addKeyCommand(program: Command): void {
  const key = program.command('key').description('create, list, rotate and revoke API keys')
  key
    .command('new')
    .description('generate an admin key for --admin-key-file, without a running broker')
    .addHelpText('after', '\nExample:\n  naru key new > admin.key && naru serve --admin-key-file admin.key')
    .action(() => printSecret(`${generateApiKey((bytes) => cryptoRandom.fill(bytes))}\n`))

  const sub = createRemoteSubcommandFactory(key, { json: false })

  sub('create <name>', 'create an API key and print its secret, which cannot be retrieved later')
    .addOption(
      new Option('--role <role>', 'allow only what this kind of program needs, instead of --actions')
        .choices(ROLE_NAMES)
        .conflicts(['actions', 'cluster']),
    )
    .option('--actions <names>', 'comma-separated actions to allow, such as read,write,create', parseCommaList)
    .option(
      '--topics <patterns>',
      'comma-separated topic names or prefixes ending in *, such as orders,logs.*',
      parseCommaList,
    )
    .option(
      '--groups <patterns>',
      'comma-separated consumer group or queue names, or prefixes ending in *',
      parseCommaList,
    )
    .option(
      '--queues <names>',
      'comma-separated queues with one name; fills in every name that --role needs',
      parseCommaList,
    )
    .option('--output-topics <patterns>', 'the topics that a key with --role transform writes to', parseCommaList)
    .option('--results-topics <patterns>', 'the topics that a key with --role requester reads', parseCommaList)
    .option('--grant <role:names>', 'add a role on its own resources, as listed below; repeatable', parseGrantOption)
    .option(
      '--cluster',
      'apply --actions to the cluster as a whole; required for the actions "monitor", "operate" and "access"',
    )
    .option(
      '--quota <amounts>',
      'per-broker quotas for the key, such as requestsPerS=100,waiting=20 ("waiting" limits open streams and long polls)',
      parseCommaList,
    )
    .option(
      '--expires <when>',
      'end the key after a duration such as 90d, or at a time such as 2027-06-30T00:00:00Z',
      parseExpiryOption,
    )
    .option('--sqs', 'let the key sign SQS requests, with its id as the access key id')
    .addHelpText(
      'after',
      `\nRoles:\n${formatRoles()}` +
        '\nExamples:\n  naru key create mailer --role worker --queues mail > mailer.key\n' +
        '  naru key create pay --grant handler:orders:pay --grant producer:mail > pay.key\n' +
        '  naru key create shop --actions read,write --topics "orders,logs.*" > shop.key',
    )
    .action(async (name: string, options: KeyOptions & GrantOptions) => {
      const { quota, grant = [] } = options
      const grants = [...grantsOfOptions(options), ...grant]
      failIfTerminal()
      const remote = new ApiClient(options)
      const created = await remote.call<NewKey>('POST', '/v1/keys', {
        name,
        grants,
        quota: quota && parseQuotas(quota),
        sqs: options.sqs,
        expiresAt: options.expires,
      })
      await printSecret(`${created.key}\n`).catch(async (error: Error) => {
        const outcome = await remote.call('DELETE', `/v1/keys/${created.id}`).then(
          () => 'The new key was revoked because its secret could not be printed.',
          () => `The secret of the new key is lost. Run naru key revoke ${created.id}`,
        )
        throw new CommandError(`${error.message}. ${outcome}`)
      })
      for (const warning of created.warnings ?? []) warn(warning)
      if (options.sqs === true) process.stderr.write(`The access key id for SQS clients is ${created.id}\n`)
      const { access } = await remote.call<WhoAmIView>('GET', '/v1/whoami')
      if (access === 'open') {
        process.stderr.write(
          'Authentication is off, so requests do not need a key. To enable it, send PUT /v1/access ' +
            '{"mode":"required"}\n',
        )
      }
    })

  sub('list', 'list API keys and their permissions, without their secrets')
    .option('--json', 'print JSON')
    .action(async (options: KeyOptions) => {
      const keys = await listAll(new ApiClient(options))
      if (options.json === true) return printJson(keys)
      const columns = keys.some(({ expiresAt }) => expiresAt !== null) ? 4 : 3
      return printTable(
        ['ID', 'NAME', 'PERMISSIONS', 'EXPIRES'].slice(0, columns),
        keys.map(({ id, name, grants, expiresAt }) =>
          [
            id,
            name,
            grants.map(formatGrant).join('; '),
            expiresAt === null ? null : new Date(expiresAt).toJSON(),
          ].slice(0, columns),
        ),
      )
    })

  sub('rotate <id>', 'replace the secret of an API key and print the new secret')
    .option(
      '--overlap <duration>',
      'how long the old secret remains valid, such as 1h; let it outlast running jobs',
      parseDurationOption,
    )
    .option('--sqs', 'let the new secret sign SQS requests; the default if the old one can')
    .option('--no-sqs', 'do not let the new secret sign SQS requests')
    .addHelpText('after', '\nExample:\n  naru key rotate ID --overlap 1h > shop-new.key')
    .action(async (id: string, options: KeyOptions & { overlap?: number; sqs?: boolean }) => {
      failIfTerminal()
      await rotateKey(new ApiClient(options), id, { overlapMs: options.overlap, sqs: options.sqs })
    })

  sub('revoke <id>', 'revoke an API key permanently').action(async (id: string, options: KeyOptions) => {
    const { resources } = await new ApiClient(options).call<KeyRemoved>('DELETE', `/v1/keys/${encodeURIComponent(id)}`)
    await print(`revoked ${id}\n${resources === undefined ? '' : formatResources(resources)}`)
  })
}

/** Lists what a revoked key has set up, each with the command that ends it. */
function formatResources({
  pushQueues,
  webhooks,
  keys,
  schedules = [],
  unattributedSchedules,
  isComplete,
}: KeyResources): string {
  const lines = [
    ...pushQueues.map(({ topic, queue, origin }) => `push to ${origin}: naru queue stop-push ${topic} ${queue}`),
    ...webhooks.map(({ topic, name }) => `webhook URL: naru webhook rotate ${topic} ${name}`),
    ...keys.map(({ id }) => `API key: naru key revoke ${id}`),
    ...schedules.map(({ topic, name }) => `schedule that writes to ${topic}: naru schedule delete ${name}`),
  ]
  const list = lines.map((line) => `  ${line}\n`).join('')
  return (
    (list === '' ? '' : `The key has set up the following, which keeps working until you run the command:\n${list}`) +
    (unattributedSchedules === undefined
      ? ''
      : `Schedules whose author is unknown keep running (${unattributedSchedules}). Check naru schedule list.\n`) +
    (isComplete
      ? ''
      : 'A broker did not respond, so push queues and schedules of the key may be missing from this output.\n')
  )
}

function formatRoleUsage(role: KeyRoleName): string {
  return [role, ...KEY_ROLES[role].needs.map((resource) => resource.replace('Topics', '').toUpperCase())].join(':')
}

function formatRoles(): string {
  return ROLE_NAMES.map((role) => `  ${formatRoleUsage(role).padEnd(32)}${KEY_ROLES[role].about}\n`).join('')
}

function parseGrantOption(text: string, earlier: readonly Grant[] = []): Grant[] {
  const [name, ...lists] = text.split(':')
  const role = ROLE_NAMES.find((known) => known === name)
  if (role === undefined) throw new InvalidArgumentError(`The roles are ${ROLE_NAMES.join(', ')}.`)
  const { needs } = KEY_ROLES[role]
  if (lists.length !== needs.length) throw new InvalidArgumentError(`Expected ${formatRoleUsage(role)}.`)
  const resources = Object.fromEntries(needs.map((resource, at) => [resource, parseCommaList(lists[at])]))
  return [...earlier, ...grantsOfRole(role, resources)]
}

function grantsOfOptions(options: GrantOptions): object[] {
  const { role, queues, topics, groups, outputTopics, resultsTopics } = options
  if (queues === undefined) return role === undefined ? grantsOfActions(options) : grantsOfRole(role, options)
  if (role === undefined || !isJobQueueRole(role))
    throw new UsageError(`--queues requires --role with one of ${JOB_QUEUE_ROLES.join(', ')}`)
  if ((topics ?? groups ?? outputTopics ?? resultsTopics) !== undefined)
    throw new UsageError('--queues fills in the topics and groups. To allow more, add --grant')
  if (queues.length === 0 || !queues.every(isValidResourceName)) throw new UsageError('--queues requires exact names')
  return jobQueueGrants(role, queues)
}

function grantsOfActions({
  actions,
  topics,
  groups,
  cluster,
  outputTopics,
  resultsTopics,
  grant,
}: GrantOptions): object[] {
  if (resultsTopics !== undefined) throw new UsageError('--results-topics requires --role requester')
  if (grant !== undefined && (actions ?? topics ?? groups ?? cluster ?? outputTopics) === undefined) return []
  if (actions === undefined) throw new UsageError('pass --role or --actions to say what the key may do')
  if (outputTopics !== undefined) throw new UsageError('--output-topics requires --role transform')
  return [{ actions, topics, groups, cluster }]
}

function grantsOfRole(
  role: KeyRoleName,
  { topics = [], groups = [], outputTopics = [], resultsTopics = [] }: GrantOptions,
): Grant[] {
  const { needs, needsExactNames, grants } = KEY_ROLES[role]
  const resources = { topics, groups, outputTopics, resultsTopics }
  for (const [resource, flag, meaning] of RESOURCE_OPTIONS) {
    const names = resources[resource]
    if (needs.includes(resource) && names.length === 0)
      throw new UsageError(`--role ${role} requires ${flag} with ${meaning}`)
    if (!needs.includes(resource) && names.length > 0) throw new UsageError(`--role ${role} does not accept ${flag}`)
    if (needsExactNames === true && names.some((name) => name.endsWith('*'))) {
      throw new UsageError(
        `--role ${role} requires exact names in ${flag}, to name the dead-letter topics. For prefixes, use ` +
          '--role consumer, and create the queues with another key.',
      )
    }
  }
  return grants(resources)
}

/**
 * Rotates a key and prints its new secret. A rotation cannot be undone, so the output is tested first by printing the
 * constant key prefix. If the disk is full or the pipe is closed, the command then fails while the old secret is still
 * valid.
 */
async function rotateKey(remote: ApiClient, id: string, request: object): Promise<void> {
  const path = `/v1/keys/${encodeURIComponent(id)}`
  // Fails before any output if the key does not exist or the caller may not manage keys.
  const { grants } = await remote.call<ApiKeyView>('GET', path)
  await printSecret(KEY_PREFIX).catch((error: Error) => {
    throw new CommandError(`${error.message}. Key ${id} was not rotated, and its secret remains valid.`)
  })
  const { key, warnings = [] } = await remote.call<NewKey>('POST', `${path}/rotate`, request)
  await printSecret(`${key.slice(KEY_PREFIX.length)}\n`).catch((error: Error) => {
    throw new CommandError(`${error.message}. Key ${id} was rotated, but its new secret is lost. Rotate it again.`)
  })
  for (const warning of warnings) warn(warning)
  if (grants.some(({ actions }) => actions.includes('consume') || actions.includes('work')))
    warn(
      'a job that is running now counts as failed unless it finishes before the old secret ends, so choose an ' +
        '--overlap that outlasts your longest job. Give the workers the new secret within it',
    )
}

async function listAll(remote: ApiClient): Promise<ApiKeyView[]> {
  const keys: ApiKeyView[] = []
  for (let after: string | null = ''; after !== null;) {
    const page: KeyList = await remote.call('GET', `/v1/keys?limit=1000&after=${after}`)
    keys.push(...page.keys)
    after = page.after
  }
  return keys
}

function formatGrant({ actions, topics = [], groups = [], cluster }: ApiKeyView['grants'][number]): string {
  const on = [...topics, ...groups.map((group) => `group ${group}`), ...(cluster === true ? ['the cluster'] : [])]
  return `${actions.join(',')} on ${on.join(', ')}`
}

function parseExpiryOption(text: string): number {
  const durationMs = parseDurationMs(text)
  const expiresAt = durationMs === null ? parseIsoTime(text) : Date.now() + durationMs
  if (expiresAt > Date.now()) return expiresAt
  throw new InvalidArgumentError('Expected a duration such as 90d, or a future time such as 2027-06-30T00:00:00Z.')
}

function parseCommaList(text: string): string[] {
  const given = text.split(',').filter((word) => word !== '')
  if (given.length === 0) throw new InvalidArgumentError('Expected a comma-separated list.')
  return given
}

/** Parses `name=number` pairs into a quota object. The broker validates the names. */
function parseQuotas(given: readonly string[]): Record<string, number> {
  return Object.fromEntries(given.map((one) => one.split('=')).map(([name, most]) => [name, Number(most)]))
}

function failIfTerminal(): void {
  if (isTerminal)
    throw new CommandError(
      'refusing to print a secret key to a terminal. Redirect the output to a file, for example > admin.key',
    )
}

/**
 * Prints a secret. If standard output is a file, first restricts it to its owner, because shell redirection usually
 * creates world-readable files. Throws if the text could not be written.
 */
async function printSecret(text: string): Promise<void> {
  failIfTerminal()
  const isFile = fstatSync(1).isFile()
  if (isFile) fchmodSync(1, FILE_MODE)
  if (!(await tryPrint(text))) throw new CommandError('cannot write to standard output: the pipe is closed')
  if (isFile) fsyncSync(1)
}
