// Checks the output of every command on an 80-column terminal.

import { expect, test } from 'bun:test'
import type { Command } from 'commander'
import { buildProgram } from '../../../src/edge/cli/program.ts'
import { SKIPS_REPETITIONS } from '../../support/repetitions.ts'
import { expectTranscript, TRANSCRIPT_COMMANDS } from './transcript.ts'

function listLeafCommands(command: Command): string[] {
  if (command.commands.length === 0) return [command.name()]
  return command.commands.flatMap(listLeafCommands).map((rest) => `${command.name()} ${rest}`)
}

test('the transcript covers every command except the internal __complete', async () => {
  const untyped = listLeafCommands(await buildProgram('')).filter(
    (name) => !TRANSCRIPT_COMMANDS.some((line) => `${line} `.startsWith(`${name} `)),
  )
  expect(untyped).toEqual(['naru __complete'])
})

// tables-wide.test.ts runs the same commands at another width.
test.skipIf(SKIPS_REPETITIONS)(
  'command output at 80 columns matches the expected transcript',
  () => expectTranscript(80, false),
  600_000,
)
