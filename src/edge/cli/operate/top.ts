// `naru top`: shows the brokers, the busiest topics, the groups with the highest lag and the cluster's health. It
// redraws every two seconds on the terminal's alternate screen and restores the terminal on exit. Without a terminal,
// it prints one snapshot.

import type { Command } from 'commander'
import { escapeControlChars } from '../../../core/foundation/base/index.ts'
import { CommandError, EXIT_CODES, isTerminal, print, printJson, tableWidthMax } from '../output.ts'
import { BrokerResponseError, ApiClient, type ApiClientOptions } from '../api-client.ts'
import { addConnectionOptions, CLUSTER_SERVER_OPTION_HELP } from '../remote-command.ts'
import { INITIAL_TOP_VIEW, TOP_KEY_HELP, splitKeyPresses, type TopViewState, applyKeyPress } from './top-keys.ts'
import { fetchTopSnapshot, renderTopSnapshot, type TopScreen, renderTopScreen } from './top-screen.ts'

interface TopOptions extends ApiClientOptions {
  json?: boolean
  once?: boolean
}

const REFRESH_INTERVAL_MS = 2_000
const ROWS_WITHOUT_TERMINAL = 20
const ENTER_ALTERNATE_SCREEN = '\x1b[?1049h\x1b[?25l'
const LEAVE_ALTERNATE_SCREEN = '\x1b[?25h\x1b[?1049l'

export function addTopCommand(program: Command): void {
  const command = program
    .command('top')
    .description(
      'show live throughput for brokers and the busiest topics, and the consumer groups with the highest lag',
    )
  addConnectionOptions(command, CLUSTER_SERVER_OPTION_HELP)
    .option('--once', 'print one snapshot and exit')
    .option('--json', 'print one snapshot as JSON and exit')
    .addHelpText(
      'after',
      `
Keys:
  t, g, b          show only topics, groups or brokers
  s                sort topics by bytes in, bytes out or size
  /                filter by name
  Up, Down, k, j   select a row
  Enter            show details of the selected row
  Esc              go back
  q                quit`,
    )
    .action(top)
}

async function top(options: TopOptions): Promise<void> {
  const remote = new ApiClient(options)
  const seen = await fetchTopSnapshot(remote, INITIAL_TOP_VIEW, ROWS_WITHOUT_TERMINAL)
  if (options.json === true) return printJson(seen)
  if (options.once !== true && isTerminal && process.stdin.isTTY) return watch(remote)
  await print(`${renderTopSnapshot(seen, INITIAL_TOP_VIEW.sort, tableWidthMax()).join('\n')}\n`)
}

/** Runs the interactive loop. A key press abandons any pending request, so that a hung broker cannot block input. */
async function watch(remote: ApiClient): Promise<void> {
  let view = INITIAL_TOP_VIEW as TopViewState | null
  let names: readonly string[] = []
  let changed = Promise.withResolvers<null>()
  const { stdin, stdout } = process
  stdin.setRawMode(true)
  stdin.resume()
  stdin.on('data', (typed: Buffer) => {
    for (const key of splitKeyPresses(typed.toString())) view &&= applyKeyPress(view, key, names)
    changed.resolve(null)
  })
  await print(ENTER_ALTERNATE_SCREEN)
  try {
    while (view !== null) {
      changed = Promise.withResolvers()
      // A terminal of unknown size reports 0. The last line is reserved for the key help.
      const [height, width] = [(stdout.rows || 24) - 1, stdout.columns || 80]
      const foot = formatFooter(view)
      const screen = await Promise.race([
        renderTopScreen(remote, view, height, width).catch(failureScreen),
        changed.promise,
      ])
      if (screen === null) continue
      names = screen.names
      const lines = screen.lines.slice(0, height).map((line) => `\x1b[K${line.slice(0, width)}\r\n`)
      await print(`\x1b[H${lines.join('')}\x1b[J\x1b[${height + 1}H${foot.slice(0, width - 1)}`)
      const timer = setTimeout(changed.resolve, REFRESH_INTERVAL_MS, null)
      await changed.promise
      clearTimeout(timer)
    }
  } finally {
    await print(LEAVE_ALTERNATE_SCREEN)
    stdin.setRawMode(false)
    stdin.pause()
  }
}

function formatFooter({ filter, isTyping }: TopViewState): string {
  if (isTyping) return `/${filter}_`
  return filter === '' ? TOP_KEY_HELP : `/${filter}  ${TOP_KEY_HELP}`
}

/**
 * Builds a screen that shows an expected error, so that the command does not exit. For example, the broker may be
 * restarting, the selected item may have been deleted, or the user may lack permission to see it. Rethrows unexpected
 * errors.
 */
function failureScreen(error: unknown): TopScreen {
  const isRecoverable =
    error instanceof BrokerResponseError || (error instanceof CommandError && error.exitCode === EXIT_CODES.tryAgain)
  if (!isRecoverable) throw error
  return { lines: [escapeControlChars(error.message), '', 'Retrying every 2 seconds.'], names: [] }
}
