// `naru completion SHELL`: generates a shell completion script from the registered commands and options, so that it is
// always current. The hidden `__complete` command fetches topic and group names from the broker. If the broker is slow
// or fails, it prints nothing.

import type { Command, Option } from 'commander'
import { isValidResourceName } from '../../core/foundation/base/index.ts'
import type { GroupListView, TopicListView } from '../wire/index.ts'
import { CommandError, EXIT_CODES, print } from './output.ts'
import { ApiClient, DEFAULT_SERVER_URL } from './api-client.ts'

const NAMES_MAX = 100
/** Timeout for fetching names. A longer wait would make the shell appear to hang. */
const COMPLETION_TIMEOUT_MS = 300
const RESOURCE_KINDS = ['topic', 'group'] as const
type ResourceKind = (typeof RESOURCE_KINDS)[number]

export function addCompletionCommand(program: Command): void {
  program
    .command('completion <shell>')
    .description('print a completion script for bash, zsh or fish')
    .addHelpText('after', '\nExample:\n  naru completion bash > /etc/bash_completion.d/naru')
    .action(async (shell: string) => {
      const words = wordsByCommand(program)
      const names = resourceKindsByCommand(program)
      if (shell === 'bash') await print(bashScript(words, names))
      else if (shell === 'zsh') await print(`autoload -U +X bashcompinit && bashcompinit\n${bashScript(words, names)}`)
      else if (shell === 'fish') await print(fishScript(words, names))
      else throw new CommandError(`unsupported shell "${shell}": expected bash, zsh or fish`, EXIT_CODES.usage)
    })
  program
    .command('__complete <kind> [prefix]', { hidden: true })
    .action(async (kind: string, prefix = '') => print(await fetchCompletions(kind, prefix).catch(() => '')))
}

async function fetchCompletions(kind: string, prefix: string): Promise<string> {
  const remote = new ApiClient({ server: DEFAULT_SERVER_URL })
  const query = new URLSearchParams({ prefix, limit: String(NAMES_MAX) }).toString()
  const signal = AbortSignal.timeout(COMPLETION_TIMEOUT_MS)
  const response = await remote.send(`/v1/${kind === 'group' ? 'groups' : 'topics'}?${query}`, {
    method: 'GET',
    signal,
  })
  const page = (await response.json()) as Partial<TopicListView & GroupListView>
  const names = page.topics?.map(({ topic }) => topic) ?? page.groups?.map(({ group }) => group) ?? []
  // The shell expands this output, so accept only valid names from the server.
  return names
    .filter(isValidResourceName)
    .map((name) => `${name}\n`)
    .join('')
}

/** Maps each command path to the kind of resource that the command takes as its first argument: a topic or a group. */
function resourceKindsByCommand(program: Command): Map<string, ResourceKind> {
  const names = new Map<string, ResourceKind>()
  const visit = (command: Command, path: string): void => {
    const first = command.registeredArguments[0]?.name()
    const named = RESOURCE_KINDS.find((kind) => kind === first)
    if (named !== undefined) names.set(path, named)
    for (const sub of command.commands) visit(sub, `${path} ${sub.name()}`.trim())
  }
  visit(program, '')
  return names
}

/** Maps each command path, such as `topic create`, to the subcommands and options that may follow it. */
function wordsByCommand(program: Command): Map<string, string[]> {
  const words = new Map<string, string[]>()
  const visit = (command: Command, path: string): void => {
    const subs = command.commands.map((sub) => sub.name()).filter((name) => !name.startsWith('__'))
    const options = command.options
      .filter((option: Option) => !option.hidden)
      .map((option: Option) => option.long ?? '')
    words.set(path, [...subs, ...options.filter((option) => option !== ''), '--help'])
    for (const sub of command.commands) visit(sub, `${path} ${sub.name()}`.trim())
  }
  visit(program, '')
  return words
}

/**
 * Generates the bash script, with one case per command path. The script builds the command path from the words on the
 * command line and skips options. It stops at a command that has no subcommands, and treats the remaining words as
 * arguments.
 */
function bashScript(words: ReadonlyMap<string, string[]>, names: ReadonlyMap<string, ResourceKind>): string {
  const cases = [...words].map(([path, next]) => {
    const named = names.get(path)
    const live = named === undefined ? '' : ` $([[ "$cur" == -* ]] || naru __complete ${named} "$cur" 2>/dev/null)`
    return `    ${JSON.stringify(path)}) COMPREPLY=($(compgen -W "${next.join(' ')}${live}" -- "$cur")) ;;`
  })
  const withSubs = [...words.keys()].filter((path) => [...words.keys()].some((other) => other.startsWith(`${path} `)))
  return `_naru() {
  local cur="\${COMP_WORDS[COMP_CWORD]}" path="" word
  for word in "\${COMP_WORDS[@]:1:$((COMP_CWORD - 1))}"; do
    case "$word" in -*) ;; *) case "$path" in ${withSubs.join('|')}|"") path="\${path:+$path }$word" ;; esac ;; esac
  done
  case "\${COMP_WORDS[COMP_CWORD-1]}" in
    --topic) COMPREPLY=($(compgen -W "$(naru __complete topic "$cur" 2>/dev/null)" -- "$cur")); return ;;
    --group) COMPREPLY=($(compgen -W "$(naru __complete group "$cur" 2>/dev/null)" -- "$cur")); return ;;
  esac
  case "$path" in
${cases.join('\n')}
    *) COMPREPLY=() ;;
  esac
}
complete -o default -F _naru naru
`
}

/** A fish function that tests whether the non-option words before the cursor match one of the given patterns. */
const FISH_MATCH_FUNCTION = `function __naru_at
  set -l at
  for word in (commandline -opc)[2..]
    string match -q -- '-*' $word; or set -a at $word
  end
  for pattern in $argv
    string match -q -- $pattern "$at"; and return 0
  end
  return 1
end
`

/**
 * Generates the fish script. Each line specifies one completion and the condition under which it is offered. If a
 * command has no subcommands, the words after it are treated as arguments.
 */
function fishScript(words: ReadonlyMap<string, string[]>, names: ReadonlyMap<string, ResourceKind>): string {
  let script = `${FISH_MATCH_FUNCTION}complete -c naru -f\n`
  const isLeaf = (path: string): boolean => ![...words.keys()].some((other) => other.startsWith(`${path} `))
  const at = (path: string): string => `__naru_at "${path}"${isLeaf(path) && path !== '' ? ` "${path} *"` : ''}`
  for (const [path, next] of words) {
    const condition = at(path)
    for (const word of next) {
      const what = word.startsWith('--') ? `-l ${word.slice(2)}` : `-a ${word}`
      script += `complete -c naru -n '${condition}' ${what}\n`
    }
  }
  for (const [path, named] of names) {
    const condition = at(path)
    script += `complete -c naru -n '${condition}' -a '(naru __complete ${named} (commandline -ct) 2>/dev/null)'\n`
  }
  return `${script}complete -c naru -n '${at('dump')}' -F\n`
}
