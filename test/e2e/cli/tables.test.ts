// What every command prints on a terminal of 80 columns.

import { expect, test } from 'bun:test'
import type { Command } from 'commander'
import { programOf } from '../../../src/edge/cli/program.ts'
import { expectTranscript, LINES } from './transcript.ts'

function commandsOf(command: Command): string[] {
  if (command.commands.length === 0) return [command.name()]
  return command.commands.flatMap(commandsOf).map((rest) => `${command.name()} ${rest}`)
}

test('no command is left out, but the one that shells call', () => {
  const untyped = commandsOf(programOf('')).filter((name) => !LINES.some((line) => `${line} `.startsWith(`${name} `)))
  expect(untyped).toEqual(['naru __complete'])
})

test('every command at 80 columns', () => expectTranscript(80, false), 600_000)
