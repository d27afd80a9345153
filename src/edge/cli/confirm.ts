// Confirms actions that cannot be undone. On a terminal, the user must type the name of the target. Scripts are not
// prompted.

import { isatty } from 'node:tty'
import { CommandError } from './output.ts'

const STANDARD_INPUT = 0

export const SKIP_CONFIRMATION_OPTION = [
  '--yes',
  'skip the confirmation prompt (the prompt appears only if standard input is a terminal)',
] as const

/**
 * Prompts the user to type `name` and throws if the input differs. `question` is called only if a prompt is shown, so
 * it may query the broker for the data that would be lost. It returns null if there is nothing to confirm.
 */
export async function confirmByTypingName(
  { yes }: { readonly yes?: boolean },
  name: string,
  question: () => string | Promise<string | null>,
): Promise<void> {
  if (yes === true || !isatty(STANDARD_INPUT)) return
  const text = await question()
  if (text !== null && prompt(`${text} Type "${name}" to confirm:`) !== name)
    throw new CommandError('cancelled; nothing was changed')
}
