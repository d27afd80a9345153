// Derives from the API description the requests that set one input to an extreme: the minimum or maximum of a number or
// duration, a number that JSON cannot represent, a long string, a long list, or a long name of a field.

import { readFileSync } from 'node:fs'

interface JsonSchema {
  readonly $ref?: string
  readonly type?: string | readonly string[]
  readonly minimum?: number
  readonly maximum?: number
  readonly maxLength?: number
  readonly maxItems?: number
  readonly enum?: readonly unknown[]
  readonly pattern?: string
  readonly example?: string | number
  readonly properties?: Readonly<Record<string, JsonSchema>>
  readonly items?: JsonSchema
  readonly anyOf?: readonly JsonSchema[]
  readonly oneOf?: readonly JsonSchema[]
  readonly allOf?: readonly JsonSchema[]
}

interface DescribedOperation {
  readonly operationId: string
  readonly tags: readonly string[]
  readonly parameters?: readonly { name: string; in: string; required: boolean; example?: string; schema: JsonSchema }[]
  readonly requestBody?: { content: Partial<Record<string, { schema: JsonSchema; example: unknown }>> }
}

/** The inputs of a request, by their location. */
export interface Inputs extends Partial<Record<'path' | 'query' | 'header', Record<string, string | number>>> {
  body?: unknown
}

export interface Bound {
  /** The location in `Inputs`, such as `body.records.0.ttlMs`. */
  readonly field: string
  readonly value: unknown
  readonly isMaximum: boolean
  /** Set for a list, which repeats the first item of the example this often. */
  readonly length?: number
}

const description = JSON.parse(readFileSync(`${import.meta.dir}/../../../openapi/openapi.json`, 'utf8')) as {
  paths: Record<string, Record<string, DescribedOperation>>
  components: { schemas: Record<string, JsonSchema> }
}

/** The forms of a number in a string: a size or offset, a duration, and the positions of a fetch. */
const NUMBER_FORMS = ['#', '#ms', '-#', 'last:#', '@#', '@-#d']

/** Returns the last number from `accepted` towards `limit` that `accepts` is true for. */
function findEdge(accepts: (value: number) => boolean, accepted: number, limit: number): number {
  if (accepts(limit)) return limit
  if (Math.abs(limit - accepted) <= 1) return accepted
  const middle = accepted + Math.trunc((limit - accepted) / 2)
  return accepts(middle) ? findEdge(accepts, middle, limit) : findEdge(accepts, accepted, middle)
}

function findRanges({ type, minimum, maximum, pattern }: JsonSchema): (number | string)[][] {
  if (/integer|number/.test(String(type))) return [[minimum ?? -1, maximum ?? Number.MAX_SAFE_INTEGER]]
  const expression = new RegExp(pattern ?? '')
  // Names can consist of digits, too.
  if (expression.test('name')) return []
  return NUMBER_FORMS.flatMap((form) => {
    const format = (value: number): string => form.replace('#', String(value))
    const accepts = (value: number): boolean => expression.test(format(value))
    const accepted = [1e12, 1e9, 1e6, 1e3, 1].find(accepts)
    if (accepted === undefined) return []
    return [[0, Number.MAX_SAFE_INTEGER].map((limit) => format(findEdge(accepts, accepted, limit)))]
  })
}

/** These exceed the usual limits of messages between brokers: 512 and 1,024 characters, and 64 and 1,000 items. */
const LONG_STRING_LENGTHS = [600, 5_000]
const LONG_LIST_LENGTHS = [100, 2_000]
/** A parser reads the first two as infinite, and rounds the third. */
const UNREPRESENTABLE_NUMBERS = ['1e999', '-1e999', '9007199254740993']

function findOversized({ type, maxLength, maxItems, enum: choices }: JsonSchema, field: string): Bound[] {
  const bound = (value: unknown, more = {}): Bound => ({ field, value, isMaximum: true, ...more })
  const is = (pattern: RegExp): boolean => pattern.test(String(type))
  const withLimit = (lengths: number[], limit?: number): number[] =>
    limit === undefined ? lengths : [limit, limit + 1]
  if (is(/integer|number/))
    return UNREPRESENTABLE_NUMBERS.map((text) => bound(field.startsWith('body') ? JSON.rawJSON(text) : text))
  if (is(/string/) && choices === undefined)
    return withLimit(LONG_STRING_LENGTHS, maxLength).map((length) => bound('a'.repeat(length)))
  if (is(/array/)) return withLimit(LONG_LIST_LENGTHS, maxItems).map((length) => bound(null, { length }))
  return is(/object/)
    ? LONG_STRING_LENGTHS.map((length) => bound('a', { field: `${field}.${'a'.repeat(length)}` }))
    : []
}

function findBounds(schema: JsonSchema | undefined, field: string): Bound[] {
  if (schema === undefined) return []
  const { $ref, properties = {}, items, anyOf = [], oneOf = [], allOf = [] } = schema
  if ($ref !== undefined) return findBounds(description.components.schemas[$ref.split('/').at(-1)!], field)
  return [
    ...findRanges(schema).flatMap((range) => range.map((value, i) => ({ field, value, isMaximum: i === 1 }))),
    ...findOversized(schema, field),
    ...Object.entries(properties).flatMap(([name, property]) => findBounds(property, `${field}.${name}`)),
    ...findBounds(items, `${field}.0`),
    ...[...anyOf, ...oneOf, ...allOf].flatMap((variant) => findBounds(variant, field)),
  ]
}

function replaceAt(parent: unknown, [name, ...rest]: readonly string[], value: unknown): unknown {
  const child =
    rest.length === 0 ? value : replaceAt((parent as Record<string, unknown> | undefined)?.[name], rest, value)
  return name === '0' ? [child] : { ...(parent as object), [name]: child }
}

/** Returns a copy of `inputs` with one field replaced. */
export function withField(inputs: Inputs, field: string, value: unknown): Inputs {
  return replaceAt(inputs, field.split('.'), value) as Inputs
}

/** Returns a copy of `inputs` with one extreme. The strings of a long list differ, so that none is merged. */
export function withBound(inputs: Inputs, { field, value, length }: Bound): Inputs {
  if (length === undefined) return withField(inputs, field, value)
  const item = `${field}.0`.split('.').reduce((parent, name) => parent?.[name], inputs) ?? 'a'
  const isName = typeof item === 'string' && !field.endsWith('receipts')
  return withField(
    inputs,
    field,
    Array.from({ length }, (_, n) => (isName && n > 0 ? `${item}${n}` : item)),
  )
}

/** The operations that take an input, each with the inputs of its example. */
export const BOUNDED_OPERATIONS = Object.entries(description.paths)
  .flatMap(([route, methods]) =>
    Object.entries(methods).map(([method, { operationId: id, tags, parameters = [], requestBody }]) => {
      const json = requestBody?.content['application/json']
      const found = findBounds(json?.schema, 'body')
      let example: Inputs = { body: json?.example }
      for (const parameter of parameters) {
        const field = `${parameter.in}.${parameter.name}`
        found.push(...findBounds(parameter.schema, field))
        if (parameter.required) example = withField(example, field, parameter.example ?? parameter.schema.example)
      }
      const bounds = [...new Map(found.map((bound) => [JSON.stringify(bound), bound])).values()]
      return { id, method: method.toUpperCase(), route, tags, example, bounds }
    }),
  )
  .filter(({ bounds }) => bounds.length > 0)

export type BoundedOperation = (typeof BOUNDED_OPERATIONS)[number]
