// Reads the parameters of a request, which both protocols decode to the structure of the JSON protocol. A null value is
// treated as absent, and unknown parameters are ignored, as in SQS.

import { schema } from '../../../core/foundation/base/index.ts'
import { invalidParameter, missingParameter, SqsError } from './errors.ts'

/** Maximum number of elements in a list or map. */
const ELEMENTS_MAX = 1_000

export class Parameters {
  readonly #values: Readonly<Record<string, unknown>>

  constructor(values: unknown, name = 'The request body') {
    if (!schema.isObject(values)) throw wrongType(name, 'an object')
    this.#values = values
  }

  string(name: string): string | undefined {
    const value = this.#values[name] ?? undefined
    return value === undefined ? undefined : asString(value, name)
  }

  requiredString(name: string): string {
    const value = this.string(name)
    if (value === undefined || value === '') throw missingParameter(name)
    return value
  }

  /** Also accepts the digits as text, which is all that the Query protocol can send. */
  integer(name: string, min: number, max: number): number | undefined {
    const given = this.#values[name] ?? undefined
    if (given === undefined) return undefined
    const value = typeof given === 'string' && /^-?\d{1,15}$/.test(given) ? Number(given) : given
    if (typeof value !== 'number' || !Number.isInteger(value)) throw wrongType(name, 'an integer')
    if (value < min || value > max) throw invalidParameter(name, value, `Must be between ${min} and ${max}.`)
    return value
  }

  list(name: string): readonly unknown[] {
    const value = this.#values[name] ?? []
    if (!Array.isArray(value) || value.length > ELEMENTS_MAX)
      throw wrongType(name, `a list of at most ${ELEMENTS_MAX} elements`)
    return value
  }

  strings(name: string): string[] {
    return this.list(name).map((value) => asString(value, `Each element of ${name}`))
  }

  map(name: string): [string, unknown][] {
    const value = this.#values[name] ?? {}
    // PHP encodes an empty map as an empty list.
    if (Array.isArray(value) && value.length === 0) return []
    if (!schema.isObject(value) || Object.keys(value).length > ELEMENTS_MAX)
      throw wrongType(name, `a map of at most ${ELEMENTS_MAX} entries`)
    return Object.entries(value)
  }

  stringMap(name: string): [string, string][] {
    return this.map(name).map(([key, value]) => [key, asString(value ?? '', `Each value of ${name}`)])
  }
}

function asString(value: unknown, name: string): string {
  if (typeof value !== 'string') throw wrongType(name, 'a string')
  return value
}

function wrongType(name: string, type: string): SqsError {
  return new SqsError('InvalidParameterValue', `${name} must be ${type}.`)
}
