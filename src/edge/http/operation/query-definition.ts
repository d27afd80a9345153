// Query parameters of the API operations. One definition provides both the OpenAPI schema and the parser of a
// parameter, so the document and the broker use the same bounds and defaults.

import { z } from '@hono/zod-openapi'
import { assert } from '../../../core/foundation/base/index.ts'
import {
  durationTextSchema,
  parseDurationMs,
  parseTimeParam,
  Problem,
  sizeTextSchema,
  AbsoluteTimeTextSchema,
  TimeTextSchema,
} from '../../wire/index.ts'
import type { QueryParams } from '../query.ts'
import { problemResponse } from '../responses.ts'
import type { ControlOperation, ControlPathDeps, ControlRequestContext, QueryParameter } from './table.ts'

const MIB = 1024 * 1024
const PREVIEW_BYTES_MAX = 64 * 1024

interface ParameterDefinition<Value> extends Omit<QueryParameter, 'name'> {
  /** Validates and converts the parameter's value. Returns the default if the parameter is absent. */
  parse(query: QueryParams, name: string, path: ControlPathDeps): Value | Problem
}

/** A parameter that is parsed from the query alone, so that the record routes can use it too. */
interface PlainParameter<Value> extends ParameterDefinition<Value> {
  parse(query: QueryParams, name: string): Value | Problem
}

/** The query parameters of an operation by name, in the order in which the OpenAPI document lists them. */
type QueryDefinition = Readonly<Record<string, ParameterDefinition<unknown>>>

/** The parsed values of the parameters in a query definition. */
export type QueryValues<Definition extends QueryDefinition> = {
  readonly [Name in keyof Definition]: Definition[Name] extends ParameterDefinition<infer Value> ? Value : never
}

/**
 * Returns the `query` and `run` fields of an operation that has query parameters. The handler receives the parsed
 * values, and is not called if a value is invalid.
 */
export function defineQueryParamHandler<Definition extends QueryDefinition>(
  definition: Definition,
  handler: (
    path: ControlPathDeps,
    call: ControlRequestContext<QueryValues<Definition>>,
  ) => Response | Promise<Response>,
): Required<Pick<ControlOperation, 'query' | 'run'>> {
  return {
    query: listQueryParameters(definition),
    run: (path, call) => {
      const query = parseQueryValues(definition, call.query, path)
      return query instanceof Problem ? problemResponse(query) : handler(path, { ...call, query })
    },
  }
}

export function listQueryParameters(definition: QueryDefinition): QueryParameter[] {
  return Object.entries(definition).map(([name, parameter]) => ({ name, ...parameter }))
}

/** Parses every parameter of `definition`. Returns the problem of the first invalid one. */
export function parseQueryValues<Definition extends QueryDefinition>(
  definition: Definition,
  query: QueryParams,
  path: ControlPathDeps,
): QueryValues<Definition> | Problem {
  const values: Record<string, unknown> = {}
  for (const [name, parameter] of Object.entries(definition)) {
    const value = parameter.parse(query, name, path)
    if (value instanceof Problem) return value
    values[name] = value
  }
  return values as QueryValues<Definition>
}

/** Returns the named parameters of `definition`, in the order given. */
export function pickParameters<Definition extends QueryDefinition, Name extends keyof Definition>(
  definition: Definition,
  ...names: readonly Name[]
): Pick<Definition, Name> {
  return Object.fromEntries(names.map((name) => [name, definition[name]])) as Pick<Definition, Name>
}

/** Defines an optional text parameter. `schema` only documents the format, so the handler must validate the text. */
export function textParameter(about: string, schema: z.ZodType = z.string()): PlainParameter<string | undefined> {
  return { about, shape: schema, parse: (query, name) => query.get(name) }
}

/**
 * Defines a text parameter that must be present and not empty. `schema` only documents the format, as in
 * `textParameter`.
 */
export function requiredTextParameter(about: string, schema: z.ZodType): PlainParameter<string> {
  return {
    about,
    shape: schema,
    isRequired: true,
    parse: (query, name) =>
      query.get(name) || new Problem('malformed', `The ${name} query parameter is required`, { parameter: name }),
  }
}

/** Defines a boolean parameter that defaults to false. */
export function flagParameter(about: string): PlainParameter<boolean> {
  return { about, shape: z.boolean(), parse: (query, name) => query.flag(name) }
}

/** Defines a non-negative integer parameter whose minimum and maximum come from `schema`. */
export function integerParameter<Default extends number | undefined = undefined>(
  about: string,
  schema: z.ZodNumber,
  defaultValue?: Default,
): PlainParameter<number | Default> {
  const { minValue: min, maxValue: max } = schema
  assert(min !== null && min >= 0 && max !== null, 'an integer parameter needs a non-negative minimum and a maximum')
  return {
    about,
    shape: defaultValue === undefined ? schema : schema.default(defaultValue),
    parse: (query, name) => query.integer(name, defaultValue as Default, min, max),
  }
}

/** Defines a duration parameter such as `30s`, whose parsed value is in milliseconds. Without a default, it is 0. */
export function durationParameter(about: string, maxMs: number, defaultText?: string): PlainParameter<number> {
  const schema = durationTextSchema(maxMs)
  const defaultMs = defaultText === undefined ? 0 : parseDurationMs(defaultText)
  assert(defaultMs !== null, 'the default of a duration parameter must be a valid duration')
  return {
    about,
    shape: defaultText === undefined ? schema : schema.default(defaultText),
    parse: (query, name) => query.duration(name, defaultMs, maxMs),
  }
}

/** Defines a duration parameter that is undefined if it is absent. */
export function optionalDurationParameter(about: string, maxMs: number, minMs = 0): PlainParameter<number | undefined> {
  return {
    about,
    // Only the OpenAPI document needs the pattern, and building it would slow down a start.
    get shape() {
      return durationTextSchema(maxMs, minMs)
    },
    parse(query, name) {
      if (query.get(name) === undefined) return undefined
      const ms = query.duration(name, 0, maxMs)
      if (ms instanceof Problem || ms >= minMs) return ms
      return new Problem('malformed', `${name} must be at least ${minMs}ms`, { parameter: name })
    },
  }
}

/** Defines a size parameter such as `64KiB`, whose parsed value is in bytes. */
export function sizeParameter<Default extends number | undefined = undefined>(
  about: string,
  maxBytes: number,
  defaultBytes?: Default,
): PlainParameter<number | Default> {
  return {
    about,
    get shape() {
      const schema = sizeTextSchema(maxBytes)
      if (defaultBytes === undefined) return schema
      return schema.default(defaultBytes % MIB === 0 ? `${defaultBytes / MIB}MiB` : `${defaultBytes}B`)
    },
    parse: (query, name) => (query.get(name) === undefined ? (defaultBytes as Default) : query.size(name, 0, maxBytes)),
  }
}

/** Defines the `preview` parameter of a list of records. `fullValuePath` is the route that returns one of them whole. */
export function previewParameter(fullValuePath: string): PlainParameter<number | undefined> {
  return sizeParameter(
    'Truncate values larger than this size (at most 64KiB). Such a record has `valuePreview` and ' +
      `\`valueBytes\` instead of \`value\`. Get the full value with \`GET ${fullValuePath}\`.`,
    PREVIEW_BYTES_MAX,
  )
}

/**
 * Defines an optional time parameter such as `@2026-12-24T08:00:00Z`, whose parsed value is in Unix milliseconds. With
 * `isFuture`, relative times such as `-24h` are neither accepted nor suggested.
 */
export function timeParameter(about: string, { isFuture = false } = {}): ParameterDefinition<number | undefined> {
  return {
    about,
    shape: (isFuture ? AbsoluteTimeTextSchema : TimeTextSchema).openapi({ example: '@2026-12-24T08:00:00Z' }),
    parse: (query, name, { broker }) => {
      const text = query.get(name)
      return text === undefined
        ? undefined
        : parseTimeParam(text.replace(/^@/, ''), isFuture ? null : broker.nowMs(), name)
    },
  }
}

/** Defines a parameter whose value must be one of `choices`. */
export function enumParameter<Choice extends string, Default extends Choice | undefined = undefined>(
  about: string,
  choices: readonly Choice[],
  defaultValue?: Default,
): PlainParameter<Choice | Default> {
  const schema = z.enum<readonly string[]>(choices)
  return {
    about,
    shape: defaultValue === undefined ? schema : schema.default(defaultValue),
    parse: (query, name) => query.oneOf(name, choices, defaultValue as Default),
  }
}
