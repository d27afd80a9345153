// Declares `naru apply` and `naru export`. Their code is loaded on demand, because it includes the schemas of the API.

import type { Command } from 'commander'
import { QUIET_OPTION } from '../output.ts'
import { CLUSTER_SERVER_OPTION_HELP, createRemoteSubcommandFactory } from '../remote-command.ts'
import { STRICT_OPTION } from '../changes.ts'
import type { ApplyOptions, ExportOptions } from './actions.ts'

export function addApplyCommands(program: Command): void {
  const add = createRemoteSubcommandFactory(program, { serverHelp: CLUSTER_SERVER_OPTION_HELP })
  add('apply <file>', 'create and update the topics, queues, webhooks and schedules in a YAML or JSON file')
    .option('--dry-run', 'only print the changes, and exit with code 6 if there are any')
    .option('--prune', 'delete the undeclared queues, webhooks and schedules of declared topics')
    .option('--yes', 'confirm changes that may discard data or weaken its protection')
    .option(...STRICT_OPTION)
    .option('--secrets-dir <folder>', 'save the URLs of new webhooks and the signing secrets of new push queues here')
    .option(...QUIET_OPTION)
    .addHelpText('after', '\nThe file name - means standard input.\n\nExample:\n  naru apply naru.yaml --dry-run')
    .action(async (file: string, options: ApplyOptions) => (await import('./actions.ts')).applyManifest(file, options))
  add('export [topics...]', 'print topics with their queues, webhooks and schedules as a file for naru apply')
    .option('--push-urls', 'print the URLs of push queues, which may contain tokens, instead of variable names')
    .addHelpText('after', '\nExample:\n  naru export > naru.yaml')
    .action(async (topics: string[], options: ExportOptions) =>
      (await import('./actions.ts')).exportManifest(topics, options),
    )
}
