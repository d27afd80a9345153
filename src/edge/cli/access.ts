// naru access check: whether somebody may do something, and why. Nothing is done; the exit code is that of a command that is not allowed.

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
    .description('who may do what')
    .command('check <action>')
    .description('whether an action on a topic, a group or the cluster is allowed; exits with 4 where it is not')
    .option('--topic <topic>', 'on this topic')
    .option('--group <group>', 'on this group; with neither, on the cluster')
    .option('--principal <name>', 'for another one than you, such as key:ID')
    .option('--server <url>', 'the broker', SERVER_DEFAULT)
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
