// Validates a JSON body or frame against a schema. Errors are reported by JSON Pointer, with a suggestion for each
// unknown field. Record bodies use the parsers in bodies/ instead.

import { z } from '@hono/zod-openapi'
import { checkJsonSize } from '../json/json-size.ts'
import { removeAbsentNulls } from './absent-nulls.ts'
import { findClosestKnownName } from '../problems/nearest-name.ts'
import { PROBLEM_FIELD_ERRORS_MAX, type FieldValidationError, Problem } from '../problems/problem.ts'

/** For a body with more entries than this, validation stops at the first errors. */
const FULLY_VALIDATED_ENTRIES_MAX = 1_000

const decoder = new TextDecoder('utf-8', { fatal: true })

/** Parses and validates a JSON body. Returns the value, or a problem that lists the first errors. */
export function parseJsonWithSchema<Schema extends z.ZodType>(
  schema: Schema,
  body: Uint8Array,
): z.output<Schema> | Problem {
  let value: unknown
  try {
    const text = decoder.decode(body)
    const tooLarge = checkJsonSize(text)
    if (tooLarge !== null) return tooLarge
    value = JSON.parse(text)
  } catch (error) {
    return new Problem(
      'malformed',
      `The body is not valid JSON: ${error instanceof Error ? error.message : String(error)}`,
    )
  }
  return validateWithSchema(schema, value)
}

/**
 * Validates an already parsed value. Returns the value, or a problem that lists the first errors. A field that is null
 * counts as absent, unless its schema accepts null.
 */
export function validateWithSchema<Schema extends z.ZodType>(
  schema: Schema,
  value: unknown,
): z.output<Schema> | Problem {
  const { prototype, entries } = inspect(value)
  if (prototype !== null) return Problem.at(prototype, 'unknown field')
  const context: z.core.ParseContextInternal<z.core.$ZodIssue> = { abortEarly: entries > FULLY_VALIDATED_ENTRIES_MAX }
  let result = schema.safeParse(value, context)
  if (!result.success && removeAbsentNulls(schema, value)) result = schema.safeParse(value, context)
  if (result.success) return result.data
  const issues = result.error.issues.slice(0, PROBLEM_FIELD_ERRORS_MAX)
  return Problem.ofErrors(issues.flatMap((issue) => toFieldErrors(issue, schema, value)))
}

/** Counts the entries of a body, and returns the pointer of any `__proto__` field, which zod would silently ignore. */
function inspect(body: unknown): { prototype: string | null; entries: number } {
  let entries = 0
  const left: JsonNode[] = typeof body === 'object' && body !== null ? [{ value: body, name: '', in: null }] : []
  for (let next = left.pop(); next !== undefined; next = left.pop()) {
    const value = next.value as Readonly<Record<string, unknown>>
    for (const name of Array.isArray(value) ? value.keys() : Object.keys(value)) {
      entries++
      if (name === '__proto__') return { prototype: `${pointerTo(next)}/__proto__`, entries }
      const member = value[name]
      if (typeof member === 'object' && member !== null) left.push({ value: member, name, in: next })
    }
  }
  return { prototype: null, entries }
}

/** An object or array in a body, with a link to its parent. */
interface JsonNode {
  readonly value: object
  readonly name: string | number
  readonly in: JsonNode | null
}

function pointerTo(below: JsonNode): string {
  let pointer = ''
  for (let at = below; at.in !== null; at = at.in) pointer = `/${escapePointerSegment(String(at.name))}${pointer}`
  return pointer
}

function escapePointerSegment(name: string): string {
  return name.replaceAll('~', '~0').replaceAll('/', '~1')
}

function toFieldErrors(issue: z.core.$ZodIssue, schema: z.ZodType, body: unknown): FieldValidationError[] {
  const at = issue.path.map((step) => `/${escapePointerSegment(String(step))}`).join('')
  if (issue.code !== 'unrecognized_keys') {
    const isRequired = issue.code !== 'custom' && isMissing(body, issue.path)
    return [{ pointer: at, message: isRequired ? 'this field is required' : issue.message }]
  }
  const known = fieldNamesAt(schema, issue.path)
  return issue.keys.slice(0, PROBLEM_FIELD_ERRORS_MAX).map((key) => {
    const pointer = `${at}/${escapePointerSegment(key)}`
    if (known.length === 0) return { pointer, message: 'unknown field' }
    const nearest = findClosestKnownName(key, known)
    const hint = nearest === null ? `the accepted fields are ${known.join(', ')}` : `did you mean ${nearest}?`
    return { pointer, message: `unknown field: ${hint}` }
  })
}

/** Whether `path` names a field that is absent from an object in the body. */
function isMissing(body: unknown, path: readonly PropertyKey[]): boolean {
  let value = body
  for (const step of path) {
    if (typeof value !== 'object' || value === null) return false
    value = Reflect.get(value, step)
  }
  return path.length > 0 && value === undefined
}

/**
 * Returns the field names of the object at `path`. Returns an empty list unless the schema defines exactly one object
 * type at that path.
 */
function fieldNamesAt(schema: unknown, path: readonly PropertyKey[]): readonly string[] {
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodNullable || schema instanceof z.ZodDefault) {
    return fieldNamesAt(schema.unwrap(), path)
  }
  if (schema instanceof z.ZodArray) return fieldNamesAt(schema.element, path.slice(1))
  if (schema instanceof z.ZodRecord) return fieldNamesAt(schema.valueType, path.slice(1))
  if (!(schema instanceof z.ZodObject)) return []
  return path.length === 0 ? Object.keys(schema.shape) : fieldNamesAt(schema.shape[String(path[0])], path.slice(1))
}
