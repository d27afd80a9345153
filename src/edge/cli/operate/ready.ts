// `naru ready`: exits with code 0 once the broker is ready to serve requests. Used by systemd units, container health
// checks and startup scripts.

import type { Command } from 'commander'
import { CommandError, EXIT_CODES } from '../output.ts'
import { ApiClient, type ApiClientOptions } from '../api-client.ts'
import { addConnectionOptions } from '../remote-command.ts'
import { parseDurationOption } from '../duration.ts'

interface ReadyOptions extends ApiClientOptions {
  /** How long to keep retrying, in milliseconds. */
  wait: number
  inSync?: boolean
}

const RETRY_INTERVAL_MS = 200

export function addReadyCommand(program: Command): void {
  const command = program
    .command('ready')
    .description('check whether the broker is ready; exit with code 0 if it is and 5 if it is not')
    .option(
      '--wait <duration>',
      'keep retrying for this long, such as 30s; recovery after a power loss can take minutes',
      parseDurationOption,
      0,
    )
    .option(
      '--in-sync',
      'also require that the broker has rejoined the in-sync replicas of its partitions since it started',
    )
  addConnectionOptions(command).action(async ({ wait, inSync = false, ...options }: ReadyOptions) => {
    const remote = new ApiClient(options)
    const untilMs = performance.now() + wait
    for (;;) {
      try {
        await remote.send(inSync ? '/readyz?inSync=true' : '/readyz', { method: 'GET' })
        return
      } catch (error) {
        const isRetryable = error instanceof CommandError && error.exitCode === EXIT_CODES.tryAgain
        if (!isRetryable || performance.now() >= untilMs) throw error
      }
      await Bun.sleep(RETRY_INTERVAL_MS)
    }
  })
}
