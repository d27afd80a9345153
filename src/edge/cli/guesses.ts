// Names the command or option that a user means by a word from another tool. Commander corrects only misspellings.

import type { Command } from 'commander'

/** Each command or option, with the words that users try instead of it. It is suggested only where it exists. */
const SYNONYMS: Readonly<Record<string, readonly string[]>> = {
  serve: ['start', 'run', 'server', 'broker'],
  produce: ['send', 'publish', 'pub', 'post', 'write', 'enqueue', 'import'],
  consume: ['read', 'cat', 'fetch', 'peek', 'messages'],
  'consume --follow': ['tail', 'follow', 'watch', 'subscribe', 'sub'],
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
  '--yes': ['-y', '-f', '--force'],
  '--attempts-max': ['--retries', '--max-attempts', '--attempts'],
  '--replication-factor': ['--replicas'],
  '--config': ['--retention', '--compact'],
  '--data': ['--data-dir', '--dir'],
}

const UNKNOWN_WORD = /^unknown (?:command|option) '([^'=]+)[^']*'/

/** Returns Commander's error message for `command`, with a better suggestion if there is one. */
export function explainGuess(command: Command, message: string): string {
  const match = UNKNOWN_WORD.exec(message)
  if (match === null) return message
  const [complaint, word] = match
  const meanings = findMeanings(command, word)
  return meanings.length === 0 ? message : `${complaint} (Did you mean ${meanings.join(' or ')}?)`
}

function findMeanings(command: Command, word: string): string[] {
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
