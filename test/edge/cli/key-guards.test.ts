// Tests that a key is not created with an expiry that the command cannot read, because it would never expire.

import { expect, test } from 'bun:test'
import { Command } from 'commander'
import { addKeyCommand } from '../../../src/edge/cli/key.ts'

function parseExpiry(text: string): number {
  const program = new Command().exitOverride().configureOutput({ writeErr() {} })
  addKeyCommand(program)
  const create = program.commands[0].commands.find((command) => command.name() === 'create')!
  create.parseOptions(['--expires', text])
  return create.opts().expires
}

test.each(['90days', 'never', '2001-01-01T00:00:00Z'])('--expires refuses %s', (text) => {
  expect(() => parseExpiry(text)).toThrow('such as 90d')
})

test('--expires takes a duration or a future time', () => {
  expect(Math.round((parseExpiry('90d') - Date.now()) / 86_400_000)).toBe(90)
  expect(parseExpiry('2999-01-01T00:00:00Z')).toBe(Date.UTC(2999, 0))
})
