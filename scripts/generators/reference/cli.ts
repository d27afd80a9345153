// The reference page for the command line, from the same definitions as `naru help`.

import type { Command } from 'commander'
import { buildProgram } from '../../../src/edge/cli/program.ts'
import { joinMarkdownBlocks, toMarkdownSentence } from './markdown.ts'

const HELP_WIDTH = 100

export async function renderCliPage(): Promise<string> {
  return joinMarkdownBlocks(
    '# Command line',
    'This page shows the output of `--help` for each command. See [Running a broker](../operations/running.md#the-command-line) ' +
      'for profiles and exit codes.',
    ...(await buildProgram('')).commands.flatMap((command) => renderCommandSections(command, 2)),
  )
}

function renderCommandSections(command: Command, depth: number): string[] {
  const heading = `${'#'.repeat(depth)} ${commandPath(command)}`
  const about = toMarkdownSentence(command.description())
  if (command.name() === 'serve') return [heading, `${about} See [Server settings](server-settings.md).`]
  if (command.commands.length > 0)
    return [heading, about, ...command.commands.flatMap((sub) => renderCommandSections(sub, 3))]
  return [heading, `\`\`\`text\n${captureHelpText(command)}\n\`\`\``]
}

function commandPath(command: Command): string {
  return command.parent === null ? command.name() : `${commandPath(command.parent)} ${command.name()}`
}

function captureHelpText(command: Command): string {
  let help = ''
  command.configureOutput({ writeOut: (text) => (help += text), getOutHelpWidth: () => HELP_WIDTH }).outputHelp()
  return help.trim()
}
