// Confirmation of actions that cannot be undone. On a terminal the user types the name of the target. Scripts are not prompted.

import { isatty } from 'node:tty'
import { CommandFailed } from './output.ts'

const STANDARD_INPUT = 0

export const YES = ['--yes', 'skip the confirmation prompt (shown only if standard input is a terminal)'] as const

/** Returns when it may be done. `question` is called only where somebody is asked, and may find out what would be lost. */
export async function confirm(
  { yes }: { readonly yes?: boolean },
  name: string,
  question: () => string | Promise<string>,
): Promise<void> {
  if (yes === true || !isatty(STANDARD_INPUT)) return
  if (prompt(`${await question()} Type "${name}" to confirm:`) !== name)
    throw new CommandFailed('cancelled; nothing was changed')
}
