// `naru ready`: exits with code 0 once the broker is ready to serve requests. Used by systemd units, container health
// checks and startup scripts.

import type { Command } from 'commander'
import { CommandFailed, EXIT } from '../output.ts'
import { KEY_FILE, Remote, type RemoteOptions, SERVER_DEFAULT } from '../remote.ts'
import { durationOf } from '../duration.ts'

interface ReadyOptions extends RemoteOptions {
  /** How long to keep retrying, in milliseconds. */
  wait: number
}

const AGAIN_MS = 200

export function addReadyCommand(program: Command): void {
  program
    .command('ready')
    .description('check whether the broker is ready; exit with code 0 if it is and 5 if it is not')
    .option(
      '--wait <duration>',
      'keep retrying for this long, such as 30s; recovery after a power loss can take minutes',
      durationOf,
      0,
    )
    .option('--server <url>', 'broker URL', SERVER_DEFAULT)
    .option(...KEY_FILE)
    .action(async ({ wait, ...options }: ReadyOptions) => {
      const remote = new Remote(options)
      const untilMs = performance.now() + wait
      for (;;) {
        try {
          await remote.send('/readyz', { method: 'GET' })
          return
        } catch (error) {
          const mayCome = error instanceof CommandFailed && error.exitCode === EXIT.tryAgain
          if (!mayCome || performance.now() >= untilMs) throw error
        }
        await Bun.sleep(AGAIN_MS)
      }
    })
}
