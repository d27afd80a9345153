// What cannot be undone is asked for: on a terminal by typing the name of what it is done to, in a script by `--yes`.

import { isatty } from 'node:tty'
import { CommandFailed, Misused } from './output.ts'

const STANDARD_INPUT = 0

export const YES = ['--yes', 'do not ask; needed where there is no terminal'] as const

/** Returns when it may be done. `question` is called only where somebody is asked, and may find out what would be lost. */
export async function confirm(
  { yes }: { readonly yes?: boolean },
  name: string,
  question: () => string | Promise<string>,
): Promise<void> {
  if (yes === true) return
  if (!isatty(STANDARD_INPUT)) {
    throw new Misused('this cannot be undone, and there is no terminal to ask on: add --yes')
  }
  if (prompt(`${await question()} Type "${name}":`) !== name) throw new CommandFailed('nothing was done')
}
