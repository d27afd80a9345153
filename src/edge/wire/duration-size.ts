// Parses durations and sizes in query parameters, which must be an integer with a unit. A bare number is rejected,
// because `wait=30` could mean seconds or milliseconds and a wrong guess would go unnoticed.

import { Problem } from './problems/problem.ts'

const MS_BY_UNIT: Readonly<Record<string, number>> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 }
const BYTES_BY_UNIT: Readonly<Record<string, number>> = { B: 1, KiB: 1024, MiB: 1024 ** 2, GiB: 1024 ** 3 }
const AMOUNT = /^([0-9]{1,16})([A-Za-z]+)$/

/** Parses a duration to milliseconds. Returns null if the text is invalid. */
export function parseDurationMs(text: string): number | null {
  return parseWithUnit(text, MS_BY_UNIT)
}

/** Parses a size to bytes. Returns null if the text is invalid. */
export function parseSizeBytes(text: string): number | null {
  return parseWithUnit(text, BYTES_BY_UNIT)
}

export function invalidDurationProblem(name: string): Problem {
  return new Problem('malformed', `${name} must be a duration with a unit, such as 250ms, 30s, 5m, 2h or 7d`, {
    parameter: name,
  })
}

export function invalidSizeProblem(name: string): Problem {
  return new Problem('malformed', `${name} must be a size with a unit, such as 512B, 64KiB or 1MiB`, {
    parameter: name,
  })
}

/** Parses an integer with one of the given units. Returns null if it is invalid or exceeds the safe integer range. */
function parseWithUnit(text: string, units: Readonly<Record<string, number>>): number | null {
  const match = AMOUNT.exec(text)
  if (match === null || !Object.hasOwn(units, match[2])) return null
  const value = Number(match[1]) * units[match[2]]
  return Number.isSafeInteger(value) ? value : null
}

/** The kinds of amounts, with the names of their settings and the pattern of their values. */
export const AMOUNTS = [
  { names: /Ms(?:Max|Min)?$/, pattern: '^[0-9]+(ms|s|m|h|d)$', parse: parseDurationMs },
  { names: /Bytes(?:Max|Min)?$/, pattern: '^[0-9]+(B|KiB|MiB|GiB)$', parse: parseSizeBytes },
]

/** Parses the value of a setting that is given with a unit, such as `30d`. Returns null if it is not. */
export function parseAmount(name: string, text: string): number | null {
  return AMOUNTS.find(({ names }) => names.test(name))?.parse(text) ?? null
}
