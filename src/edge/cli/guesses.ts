// Names the command or option that a user means by a word from another tool. Commander corrects only misspellings.

import type { Command } from 'commander'

/** Each command or option, with the words that users try instead of it. It is suggested only where it exists. */
const SYNONYMS: Readonly<Record<string, readonly string[]>> = {
  serve: ['start', 'run', 'server', 'broker'],
  produce: ['send', 'publish', 'pub', 'post', 'write', 'enqueue', 'import'],
  consume: ['read', 'cat', 'fetch', 'peek', 'messages'],
  'consume --follow': ['tail', 'follow', 'watch', 'subscribe', 'sub'],
  'consume --record-key': ['history'],
  'cluster health': ['status', 'check'],
  'cluster status': ['info', 'brokers', 'nodes'],
  'cluster events': ['logs'],
  'access check': ['whoami', 'auth', 'can-i', 'acl'],
  'profile add': ['login', 'context', 'connect'],
  'topic list': ['ls', 'streams'],
  'group list': ['lag', 'consumers'],
  'queue jobs --state dead': ['dead', 'dlq', 'failed'],
  schedule: ['cron'],
  value: ['kv'],
  top: ['stats', 'metrics'],
  ready: ['ping'],
  work: ['worker', 'ack', 'nack'],
  list: ['ls'],
  describe: ['get', 'show', 'info', 'status', 'stats', 'inspect', 'lag'],
  status: ['info', 'describe', 'list'],
  alter: ['update', 'edit', 'set', 'config'],
  create: ['add', 'new', 'put', 'update', 'edit', 'alter'],
  put: ['create', 'add', 'new', 'set', 'update'],
  delete: ['rm', 'remove', 'drop', 'del'],
  revoke: ['delete', 'rm', 'remove'],
  trim: ['purge', 'truncate', 'clear'],
  purge: ['clear', 'flush', 'empty'],
  redrive: ['requeue', 'replay'],
  '--version': ['version', '-v', '-V'],
  '--record-key': ['--key', '-k'],
  '--key-pointer': ['--key', '-k'],
  '--key-file': ['--key', '--token', '--api-key'],
  '--server': ['--url', '--host', '--broker', '--brokers', '--bootstrap-server', '-s', '-b'],
  '--from': ['--from-beginning', '--offset', '--since', '--last', '--tail'],
  '--follow': ['-f', '--watch'],
  '--limit': ['-n', '--count', '--max-messages'],
  '--yes': ['-y', '--force'],
  '--delay': ['--delay-ms', '--delay-seconds'],
  '--attempts-max': ['--retries', '--max-attempts', '--attempts'],
  '--replication-factor': ['--replicas'],
  '--config': ['--retention', '--compact'],
  '--allow-origins': ['--cors', '--cors-origins', '--origins'],
  '--data': ['--data-dir', '--dir'],
}

/** The guesses whose meaning depends on their command. They take precedence over synonyms and similar spellings. */
const PHRASES: readonly (readonly [RegExp, string])[] = [
  [/^naru apply (?:-f|--file|--filename)$/, 'naru apply FILE'],
  [/^naru produce (?:-f|--file)$/, 'naru produce TOPIC FILE'],
  [/^naru group (?:create|add|new|join)$/, 'naru consume TOPIC --group GROUP'],
  [/^naru job (?:list|ls|dead|failed|search)$/, 'naru queue jobs QUEUE'],
  [
    /^naru (?:job (?:send|create|enqueue|put|push|new|submit)|queue (?:add|send|enqueue)|enqueue)$/,
    'naru job add QUEUE VALUE',
  ],
  [/^naru job (?:wait|await)$/, 'naru job result QUEUE ID --wait 1m'],
  [/^naru job (?:status|show|describe|info)$/, 'naru job get QUEUE ID'],
  [/^naru job (?:delete|rm|remove)$/, 'naru job cancel QUEUE ID'],
  [/^naru job retry --all$/, 'naru queue redrive QUEUE'],
  [/^naru (?:retry|queue retry --(?:all|dead|failed))$/, 'naru queue redrive QUEUE for dead jobs'],
  [/^naru (?:retry|queue retry --all)$/, 'naru queue retry QUEUE for those that wait for a retry'],
  [/^naru retry$/, 'naru job retry QUEUE ID'],
  [/^naru queue redrive --all$/, 'naru queue redrive QUEUE'],
  [
    /^naru work --(?:once|burst|drain|until-empty|stop-when-empty)$/,
    'naru work QUEUE -- COMMAND, stopped with SIGTERM once naru queue describe QUEUE shows no jobs',
  ],
  [/^naru schedule cancel$/, 'naru schedule delete or naru queue cancel'],
  [/^naru backup .*\//, 'naru backup create LOCATION'],
  [/^naru restore [^-]/, 'naru backup restore LOCATION'],
]

const UNKNOWN_WORD = /^unknown (?:command|option) '([^'=]+)[^']*'/

/** Returns Commander's error message for `command`, with a better suggestion if there is one. */
export function explainGuess(command: Command, message: string): string {
  // Commander lists the arguments, which can include a misplaced secret.
  if (message.startsWith('too many arguments'))
    return message.replace(/: .*/s, '.') + formatMeanings(findPhraseMeanings(command, command.args[0]))
  const match = UNKNOWN_WORD.exec(message)
  if (match === null) return message
  const [complaint, word] = match
  const meanings = findMeanings(command, word)
  if (meanings.length > 0) return complaint + formatMeanings(meanings)
  // The word after the plural is probably a queue.
  const isListing = command.parent?.args[0] === 'jobs' && command.name() === 'job' && message === complaint
  return isListing ? complaint + formatMeanings(findPhraseMeanings(command, 'list')) : message
}

/** Returns a message if Commander has answered `args` with the help of a parent of the command that they name. */
export function explainParentHelp(program: Command, args: readonly string[]): string | null {
  let command = program
  for (const word of args.filter((arg) => arg !== 'help')) {
    if (word.startsWith('-') || command.commands.length === 0) break
    const subcommand = command.commands.find((one) => one.name() === word || one.aliases().includes(word))
    if (subcommand === undefined) return `unknown command '${word}'${formatMeanings(findMeanings(command, word))}`
    command = subcommand
  }
  if (args[0] !== 'help' || command === program || command.parent === program) return null
  return `this is the help of naru ${args[1]}${formatMeanings([`${pathOf(command)} --help`])}`
}

function formatMeanings(meanings: readonly string[]): string {
  return meanings.length === 0 ? '' : ` (Did you mean ${meanings.join(' or ')}?)`
}

function findPhraseMeanings(command: Command, word: string): string[] {
  return PHRASES.filter(([guess]) => guess.test(`${pathOf(command)} ${word}`)).map(([, meaning]) => meaning)
}

function findMeanings(command: Command, word: string): string[] {
  const phrases = findPhraseMeanings(command, word)
  if (phrases.length > 0) return phrases
  const synonyms = Object.keys(SYNONYMS).filter((meaning) => SYNONYMS[meaning].includes(word))
  const option = synonyms.find((meaning) => command.options.some(({ long }) => long === meaning))
  if (option !== undefined) return [option]
  if (word.startsWith('-')) return []

  // The nearest meaning wins: a subcommand of this command, and then one of its parent.
  for (let parent: Command | null = command; parent !== null; parent = parent.parent) {
    for (const meaning of [word, ...synonyms]) {
      if (hasSubcommand(parent, meaning.split(' ')[0])) return [`${pathOf(parent)} ${meaning}`]
    }
  }
  // The user may have left out the noun, as in `naru redrive`.
  return command.commands.filter((noun) => hasSubcommand(noun, word)).map((noun) => `${pathOf(noun)} ${word}`)
}

function hasSubcommand(command: Command, name: string): boolean {
  return command.commands.some((subcommand) => subcommand.name() === name)
}

function pathOf(command: Command): string {
  return command.parent === null ? command.name() : `${pathOf(command.parent)} ${command.name()}`
}
