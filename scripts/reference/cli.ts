// The reference page for the command line, from the same definitions as `naru help`.

import type { Command } from 'commander'
import { programOf } from '../../src/edge/cli/program.ts'
import { blocks, sentence } from './markdown.ts'

const HELP_WIDTH = 100

export function cliPage(): string {
  return blocks(
    '# Command line',
    'This page shows the output of `--help` for each command. See [Running a broker](../operations/running.md#the-command-line) ' +
      'for profiles and exit codes.',
    ...programOf('').commands.flatMap((command) => sectionsOf(command, 2)),
  )
}

function sectionsOf(command: Command, depth: number): string[] {
  const heading = `${'#'.repeat(depth)} ${pathOf(command)}`
  const about = sentence(command.description())
  if (command.name() === 'serve') return [heading, `${about} See [Server settings](server-settings.md).`]
  if (command.commands.length > 0) return [heading, about, ...command.commands.flatMap((sub) => sectionsOf(sub, 3))]
  return [heading, `\`\`\`text\n${helpOf(command)}\n\`\`\``]
}

function pathOf(command: Command): string {
  return command.parent === null ? command.name() : `${pathOf(command.parent)} ${command.name()}`
}

function helpOf(command: Command): string {
  let help = ''
  command.configureOutput({ writeOut: (text) => (help += text), getOutHelpWidth: () => HELP_WIDTH }).outputHelp()
  return help.trim()
}
