// `naru access check`: reports whether a principal may perform an action, and why, without performing it. If the action
// is denied, the exit code is the same as for any unauthorized command.

import type { Command } from 'commander'
import type { AccessTold } from '../../../openapi/client/types.gen.ts'
import { escapeControlChars } from '../../core/foundation/base/index.ts'
import { EXIT_CODES, print, printJson } from './output.ts'
import { ApiClient, type ApiClientOptions } from './api-client.ts'
import { addConnectionOptions } from './remote-command.ts'

interface CheckOptions extends ApiClientOptions {
  topic?: string
  group?: string
  principal?: string
  json?: boolean
}

export function addAccessCommand(program: Command): void {
  const command = program
    .command('access')
    .description('check permissions')
    .command('check <action>')
    .description(
      'check whether an action is allowed on a topic, a group or the cluster; exit with code 4 if it is denied',
    )
    .option('--topic <topic>', 'topic to check')
    .option('--group <group>', 'consumer group to check; without --topic or --group, the cluster is checked')
    .option('--principal <name>', 'principal to check, such as key:ID (default: the caller)')
  addConnectionOptions(command)
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  naru access check write --topic orders --key-file shop.key')
    .action(checkAccess)
}

async function checkAccess(action: string, options: CheckOptions): Promise<void> {
  const { topic, group, principal } = options
  const request = { action, topic, group, principal }
  const result = await new ApiClient(options).call<AccessTold>('POST', '/v1/access/check', request)
  if (options.json === true) await printJson(result)
  else await print(`${result.allowed ? 'yes' : 'no'}: ${escapeControlChars(result.because)}\n`)
  if (!result.allowed) process.exitCode = EXIT_CODES.notAllowed
}
