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
function validateCommandLine(line: string): string {
  const words = line
    .replaceAll(/PARTITION|OFFSET/g, '0')
    .split(' ')
    .slice(1)
  let command: Command = buildProgram('')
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

test('every command recommended by a health finding exists and has valid arguments', () => {
  const lines = kinds.flatMap(({ means, doNext, prevent }) =>
    [means, doNext, prevent].flatMap((text) => [...text.matchAll(/`(naru [^`]+)`/g)].map(([, line]) => line)),
  )
  expect(lines.length).toBeGreaterThan(10)
  expect(lines.map(validateCommandLine).filter((found) => found !== 'good')).toEqual([])
  expect(validateCommandLine('naru queue describe TOPIC')).toContain('other arguments')
  expect(validateCommandLine('naru cluster mend')).toContain('no such command')
})
