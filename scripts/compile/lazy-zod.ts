// Takes the place of zod in the executable, so that a start does not build hundreds of schemas that it may never use.
//
// A call of a known builder returns a placeholder, which builds the real schema when anything else is asked of it. Any
// other part of zod is passed through, so a builder that is missing from the lists below only costs time.

import { z as zod } from 'zod'

type Members = Record<string | symbol, unknown>
type Method = (...args: unknown[]) => Members

const OBJECT_BUILDERS: ReadonlySet<unknown> = new Set(['object', 'strictObject'])
const BUILDERS: ReadonlySet<unknown> = new Set([
  ...OBJECT_BUILDERS,
  ...'array boolean cidrv4 cidrv6 custom date datetime discriminatedUnion enum int ipv4 ipv6 literal'.split(' '),
  ...'null number record string tuple union unknown url'.split(' '),
])
const BUILDER_NAMESPACES: ReadonlySet<unknown> = new Set(['coerce', 'iso'])
const SHAPE_PRESERVING_METHODS: ReadonlySet<unknown> = new Set(['describe', 'refine', 'superRefine', 'check'])
const BUILDER_METHODS: ReadonlySet<unknown> = new Set([
  ...SHAPE_PRESERVING_METHODS,
  ...'optional nullable nullish default catch min max int length regex trim positive nonnegative'.split(' '),
  ...'extend pick omit partial required strict loose catchall array or and transform pipe readonly'.split(' '),
])
const BUILD = Symbol('build')

interface Placeholder {
  create: (() => Members) | null
  schema: Members | null
  /** The fields of an object schema, which other schemas copy at startup. */
  readonly shape: unknown
}

function build(placeholder: Placeholder): Members {
  placeholder.schema ??= placeholder.create!()
  placeholder.create = null
  return placeholder.schema
}

/** Replaces the placeholders in an argument with their schemas. */
function resolve(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (BUILD in value) return value[BUILD]
  if (Array.isArray(value)) return value.map(resolve)
  if (Object.getPrototypeOf(value) !== Object.prototype) return value
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, resolve(field)]))
}

function callBuilder(owner: Members, name: string | symbol, args: unknown[]): Members {
  return (owner[name] as Method)(...args.map(resolve))
}

const PLACEHOLDER_HANDLER: ProxyHandler<Placeholder> = {
  get(placeholder, name, proxy: Members) {
    // The API documents are generated before the build, so the executable needs no OpenAPI metadata.
    if (name === 'openapi') return () => proxy
    if (name === 'shape' && placeholder.shape !== undefined) return placeholder.shape
    if (!BUILDER_METHODS.has(name)) return name === BUILD ? build(placeholder) : build(placeholder)[name]
    const shape = SHAPE_PRESERVING_METHODS.has(name) ? placeholder.shape : undefined
    return (...args: unknown[]) => defer(() => callBuilder(build(placeholder), name, args), shape)
  },
  has: (placeholder, name) => name === BUILD || name in build(placeholder),
  getPrototypeOf: (placeholder) => Reflect.getPrototypeOf(build(placeholder)),
}

function defer(create: () => Members, shape?: unknown): unknown {
  return new Proxy({ create, schema: null, shape }, PLACEHOLDER_HANDLER)
}

function deferBuilders(namespace: Members): Members {
  const deferMember = (name: string | symbol): unknown => {
    if (BUILDER_NAMESPACES.has(name)) return deferBuilders(namespace[name] as Members)
    if (!BUILDERS.has(name)) return namespace[name]
    return (...args: unknown[]) =>
      defer(() => callBuilder(namespace, name, args), OBJECT_BUILDERS.has(name) ? args[0] : undefined)
  }
  return new Proxy<Members>({}, { get: (members, name) => (members[name] ??= deferMember(name)) })
}

// A schema that was built at once has no placeholder to ignore the call.
const prototype = zod.ZodType.prototype as Members
prototype['openapi'] ??= function (this: unknown) {
  return this
}

export const z = deferBuilders(zod) as typeof zod
