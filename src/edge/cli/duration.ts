// Parses duration and time options into milliseconds. As in the HTTP API, a duration requires a unit.

import { InvalidArgumentError } from 'commander'
import { parseDurationMs } from '../wire/index.ts'

export function parseDurationOption(text: string): number {
  const ms = parseDurationMs(text)
  if (ms === null) throw new InvalidArgumentError('Expected a duration with a unit, such as 30s or 5m.')
  return ms
}

/** Parses an ISO 8601 date, or a time with its zone, into Unix milliseconds. Returns NaN if it is invalid. */
export function parseIsoTime(text: string): number {
  return /^\d{4}-\d\d-\d\d(?:T[\d:.]+(?:Z|[+-]\d\d:\d\d))?$/.test(text) ? Date.parse(text) : Number.NaN
}
