// What cannot be undone is asked for: on a terminal by typing the name of what it is done to, in a script by `--yes`.

import { isatty } from 'node:tty'
import { CommandFailed, Misused } from './output.ts'

const STANDARD_INPUT = 0

export const YES = ['--yes', 'skip the confirmation prompt (required if standard input is not a terminal)'] as const

/** Returns when it may be done. `question` is called only where somebody is asked, and may find out what would be lost. */
export async function confirm(
  { yes }: { readonly yes?: boolean },
  name: string,
  question: () => string | Promise<string>,
): Promise<void> {
  if (yes === true) return
  if (!isatty(STANDARD_INPUT)) {
    throw new Misused('this action cannot be undone. Standard input is not a terminal, so pass --yes to confirm.')
  }
  if (prompt(`${await question()} Type "${name}" to confirm:`) !== name)
    throw new CommandFailed('cancelled; nothing was changed')
}
