// Ensures that no method of the admin client ignores `dryRun`. JavaScript lets a caller pass the option to any method, in
// any position. A method rejects it unless the method only reads, or is listed here as one that plans.

/** The methods that can plan their change, each with the index of its `ChangeOptions` argument. */
const OPTIONS_INDEX: Readonly<Record<string, number | undefined>> = {
  createTopic: 2,
  alterTopic: 2,
  resizeTopic: 2,
  addPartitions: 2,
  deleteTopic: 1,
  putQueue: 3,
  setQueueOrder: 3,
  purgeQueue: 2,
  deleteQueue: 2,
}
/** The correct spelling comes first, because argument parsers such as yargs set `dry-run` as well. */
export const SPELLINGS = ['dryRun', 'dryrun', 'dry_run', 'dry-run', 'DryRun']
const CHANGES_NOTHING = /^(?:(?:get|list|find|count|plan)[A-Z].*|close|constructor)$/

type Method = (this: unknown, ...args: unknown[]) => Promise<unknown>

/**
 * Makes each changing method of a class reject, before it sends anything, if it would ignore a request for a dry run.
 * Returns the names of those methods.
 */
export function guardDryRuns({ prototype }: { prototype: object }): string[] {
  const methods = prototype as Record<string, Method>
  const names = Object.getOwnPropertyNames(prototype).filter((name) => !CHANGES_NOTHING.test(name))
  for (const name of names) {
    const method = methods[name]
    methods[name] = function (...args) {
      const reason = findRefusal(name, args)
      return reason === null
        ? method.apply(this, args)
        : Promise.reject(new TypeError(`${reason}. Nothing was changed.`))
    }
  }
  return names
}

function findRefusal(name: string, args: readonly unknown[]): string | null {
  const optionsIndex = OPTIONS_INDEX[name]
  for (const [index, argument] of args.entries()) {
    if (index === optionsIndex && argument === true)
      return `Pass the options of ${name} as an object, such as { dryRun: true }`
    const request = findDryRunRequest(argument)
    if (request === undefined) continue
    const [spelling, dryRun] = request
    if (optionsIndex === undefined) return `${name} does not support the "dryRun" option`
    if (index !== optionsIndex) return `Pass the "dryRun" option as argument ${optionsIndex + 1} of ${name}`
    if (spelling !== 'dryRun') return `The option "${spelling}" must be spelled "dryRun"`
    if (dryRun !== true) return `The "dryRun" option must be a boolean, but its type is ${typeof dryRun}`
  }
  return null
}

/** Returns the field of an argument that asks for a dry run, and its value. */
function findDryRunRequest(argument: unknown): [spelling: string, value: unknown] | undefined {
  for (const spelling of SPELLINGS) {
    const value = (argument as Record<string, unknown> | null | undefined)?.[spelling]
    // The value may come from an environment variable.
    if (value && value !== 'false' && value !== '0') return [spelling, value]
  }
  return undefined
}
