// Registers all commands and maps their errors to exit codes. A failure prints one line to standard error and never a
// stack trace, which would not help a user and could help an attacker.
//
// Exit codes: 0 success, 1 failure, 2 invalid arguments, 3 health check failed, 4 not authorized, 5 broker busy or
// unreachable, 6 a dry run found changes, 78 invalid settings or data directory, 130 interrupted.

import { Command, CommanderError } from 'commander'
import { escapeControlChars, escapeControlCharsPerLine } from '../../core/foundation/base/index.ts'
import { addTlsOptions, applyTlsFlags, type TlsFlags } from './tls-options.ts'
import { CommandError, EXIT_CODES, OUTPUT_FORMATS, UsageError, setOutputFormat, setQuiet, warn } from './output.ts'
import { parseDurationOption } from './duration.ts'
import { BrokerResponseError, expectOutages, profileOf } from './api-client.ts'
import { loadCommands } from './command-modules.ts'
import { explainGuess, explainParentHelp } from './guesses.ts'
import { groupCommandsInHelp } from './help-groups.ts'
import { warnOfRepeatedOptions } from './repeated-options.ts'

/**
 * Builds the Commander program. If `commandName` is a top-level command, the program may lack the other commands.
 * Otherwise it has all of them.
 */
export async function buildProgram(version: string, commandName = ''): Promise<Command> {
  const program = new Command('naru')
    .description('A message queue and event log with an HTTP API, in one executable.')
    .version(version, '--version')
    .addHelpText(
      'after',
      `
Quick start:
  naru serve &               # listens on localhost:7070, stores data in ./data
  naru ready --wait 10s
  curl -d hello localhost:7070/v1/topics/hi/records
  curl localhost:7070/v1/topics/hi/records
  naru consume hi --follow
  naru job add mail 'to ann'
  naru work mail -- cat

Troubleshooting:
  naru cluster health        # lists current problems and how to fix them

Select a broker with --server, NARU_SERVER or naru profile. If you list several
URLs, separated by commas, the command uses the first broker that is ready.
Commands that accept --json also accept -o json, -o ndjson, -o table and -o wide
(a table that is not truncated to the terminal width).

Exit codes:
  0  success                   4    authentication or permission error
  1  failure                   5    broker busy or unreachable; retry later
  2  invalid arguments         6    naru apply --dry-run found changes
  3  health check failed       78   invalid settings or data directory
                               130  interrupted`,
    )
  for (const addCommands of await loadCommands(commandName)) addCommands(program)
  addSharedOptions(program)
  program.hook('preAction', (_, command) => {
    const { quiet, server, ...tlsFlags } = command.opts<TlsFlags & { quiet?: boolean; server?: string }>()
    // `naru profile add` must be able to replace a profile whose CA file is gone. Its own --ca is validated here.
    const ca = command.parent?.name() === 'profile' ? undefined : profileOf(server)?.ca
    applyTlsFlags({ ...(ca !== undefined && { ca }), ...tlsFlags })
    if (quiet === true) setQuiet()
    if (waitsOrFollows(command)) expectOutages()
  })
  warnOfRepeatedOptions(program)
  groupCommandsInHelp(program)
  overrideExit(program)
  return program
}

/** Runs the command that `args` names and returns its exit code. `main.ts` is the only caller. */
export async function runProgram(args: readonly string[], version: string): Promise<number> {
  let program = await buildProgram(version, args[0])
  // The suggestion for an unknown subcommand can name any other command.
  if (hasUnknownSubcommand(program, args)) program = await buildProgram(version)
  // Errors that are thrown outside the command's promise are reported in the same way as errors of the command. `naru
  // serve` replaces these handlers with its own, which shut the broker down gracefully.
  const fail = (error: unknown): void => {
    printError(error)
    process.exit(1)
  }
  process.on('uncaughtException', fail)
  process.on('unhandledRejection', fail)
  try {
    await program.parseAsync(applyOutputOption(args), { from: 'user' })
    return Number(process.exitCode ?? 0)
  } catch (error) {
    if (error instanceof CommanderError) {
      const hint = error.code.startsWith('commander.help') ? explainParentHelp(program, args) : null
      if (hint !== null) warn(escapeControlChars(hint))
      return error.exitCode === 0 ? 0 : 2
    }
    printError(error)
    return error instanceof CommandError ? error.exitCode : EXIT_CODES.failed
  }
}

/** Commands share these option names, so a new command needs no further code. `--wait 0s` does not wait. */
function waitsOrFollows(command: Command): boolean {
  const { wait, follow, watch } = command.opts<{ wait?: string | number; follow?: true; watch?: true }>()
  return follow === true || watch === true || Number.parseFloat(String(wait)) > 0
}

function hasUnknownSubcommand(program: Command, [name, subcommandName]: readonly string[]): boolean {
  const subcommands = program.commands.find((command) => command.name() === name)?.commands ?? []
  return subcommands.length > 0 && !subcommands.some((command) => command.name() === subcommandName)
}

/**
 * Applies `-o FORMAT` and removes it from the arguments, replacing `json` and `ndjson` with `--json`. Ignores arguments
 * after `--`, which belong to another program, and the `-o` of `naru debug bundle`, which names a file.
 */
function applyOutputOption(args: readonly string[]): string[] {
  const at = args.findIndex((arg) => /^(?:-o|--output(?:=|$)|--$)/.test(arg))
  if (at < 0 || args[at] === '--' || args[0] === 'debug') return [...args]
  const attached = args[at].replace(/^(?:--output|-o)=?/, '')
  const form = OUTPUT_FORMATS.find((one) => one === (attached || args[at + 1]))
  if (form === undefined) {
    // An argument that only starts with `-o` may be the value of another option.
    if (attached !== '') return [...args]
    throw new UsageError('-o must be table, wide, json or ndjson')
  }
  setOutputFormat(form)
  return args.toSpliced(at, attached === '' ? 2 : 1, ...(form.endsWith('json') ? ['--json'] : []))
}

/** Prints an error without a stack trace. The message may span several lines only if a CLI command created it. */
function printError(error: unknown): void {
  const message = error instanceof Error ? error.message : String(error)
  const isOwn = error instanceof CommandError
  if (error instanceof BrokerResponseError)
    warn(escapeControlChars(message + hintFor(error) + formatErrorSuffix(error)))
  else warn(isOwn ? escapeControlCharsPerLine(message) : escapeControlChars(message))
}

/** Returns a hint for CLI users if the broker's error message explains only how to fix the problem over HTTP. */
function hintFor({ code }: BrokerResponseError): string {
  return code === 'token-missing' ? ' To send an API key from the CLI, pass --key-file or set NARU_KEY_FILE.' : ''
}

/** Formats the error code (for scripts) and the request ID (for searching the broker's log). */
function formatErrorSuffix({ code, requestId }: BrokerResponseError): string {
  if (code === '') return ''
  return requestId === null ? ` (${code})` : ` (${code}, request ${requestId})`
}

/** Commands that run indefinitely or have their own time limit. */
const LONG_RUNNING_COMMANDS = new Set(['produce', 'consume', 'work', 'bench'])

/** Adds the TLS options to every command that contacts a broker, and `--timeout` unless it is long-running. */
function addSharedOptions(command: Command, isLongRunning = false): void {
  if (command.name() === 'profile') return
  if (command.options.some(({ long }) => long === '--server')) {
    addTlsOptions(command)
    if (!isLongRunning)
      command.option('--timeout <duration>', 'timeout for each request, such as 10s', parseDurationOption)
  }
  for (const sub of command.commands) addSharedOptions(sub, isLongRunning || LONG_RUNNING_COMMANDS.has(sub.name()))
}

/**
 * Makes Commander print a usage error as one line and throw instead of exiting, including in subcommands, so that
 * `runProgram` chooses the exit code.
 */
function overrideExit(command: Command): void {
  command.exitOverride().configureOutput({
    outputError: (text) => {
      const message = text
        .trim()
        .replace(/^error: /, '')
        .replaceAll('\n', ' ')
      warn(`${escapeControlChars(explainGuess(command, message))} (run naru help for usage)`)
    },
  })
  for (const sub of command.commands) overrideExit(sub)
}
