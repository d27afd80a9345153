// Parses duration options into milliseconds. As in the HTTP API, a duration requires a unit.

import { InvalidArgumentError } from 'commander'
import { parseDurationMs } from '../wire/index.ts'

export function parseDurationOption(text: string): number {
  const ms = parseDurationMs(text)
  if (ms === null) throw new InvalidArgumentError('Expected a duration with a unit, such as 30s or 5m.')
  return ms
}
