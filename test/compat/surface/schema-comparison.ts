// Compares a released schema with the current one. Which changes break a program depends on the direction of the data.

import * as fc from 'fast-check'
import { xorshift128plus } from 'pure-rand/generator/xorshift128plus'
import type { Field, Schema, Signature } from './surface.ts'

/**
 * The direction in which a value flows, which determines the changes that count as breaking.
 * - `input`: the program sends the value, so every value that was valid must stay valid.
 * - `output`: the program reads the value, so no field or enum value may disappear, become optional or gain a type.
 * - `named`: the direction is unknown, so only a field or value that disappears counts.
 */
export type Direction = 'input' | 'output' | 'named'

const LOWER_BOUNDS = ['minimum', 'minLength', 'minItems', 'minProperties'] as const
const UPPER_BOUNDS = ['maximum', 'maxLength', 'maxItems', 'maxProperties'] as const
const SUPERTYPES: Record<string, string> = { integer: 'number', Uint8Array: 'ArrayBufferView' }
const PATTERN_SAMPLES = 200
/** One choice in this many favors extreme values. */
const SAMPLE_BIAS = 3

export class SchemaComparison {
  readonly #released: Record<string, Schema>
  readonly #current: Record<string, Schema>
  /**
   * Caches results by direction and pair of schema names. A comparison in progress has an empty entry, which stops the
   * recursion for cyclic schemas.
   */
  readonly #compared = new Map<string, string[]>()
  readonly #instances: readonly unknown[]

  /**
   * Takes the named schemas that `$ref` refers to on each side.
   * `instances` names the schemas of class instances. A program never builds one itself, so they may gain members.
   */
  constructor(released: Record<string, Schema>, current: Record<string, Schema>, instances: readonly unknown[] = []) {
    this.#instances = instances
    this.#released = released
    this.#current = current
  }

  /**
   * Returns the breaking changes. Each consists of a path relative to the caller's path (possibly empty), a colon and
   * the reason.
   */
  compare(released: Schema, current: Schema, direction: Direction): string[] {
    if (direction === 'input' && this.#instances.includes(released.$ref))
      return this.compare(released, current, 'output')
    if (released.$ref === undefined || current.$ref === undefined)
      return this.#compareUnions(released, current, direction)
    const key = `${direction} ${released.$ref} ${current.$ref}`
    if (!this.#compared.has(key)) {
      this.#compared.set(key, [])
      this.#compared.set(key, this.#compareUnions(released, current, direction))
    }
    return this.#compared.get(key)!
  }

  compareField(released: Field, current: Field, direction: Direction): string[] {
    const breaks = this.compare(released.schema, current.schema, direction)
    return [...comparePresence(released.required, current.required, direction), ...breaks]
  }

  #compareUnions(released: Schema, current: Schema, direction: Direction): string[] {
    const before = variantsOf(released, this.#released)
    const after = variantsOf(current, this.#current)
    const breaks = before.flatMap((variant) => {
      const candidates = after.filter((one) => includesType(one, variant))
      // Removing one of the types of an output, such as null, breaks no reader. Removing an object variant does.
      const isOptional = direction !== 'input' && variant.properties === undefined && variant.enum === undefined
      if (candidates.length === 0) {
        const isNarrowed = isOptional && after.some((one) => before.some((old) => includesType(old, one)))
        return isNarrowed ? [] : [`: type ${typeOf(variant)} was removed`]
      }
      // An unchanged alternative is compared only with itself, because comparing the patterns of unrelated alternatives
      // is slow.
      const unchanged = candidates.filter((one) => Bun.deepEquals(one, variant))
      const results = (unchanged.length > 0 ? unchanged : candidates).map((one) =>
        this.#compareVariants(variant, one, direction),
      )
      return direction === 'named' ? commonToAll(results) : fewest(results)
    })
    const added = direction === 'output' ? after.filter((one) => !before.some((old) => includesType(old, one))) : []
    return [...breaks, ...added.map((variant) => `: may now be ${typeOf(variant)}`)]
  }

  #compareVariants(released: Schema, current: Schema, direction: Direction): string[] {
    const breaks = direction === 'input' ? compareConstraints(released, current) : []
    for (const value of released.enum ?? []) {
      if (current.enum?.includes(value) === false) breaks.push(`: value ${JSON.stringify(value)} was removed`)
    }
    const isRequired = ({ required = [] }: Schema, name: string): boolean => required.includes(name)
    for (const [name, schema] of Object.entries(released.properties ?? {})) {
      const now = current.properties?.[name]
      const changes =
        now === undefined
          ? [': was removed']
          : this.compareField(
              { required: isRequired(released, name), schema },
              { required: isRequired(current, name), schema: now },
              direction,
            )
      breaks.push(...under(`.${name}`, changes))
    }
    for (const name of direction === 'input' ? (current.required ?? []) : []) {
      const isNew = released.properties?.[name] === undefined && !isRequired(released, name)
      if (isNew) breaks.push(`.${name}: is new and required`)
    }
    if (released.items !== undefined)
      breaks.push(...under('[]', this.compare(released.items, current.items ?? {}, direction)))
    if (typeof released.additionalProperties === 'object' && typeof current.additionalProperties === 'object') {
      breaks.push(...under('.*', this.compare(released.additionalProperties, current.additionalProperties, direction)))
    }
    for (const signature of released.signatures ?? []) {
      const results = (current.signatures ?? []).map((one) => this.#compareSignatures(signature, one, direction))
      breaks.push(...(results.length === 0 ? [': is no longer callable'] : fewest(results)))
    }
    return breaks
  }

  /** The arguments of a function flow in the opposite direction to the function itself. */
  #compareSignatures(released: Signature, current: Signature, direction: Direction): string[] {
    const opposite = ({ input: 'output', output: 'input', named: 'named' } as const)[direction]
    const breaks = released.parameters.flatMap((parameter, index) => {
      const now = current.parameters.at(index)
      return under(`(${index})`, now === undefined ? [': was removed'] : this.compareField(parameter, now, opposite))
    })
    if (opposite === 'input' && current.parameters.slice(released.parameters.length).some(({ required }) => required)) {
      breaks.push(': has a new required parameter')
    }
    return [...breaks, ...under('()', this.compare(released.returns, current.returns, direction))]
  }
}

export function under(path: string, breaks: readonly string[]): string[] {
  return breaks.map((one) => path + one)
}

function comparePresence(wasRequired: boolean, isRequired: boolean, direction: Direction): string[] {
  if (direction === 'input' && !wasRequired && isRequired) return [': is now required']
  return direction === 'output' && wasRequired && !isRequired ? [': is now optional'] : []
}

function compareConstraints(released: Schema, current: Schema): string[] {
  const breaks: string[] = []
  const narrowed = [
    ...LOWER_BOUNDS.filter(
      (bound) => (current[bound] ?? -Infinity) > (released[bound] ?? (bound === 'minimum' ? -Infinity : 0)),
    ),
    ...UPPER_BOUNDS.filter((bound) => (current[bound] ?? Infinity) < (released[bound] ?? Infinity)),
  ]
  for (const bound of narrowed)
    breaks.push(`: ${bound} narrowed from ${released[bound] ?? 'none'} to ${current[bound]}`)
  if (released.enum === undefined && current.enum !== undefined) breaks.push(': is now limited to a list of values')
  if (released.additionalProperties !== false && current.additionalProperties === false) {
    breaks.push(': no longer accepts other fields')
  }
  if (current.not !== undefined && !Bun.deepEquals(released.not, current.not)) breaks.push(': has a new exclusion')
  if (released.default !== undefined && !Bun.deepEquals(released.default, current.default)) {
    breaks.push(`: default changed from ${JSON.stringify(released.default)} to ${JSON.stringify(current.default)}`)
  }
  if (current.pattern !== undefined && current.pattern !== released.pattern) {
    const pattern = new RegExp(current.pattern)
    if (!sampleStrings(released).every((sample) => pattern.test(sample))) breaks.push(': pattern narrowed')
  }
  return breaks
}

/**
 * Generates valid strings for a schema, to test whether a new pattern still accepts them. The seed is fixed, so the
 * result is repeatable.
 */
function sampleStrings({ enum: values, pattern = '^.*$', minLength = 0, maxLength = Infinity }: Schema): string[] {
  if (values !== undefined) return values.map(String)
  // `fc.sample` is asynchronous, and the comparison is not.
  const random = new fc.Random(xorshift128plus(1))
  return (['xsmall', 'small'] as const)
    .map((size) => fc.stringMatching(new RegExp(pattern), { size }))
    .flatMap((strings) => Array.from({ length: PATTERN_SAMPLES }, () => strings.generate(random, SAMPLE_BIAS).value))
    .filter(({ length }) => length >= minLength && length <= maxLength)
}

/** Resolves references and expands unions and intersections into alternatives that have at most one type each. */
function variantsOf(schema: Schema, named: Record<string, Schema>): Schema[] {
  const { $ref, anyOf, allOf = [], type, ...rest } = schema
  const factors: Schema[][] = [type === undefined ? [rest] : [type].flat().map((one) => ({ ...rest, type: one }))]
  if ($ref !== undefined) factors.push(variantsOf(named[$ref] ?? { type: 'never' }, named))
  if (anyOf !== undefined) factors.push(anyOf.flatMap((one) => variantsOf(one, named)))
  factors.push(...allOf.map((one) => variantsOf(one, named)))
  return factors.reduce((left, right) => left.flatMap((one) => right.map((other) => intersect(one, other))))
}

function intersect(one: Schema, other: Schema): Schema {
  const both = { ...other, ...one }
  if (both.properties !== undefined) both.properties = { ...other.properties, ...one.properties }
  if (both.required !== undefined) both.required = [...(other.required ?? []), ...(one.required ?? [])]
  return both
}

function includesType(wider: Schema, narrower: Schema): boolean {
  return wider.type === undefined || wider.type === narrower.type || SUPERTYPES[typeOf(narrower)] === wider.type
}

function typeOf({ type = 'any' }: Schema): string {
  return String(type)
}

/**
 * Returns the breaking changes that apply to every alternative. A field counts as removed only if no alternative has
 * it.
 */
function commonToAll(results: readonly string[][]): string[] {
  const covers = (outer: string, inner: string): boolean =>
    outer === inner || (outer.endsWith(': was removed') && inner.startsWith(outer.slice(0, outer.indexOf(':'))))
  return [...new Set(results.flat())].filter((one) =>
    results.every((breaks) => breaks.some((other) => covers(other, one))),
  )
}

function fewest(results: readonly string[][]): string[] {
  return results.reduce((best, one) => (one.length < best.length ? one : best))
}
