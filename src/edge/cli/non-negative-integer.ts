// Parses a Commander option whose value must be a non-negative integer.

import { InvalidArgumentError } from 'commander'

export function parseNonNegativeIntegerOption(text: string): number {
  if (!/^[0-9]{1,15}$/.test(text)) throw new InvalidArgumentError('Expected a non-negative integer.')
  return Number(text)
}
