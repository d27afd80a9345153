// Query parameters of control operations. One definition provides both the OpenAPI schema and the parser of a
// parameter, so the document and the broker use the same bounds and defaults.

import { z } from '@hono/zod-openapi'
import { assert } from '../../../core/base/index.ts'
import { durationTextSchema, parseDurationMs, parseTimeParam, Problem, TimeTextSchema } from '../../wire/index.ts'
import type { QueryParams } from '../query.ts'
import { problemResponse } from '../responses.ts'
import type { ControlOperation, ControlPathDeps, ControlRequestContext, QueryParameter } from './table.ts'

interface ParameterDefinition<Value> extends Omit<QueryParameter, 'name'> {
  /** Validates and converts the parameter's value. Returns the default if the parameter is absent. */
  parse(query: QueryParams, name: string, path: ControlPathDeps): Value | Problem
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

/** Defines an optional text parameter. `schema` only documents the format, so the handler must validate the text. */
export function textParameter(about: string, schema: z.ZodType = z.string()): ParameterDefinition<string | undefined> {
  return { about, shape: schema, parse: (query, name) => query.get(name) }
}

/**
 * Defines a text parameter that must be present and not empty. `schema` only documents the format, as in
 * `textParameter`.
 */
export function requiredTextParameter(about: string, schema: z.ZodType): ParameterDefinition<string> {
  return {
    about,
    shape: schema,
    isRequired: true,
    parse: (query, name) =>
      query.get(name) || new Problem('malformed', `The ${name} query parameter is required`, { parameter: name }),
  }
}

/** Defines a boolean parameter that defaults to false. */
export function flagParameter(about: string): ParameterDefinition<boolean> {
  return { about, shape: z.boolean(), parse: (query, name) => query.flag(name) }
}

/** Defines a non-negative integer parameter whose minimum and maximum come from `schema`. */
export function integerParameter<Default extends number | undefined = undefined>(
  about: string,
  schema: z.ZodNumber,
  defaultValue?: Default,
): ParameterDefinition<number | Default> {
  const { minValue: min, maxValue: max } = schema
  assert(min !== null && min >= 0 && max !== null, 'an integer parameter needs a non-negative minimum and a maximum')
  return {
    about,
    shape: defaultValue === undefined ? schema : schema.default(defaultValue),
    parse: (query, name) => query.integer(name, defaultValue as Default, min, max),
  }
}

/** Defines a duration parameter such as `30s`, whose parsed value is in milliseconds. Without a default, it is 0. */
export function durationParameter(about: string, maxMs: number, defaultText?: string): ParameterDefinition<number> {
  const schema = durationTextSchema(maxMs)
  const defaultMs = defaultText === undefined ? 0 : parseDurationMs(defaultText)
  assert(defaultMs !== null, 'the default of a duration parameter must be a valid duration')
  return {
    about,
    shape: defaultText === undefined ? schema : schema.default(defaultText),
    parse: (query, name) => query.duration(name, defaultMs, maxMs),
  }
}

/** Defines an optional time parameter such as `@2026-12-24T08:00:00Z`, whose parsed value is in Unix milliseconds. */
export function timeParameter(about: string): ParameterDefinition<number | undefined> {
  return {
    about,
    shape: TimeTextSchema.openapi({ example: '@2026-12-24T08:00:00Z' }),
    parse: (query, name, { broker }) => {
      const text = query.get(name)
      return text === undefined ? undefined : parseTimeParam(text.replace(/^@/, ''), broker.nowMs(), name)
    },
  }
}

/** Defines a parameter whose value must be one of `choices`. */
export function enumParameter<Choice extends string, Default extends Choice | undefined = undefined>(
  about: string,
  choices: readonly Choice[],
  defaultValue?: Default,
): ParameterDefinition<Choice | Default> {
  const schema = z.enum<readonly string[]>(choices)
  return {
    about,
    shape: defaultValue === undefined ? schema : schema.default(defaultValue),
    parse: (query, name) => query.oneOf(name, choices, defaultValue as Default),
  }
}
