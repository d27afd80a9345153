// Validates record values with any library that implements Standard Schema (https://standardschema.dev), such as zod
// or valibot. The standard is only an interface, so the client needs no dependency.

import { errorMessageOf } from './brokers.ts'
import { NaruError } from './naru-error.ts'

/** A validator that implements version 1 of Standard Schema. It accepts `Input` values and returns `Output` values. */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly '~standard': {
    readonly version: 1
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>
    readonly types?: { readonly input: Input; readonly output: Output } | undefined
  }
}

type SchemaResult<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] }

interface SchemaIssue {
  readonly message: string
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
}

/** The output of the schema, or an `invalid-record` error whose `cause` is the list of issues. */
export type SchemaValidationResult = { readonly value: unknown } | NaruError

/** Maximum number of issues that an error message lists. */
const ISSUES_SHOWN_MAX = 5

/** @throws {TypeError} If the `schema` option is set and is not a Standard Schema. */
export function checkSchemaOption(schema: StandardSchema | undefined): void {
  if (schema === undefined || typeof schema?.['~standard']?.validate === 'function') return
  throw new TypeError('The "schema" option must be a Standard Schema, such as a zod or valibot schema')
}

/**
 * Validates a value. Returns a promise only if the schema is asynchronous. If the validator throws, the value counts as
 * invalid.
 */
export function validateValue(
  schema: StandardSchema,
  value: unknown,
): SchemaValidationResult | Promise<SchemaValidationResult> {
  try {
    const result = schema['~standard'].validate(value)
    return result instanceof Promise ? result.then(toValidation, validatorThrewError) : toValidation(result)
  } catch (error) {
    return validatorThrewError(error)
  }
}

/**
 * Validates the value of a record that is about to be produced. Tombstones have no value and are not validated.
 *
 * @throws {NaruError} `invalid-record` if the value does not match the schema.
 * @throws {TypeError} If the schema is asynchronous, because waiting for it could reorder records.
 */
export function checkProducedValue(
  schema: StandardSchema | undefined,
  record: { readonly value?: unknown; readonly json?: unknown; readonly tombstone?: true },
): void {
  // If the record is not an object, the record encoder reports the error later.
  if (schema === undefined || typeof record !== 'object' || record === null || record.tombstone === true) return
  const validation = validateValue(schema, record.json === undefined ? record.value : parseJsonField(record.json))
  if (validation instanceof Promise) throw new TypeError('The "schema" option of a Producer must be synchronous')
  if (validation instanceof NaruError) throw validation
}

function parseJsonField(json: unknown): unknown {
  try {
    return JSON.parse(typeof json === 'string' ? json : new TextDecoder().decode(json as Uint8Array))
  } catch (error) {
    throw invalidValueError(`the "json" field is not valid JSON (${errorMessageOf(error)})`, error)
  }
}

function toValidation(result: SchemaResult<unknown>): SchemaValidationResult {
  if (result.issues === undefined) return result
  const shown = result.issues.slice(0, ISSUES_SHOWN_MAX).map(({ message, path = [] }) => {
    const keys = path.map((segment) => String(typeof segment === 'object' ? segment.key : segment))
    return `${['value', ...keys].join('.')}: ${message}`
  })
  return invalidValueError(shown.join('; '), result.issues)
}

function validatorThrewError(error: unknown): NaruError {
  return invalidValueError(`the schema threw an error (${errorMessageOf(error)})`, error)
}

function invalidValueError(reason: string, cause: unknown): NaruError {
  return new NaruError('invalid-record', `Invalid record: ${reason}`, { outcome: 'none', retryable: false, cause })
}
