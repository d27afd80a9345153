// Declares the options that select a broker and an API key. `program.ts` adds `--ca` and `--timeout` to every command
// that has them.

import type { Command } from 'commander'
import { DEFAULT_SERVER_URL, KEY_FILE_VARIABLE } from './api-client.ts'

/** The help text of `--server` for commands that act on the whole cluster. */
export const CLUSTER_SERVER_OPTION_HELP = 'URL of any broker in the cluster'

/** Adds `--server` and `--key-file`. The help lists them after the options that the command already has. */
export function addConnectionOptions(command: Command, serverHelp = 'broker URL'): Command {
  return command
    .option('--server <url>', serverHelp, DEFAULT_SERVER_URL)
    .option('--key-file <file>', `file that contains the API key (or set ${KEY_FILE_VARIABLE})`)
}

/** Adds a subcommand that contacts a broker, and returns it. */
export type AddRemoteSubcommand = (usage: string, description: string) => Command

interface RemoteSubcommandOptions {
  /** The help text of `--server`. */
  readonly serverHelp?: string
  /** Whether every subcommand accepts `--json`. Defaults to true. */
  readonly json?: boolean
}

/** Returns a function that adds subcommands to `parent`, each with `--server`, `--key-file` and `--json`. */
export function createRemoteSubcommandFactory(
  parent: Command,
  { serverHelp, json = true }: RemoteSubcommandOptions = {},
): AddRemoteSubcommand {
  return (usage, description) => {
    const command = addConnectionOptions(parent.command(usage).description(description), serverHelp)
    return json ? command.option('--json', 'print JSON') : command
  }
}
