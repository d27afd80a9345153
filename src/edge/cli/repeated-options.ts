// Warns when a repeated option replaces its earlier value. The last value wins, because scripts use that to override.

import type { Command } from 'commander'
import { warn } from './output.ts'

export function warnOfRepeatedOptions(command: Command): void {
  // A broker's output is a structured log, and wrappers routinely override its flags.
  if (command.name() === 'serve') return
  for (const option of command.options) {
    if (!option.required || option.variadic) continue
    let earlier: string | undefined
    command.on(`option:${option.name()}`, (text: string) => {
      const isRepeated = earlier !== undefined && earlier !== text
      earlier = text
      if (!isRepeated) return
      // The value of an option that collects its arguments differs from that of the last argument alone.
      const alone: unknown = option.parseArg === undefined ? text : option.parseArg(text, option.defaultValue)
      if (Bun.deepEquals(alone, command.getOptionValue(option.attributeName())))
        warn(`${option.long} is given more than once, and only its last value is used`)
    })
  }
  command.commands.forEach(warnOfRepeatedOptions)
}
