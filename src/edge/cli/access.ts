// `naru access check`: reports whether a principal may perform an action, and why, without performing it. If the action
// is denied, the exit code is the same as for any unauthorized command.

import type { Command } from 'commander'
import { escaped } from '../../core/base/index.ts'
import { EXIT, print, printJson } from './output.ts'
import { KEY_FILE, Remote, type RemoteOptions, SERVER_DEFAULT } from './remote.ts'

interface CheckOptions extends RemoteOptions {
  topic?: string
  group?: string
  principal?: string
  json?: boolean
}

export function addAccessCommand(program: Command): void {
  program
    .command('access')
    .description('check permissions')
    .command('check <action>')
    .description(
      'check whether an action is allowed on a topic, a group or the cluster; exit with code 4 if it is denied',
    )
    .option('--topic <topic>', 'topic to check')
    .option('--group <group>', 'consumer group to check; without --topic or --group, the cluster is checked')
    .option('--principal <name>', 'principal to check, such as key:ID (default: the caller)')
    .option('--server <url>', 'broker URL', SERVER_DEFAULT)
    .option(...KEY_FILE)
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  naru access check write --topic orders --key-file shop.key')
    .action(check)
}

async function check(action: string, options: CheckOptions): Promise<void> {
  const { topic, group, principal } = options
  const asked = { action, topic, group, principal }
  const told = await new Remote(options).call<{ allowed: boolean; because: string }>('POST', '/v1/access/check', asked)
  if (options.json === true) await printJson(told)
  else await print(`${told.allowed ? 'yes' : 'no'}: ${escaped(told.because)}\n`)
  if (!told.allowed) process.exitCode = EXIT.notAllowed
}
