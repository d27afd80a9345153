// Many languages serialize an unset field as null. This file removes such fields from a parsed body, guided by its
// schema, so that they count as absent. Fields for which null has a meaning are left alone.

import { z } from '@hono/zod-openapi'

/** Deletes each known field that is null although its schema rejects null. Returns true if it deleted any. */
export function removeAbsentNulls(schema: z.core.$ZodType, value: unknown): boolean {
  return removeFrom([schema], value)
}

/** `schemas` lists the alternatives that `value` may match. The recursion is no deeper than the schemas. */
function removeFrom(schemas: readonly z.core.$ZodType[], value: unknown): boolean {
  if (typeof value !== 'object' || value === null || schemas.length === 0) return false
  const alternatives = schemas.flatMap(alternativesOf)
  let hasRemoved = false
  if (Array.isArray(value)) {
    const elements = alternatives.flatMap((one) => (one instanceof z.ZodArray ? [one.element] : []))
    for (const element of value) hasRemoved = removeFrom(elements, element) || hasRemoved
    return hasRemoved
  }
  for (const [name, member] of Object.entries(value)) {
    if (typeof member !== 'object') continue
    const fields = alternatives.flatMap((one) => fieldOf(one, name))
    const isAbsent = member === null && fields.length > 0 && !fields.some(acceptsNull)
    hasRemoved = (isAbsent ? Reflect.deleteProperty(value, name) : removeFrom(fields, member)) || hasRemoved
  }
  return hasRemoved
}

/** The schemas are constants, and a failed parse is slow, so the answer is cached. */
const nullAcceptance = new WeakMap<z.core.$ZodType, boolean>()

function acceptsNull(schema: z.core.$ZodType): boolean {
  if (!nullAcceptance.has(schema)) nullAcceptance.set(schema, z.safeParse(schema, null).success)
  return nullAcceptance.get(schema) === true
}

function alternativesOf(schema: z.core.$ZodType): readonly z.core.$ZodType[] {
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodNullable || schema instanceof z.ZodDefault)
    return alternativesOf(schema.unwrap())
  if (schema instanceof z.ZodPipe) return alternativesOf(schema.in)
  return schema instanceof z.ZodUnion ? schema.options.flatMap(alternativesOf) : [schema]
}

function fieldOf(schema: z.core.$ZodType, name: string): readonly z.core.$ZodType[] {
  if (schema instanceof z.ZodRecord) return [schema.valueType]
  const shape: z.core.$ZodShape = schema instanceof z.ZodObject ? schema.shape : {}
  return Object.hasOwn(shape, name) ? [shape[name]] : []
}
