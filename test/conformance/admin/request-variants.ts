// Generates requests for every operation, parameter and body field of the OpenAPI document. Each request names resources
// whose names start with `own` or with `other`.

import { readFileSync } from 'node:fs'
import { join } from 'node:path'

interface Schema {
  $ref?: string
  type?: string | string[]
  enum?: unknown[]
  allOf?: Schema[]
  anyOf?: Schema[]
  oneOf?: Schema[]
  properties?: Record<string, Schema>
  required?: string[]
  items?: Schema
  minimum?: number
  maximum?: number
  example?: unknown
}

interface Parameter {
  name: string
  in: string
  schema: Schema
  example?: string | number | boolean
}

export interface Operation {
  operationId: string
  method: string
  path: string
  parameters?: Parameter[]
  requestBody?: { content: Record<string, { schema: Schema; example?: unknown } | undefined> }
}

export interface RequestVariant {
  readonly url: string
  readonly body: unknown
}

/** Candidate values by parameter or field name. */
export type KnownValues = Readonly<Record<string, readonly string[] | undefined>>

const document = JSON.parse(readFileSync(join(import.meta.dir, '../../../openapi/openapi.json'), 'utf8')) as {
  paths: Record<string, Record<string, Operation>>
  components: { schemas: Record<string, Schema> }
}
/** Any string may be the name of a resource, which may exist or not. */
const NAMES = ['own', 'other', 'own-new', 'other-new']
const WAITING_PARAMETERS = /^(wait|follow)$/
const HOUR_MS = 3_600_000

export const OPERATIONS: readonly Operation[] = Object.entries(document.paths).flatMap(([path, methods]) =>
  Object.entries(methods).map(([method, operation]) => ({ ...operation, path, method: method.toUpperCase() })),
)

/** Returns values that differ from `base` in one field each. The first is valid if the schema describes it fully. */
function sampleValues(schema: Schema, name: string, base: unknown, known: KnownValues, depth = 0): unknown[] {
  const { $ref, anyOf = schema.oneOf, properties, items, example, minimum = 0, maximum = Infinity } = schema
  if (depth > 5) return []
  if ($ref !== undefined)
    return sampleValues(document.components.schemas[$ref.split('/').at(-1)!], name, base, known, depth)
  // The document uses `allOf` to add a description to a reference.
  if (schema.allOf !== undefined) return sampleValues(schema.allOf[0], name, base, known, depth)
  if (anyOf !== undefined) return anyOf.flatMap((option) => sampleValues(option, name, base, known, depth))
  if (schema.enum !== undefined) return schema.enum
  return [schema.type ?? 'string'].flat().flatMap((type): unknown[] => {
    if (type === 'null') return [null]
    if (type === 'boolean') return [true, false]
    // Long durations keep timers from changing the state during the test.
    if (type === 'integer' || type === 'number')
      return [base ?? Math.max(minimum, Math.min(maximum, name.endsWith('Ms') ? HOUR_MS : 2))]
    if (type === 'string') return [...(known[name] ?? [base ?? example ?? 'own']), ...NAMES]
    if (type === 'array') {
      const values = sampleValues(items ?? {}, name, (base as unknown[] | undefined)?.[0], known, depth + 1)
      return [...values.map((value) => [value]), []]
    }
    const given = (base ?? {}) as Record<string, unknown>
    const fields = Object.entries(properties ?? {}).map(
      ([field, inner]) => [field, sampleValues(inner, field, given[field], known, depth + 1)] as const,
    )
    const kept = fields.filter(([field]) => field in given || schema.required?.includes(field))
    const first = Object.fromEntries(kept.map(([field, values]) => [field, values[0]]))
    return [first, ...fields.flatMap(([field, values]) => values.map((value) => ({ ...first, [field]: value })))]
  })
}

/** Returns the distinct requests for an operation. Each varies one parameter or field, for every target of the path. */
export function generateRequests(
  { path, parameters = [], requestBody }: Operation,
  known: KnownValues,
): RequestVariant[] {
  let paths = [path]
  for (const { name, example } of parameters.filter((parameter) => parameter.in === 'path')) {
    const values = known[name] ?? [String(example)]
    paths = paths.flatMap((partial) => values.map((value) => partial.replace(`{${name}}`, value)))
  }
  const query = parameters.filter((parameter) => parameter.in === 'query' && !WAITING_PARAMETERS.test(parameter.name))
  const given = query.filter(({ example }) => example !== undefined)
  const firstQuery = Object.fromEntries(given.map(({ name, example }) => [name, known[name]?.[0] ?? String(example)]))
  const queries = query.flatMap(({ name, schema, example }) =>
    sampleValues(schema, name, example, known).map((value) => ({ ...firstQuery, [name]: String(value) })),
  )
  const json = requestBody?.content['application/json']
  const bodies =
    json === undefined
      ? [undefined]
      : [json.example, undefined].flatMap((base) => sampleValues(json.schema, '', base, known))
  const variants = [
    ...bodies.map((body) => ({ search: firstQuery, body })),
    ...queries.map((search) => ({ search, body: bodies[0] })),
  ]
  const requests = paths.flatMap((target) =>
    variants.map(({ search, body }) => ({ url: `${target}?${new URLSearchParams(search).toString()}`, body })),
  )
  return [...new Map(requests.map((request) => [JSON.stringify(request), request])).values()]
}
