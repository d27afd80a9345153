// Validates record values with any library that implements Standard Schema (https://standardschema.dev), such as zod
// or valibot. The standard is only an interface, so the client needs no dependency.

import { errorMessageOf } from './brokers.ts'
import { NaruError } from './naru-error.ts'
import { rule } from './option-rules.ts'
import type { ClientWarnings } from './warnings.ts'
import { isPlainJson, restoreBytes, restoreDates, type Restorer } from './stored-value.ts'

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

/** The `invalid-record` error for a schema that threw an exception instead of returning issues. */
export class SchemaThrewError extends NaruError {}

export const SCHEMA_RULE = rule.where(
  'a Standard Schema, such as a zod or valibot schema',
  (schema) => typeof (schema as StandardSchema | null)?.['~standard']?.validate === 'function',
)

type Pending<Result> = Result | Promise<Result>

/**
 * Validates a value that was read from the broker. Dates, and bytes that are valid UTF-8, are read as strings. If the
 * schema rejects such a string, it is offered the date or the bytes instead. Returns a promise only if the schema is
 * asynchronous. If the validator throws, the result is a `SchemaThrewError`.
 */
export function validateValue(schema: StandardSchema, value: unknown): Pending<SchemaValidationResult> {
  const first = runSchema(schema, value)
  if (!(first instanceof Promise) && !(first instanceof NaruError)) return first
  return andThen(first, (result) => {
    if (!(result instanceof NaruError) || result instanceof SchemaThrewError) return result
    const paths = (result.cause as readonly SchemaIssue[]).map(keysOf)
    return andThen(
      validateRestored(schema, (wrap) => restoreDates(value, paths, wrap), value),
      (dated) =>
        dated ??
        andThen(
          validateRestored(schema, (wrap) => restoreBytes(value, wrap), value),
          (bytes) => bytes ?? result,
        ),
    )
  })
}

/**
 * Validates a value whose dates or bytes are restored. Returns null if there are none or the schema rejects them. Also
 * returns null if the schema accepts an empty object in their place, because it then expects neither dates nor bytes.
 */
function validateRestored(
  schema: StandardSchema,
  restore: (wrap: Restorer) => unknown,
  stored: unknown,
): Pending<SchemaValidationResult | null> {
  const restored = restore((part) => part)
  if (restored === stored) return null
  return andThen(runSchema(schema, restored), (result) => {
    if (result instanceof NaruError) return null
    const withEmptyObjects = restore(() => ({}))
    return andThen(runSchema(schema, withEmptyObjects), (probe) => (probe instanceof NaruError ? result : null))
  })
}

function andThen<From, To>(pending: Pending<From>, next: (result: From) => Pending<To>): Pending<To> {
  return pending instanceof Promise ? pending.then(next) : next(pending)
}

function runSchema(schema: StandardSchema, value: unknown): Pending<SchemaValidationResult> {
  try {
    const result = schema['~standard'].validate(value)
    return result instanceof Promise ? result.then(toValidation, validatorThrewError) : toValidation(result)
  } catch (error) {
    return validatorThrewError(error)
  }
}

/** Validates the values of one producer. */
export class ProducedValueCheck {
  readonly #schema: StandardSchema | undefined
  readonly #warnings: ClientWarnings
  #hasWarned = false

  constructor(schema: StandardSchema | undefined, warnings: ClientWarnings) {
    this.#schema = schema
    this.#warnings = warnings
  }

  /**
   * Validates the value of a record that is about to be produced. Tombstones have no value and are not validated. Warns
   * about the first value that would not match the schema when it is read. Such a value is still sent, because its
   * readers may use another schema.
   *
   * @throws {NaruError} `invalid-record` if the value does not match the schema.
   * @throws {TypeError} If the schema is asynchronous, because waiting for it could reorder records.
   */
  check(record: { readonly value?: unknown; readonly json?: unknown; readonly tombstone?: true | undefined }): void {
    const schema = this.#schema
    // If the record is not an object, the record encoder reports the error later.
    if (schema === undefined || typeof record !== 'object' || record === null || record.tombstone === true) return
    const { value, json } = record
    const validation = runSchema(schema, json === undefined ? value : parseJsonField(json))
    if (validation instanceof Promise) throw new TypeError('The "schema" option of a Producer must be synchronous')
    if (validation instanceof NaruError) throw validation
    const warning =
      this.#hasWarned || json !== undefined || isPlainJson(value) ? null : unreadableWarning(schema, value)
    if (warning === null) return
    this.#hasWarned = true
    this.#warnings.warn(warning)
  }
}

/** Returns a warning if storing the value as JSON changes it so that it no longer matches the schema. */
function unreadableWarning(schema: StandardSchema, value: unknown): NaruError | null {
  if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) return null
  let stored: unknown
  try {
    stored = JSON.parse(JSON.stringify(value))
  } catch {
    // The record encoder reports a value that cannot be serialized.
    return null
  }
  const validation = validateValue(schema, stored)
  if (!(validation instanceof NaruError)) return null
  const advice = 'After it is stored as JSON, the value no longer matches the schema. Convert it to JSON types first.'
  const { message, cause } = validation
  return new NaruError('invalid-record', `${message}. ${advice}`, { outcome: 'unknown', retryable: false, cause })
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
  const shown = result.issues
    .slice(0, ISSUES_SHOWN_MAX)
    .map((issue) => `${['value', ...keysOf(issue)].join('.')}: ${issue.message}`)
  return invalidValueError(shown.join('; '), result.issues)
}

function keysOf({ path = [] }: SchemaIssue): string[] {
  return path.map((segment) => String(typeof segment === 'object' ? segment.key : segment))
}

function validatorThrewError(cause: unknown): NaruError {
  const message = `Invalid record: the schema threw an error (${errorMessageOf(cause)})`
  return new SchemaThrewError('invalid-record', message, { outcome: 'none', retryable: false, cause })
}

function invalidValueError(reason: string, cause: unknown): NaruError {
  return new NaruError('invalid-record', `Invalid record: ${reason}`, { outcome: 'none', retryable: false, cause })
}
