// Checks that the commands recommended by health findings, alerts and runbooks exist and have valid arguments and
// options.

import { expect, test } from 'bun:test'
import type { Command } from 'commander'
import {
  HEALTH_FINDING_CATALOGUE,
  type HealthFindingDefinition,
  METRIC_ALERT_CATALOGUE,
} from '../../../src/core/health/index.ts'
import { buildProgram } from '../../../src/edge/cli/program.ts'

const kinds: readonly HealthFindingDefinition[] = [
  ...Object.values(HEALTH_FINDING_CATALOGUE),
  ...Object.values(METRIC_ALERT_CATALOGUE),
]

/** Validates a command line against the CLI definition. Returns a description of the error, or `good`. */
async function validateCommandLine(line: string): Promise<string> {
  const words = line
    .replaceAll(/PARTITION|OFFSET/g, '0')
    .split(' ')
    .slice(1)
  let command: Command = await buildProgram('')
  for (let sub; (sub = command.commands.find((one) => one.name() === words[0])) !== undefined; words.shift()) {
    command = sub
  }
  if (words.includes('--help')) return 'good'
  const { operands, unknown } = command.parseOptions(words)
  const needed = command.registeredArguments.filter(({ required }) => required).length
  if (command.commands.length > 0) return `${line}: no such command`
  const fits = operands.length >= needed && operands.length <= command.registeredArguments.length
  return unknown.length > 0 || !fits ? `${line}: other arguments` : 'good'
}

test('every command recommended by a health finding exists and has valid arguments', async () => {
  const lines = kinds.flatMap(({ means, doNext, prevent }) =>
    [means, doNext, prevent].flatMap((text) => [...text.matchAll(/`(naru [^`]+)`/g)].map(([, line]) => line)),
  )
  expect(lines.length).toBeGreaterThan(10)
  expect((await Promise.all(lines.map(validateCommandLine))).filter((found) => found !== 'good')).toEqual([])
  expect(await validateCommandLine('naru topic describe')).toContain('other arguments')
  expect(await validateCommandLine('naru cluster mend')).toContain('no such command')
})

test('every top-level command is defined when the program is built for that command', async () => {
  for (const command of (await buildProgram('')).commands) {
    const { commands } = await buildProgram('', command.name())
    expect(commands.find((one) => one.name() === command.name())?.helpInformation()).toBe(command.helpInformation())
  }
  expect((await buildProgram('', 'topic')).commands).toHaveLength(1)
})
