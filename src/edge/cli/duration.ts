// Parses duration options into milliseconds. As in the HTTP API, a duration requires a unit.

import { InvalidArgumentError } from 'commander'
import { durationMs } from '../wire/index.ts'

export function durationOf(text: string): number {
  const ms = durationMs(text)
  if (ms === null) throw new InvalidArgumentError('Expected a duration with a unit, such as 30s or 5m.')
  return ms
}
