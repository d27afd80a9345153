// Refuses the fields and arguments that a call does not know. If they were ignored, a misspelled filter, limit or expiry
// would make the call read, store or delete more than its caller has asked for.

/** Maps a name that callers guess to what they should do instead. */
export type Advice = Readonly<Record<string, string>>

export interface FieldOptions {
  readonly advice?: Advice | undefined
  /** Further fields that are accepted, but that an error does not suggest. */
  readonly tolerated?: readonly string[] | undefined
}

/** Returns the message for an unknown field. `noun` is what the caller knows it as, such as "option". */
export function describeUnknownField(
  noun: string,
  name: string,
  known: readonly string[],
  advice: Advice = {},
): string {
  const choices = known.length === 0 ? `The call takes no further ${noun}s` : `The ${noun}s are ${known.join(', ')}`
  return `Unknown ${noun} "${name}". ${Object.hasOwn(advice, name) ? advice[name] : choices}.`
}

/** @throws {TypeError} If `given` has an unknown field that is not undefined, or if it is a string, a number, a date or an array. */
export function refuseUnknownOptions(
  given: unknown,
  known: readonly string[] = [],
  { advice, tolerated }: FieldOptions = {},
): void {
  const kind = Array.isArray(given) ? 'an array' : given instanceof Date ? 'a date' : `a ${typeof given}`
  if (/string|number|date|array/.test(kind)) throw new TypeError(`The call does not take ${kind} in place of options`)
  for (const [name, value] of Object.entries(given ?? {}))
    if (value !== undefined && !known.includes(name) && !tolerated?.includes(name))
      throw new TypeError(describeUnknownField('option', name, known, advice))
}

/** Removes the position and the collection that `map` and `forEach` pass to their callback after an item. */
export function withoutCallbackArguments(args: ArrayLike<unknown>): unknown[] {
  const all = Array.from(args)
  const [item, position, collection] = all.slice(-3)
  const isCallback = Array.isArray(collection)
    ? typeof position === 'number' && Object.is(collection[position], item)
    : collection instanceof Set && position === item
  return isCallback ? all.slice(0, -2) : all
}

/** The known fields of each parameter of a method. Null stands for one that the method or the broker validates. */
export type ParameterFields = readonly (readonly string[] | null)[]

type Method = (this: unknown, ...args: unknown[]) => Promise<unknown>

/**
 * Makes the asynchronous methods of a class reject unknown options and surplus arguments, and returns the methods' names.
 * A method needs an entry in `table` only if it has options or default parameters. Null leaves a method unguarded.
 */
export function guardArguments(
  { prototype }: { prototype: object },
  table: Readonly<Record<string, ParameterFields | null>>,
  options?: FieldOptions,
): string[] {
  const methods = prototype as Record<string, Method>
  const names = Object.getOwnPropertyNames(prototype).filter(
    (name) => name !== 'constructor' && name !== 'close' && table[name] !== null,
  )
  for (const name of names) {
    const method = methods[name]
    const parameters = table[name] ?? Array<null>(method.length).fill(null)
    methods[name] = function (...args) {
      try {
        for (const [index, argument] of withoutCallbackArguments(args).entries())
          if (parameters[index] !== null) refuseUnknownOptions(argument, parameters[index], options)
      } catch (error) {
        return Promise.reject(error)
      }
      return method.apply(this, args)
    }
  }
  return names
}
